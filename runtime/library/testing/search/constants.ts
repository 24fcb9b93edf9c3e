/** Lists the constants that a machine's code can compare with: in its text, its closure and its helpers. */
import type { Session } from 'node:inspector';
import { runInThisContext } from 'node:vm';
import type { AnyStateMachine } from 'xstate';
import { nodesOf } from '../../../../supervisor/durable/releases/chart.ts';
import { accepts } from '../start-with.ts';

const TOKEN =
  /\/\/.*|\/\*[^]*?\*\/|(['"`])((?:(?!\1)[^\n\\$])*)\1|(?<![\w$])(\d[\d_]*(?:\.\d+)?(?:e\d+)?)|([A-Za-z_$][\w$]*(?:\??\.[\w$]+)*)/g;
/** The fields of a built-in action or guard that hold XState's own code. */
const OWN_PARTS = new Set<unknown>(['resolve', 'retryResolve', 'execute', 'check']);
const DEPTH_MAX = 3;
const ITEMS_MAX = 30;
const VISITS_MAX = 2_000;
const BOX = 'mesh.constants';

type Code = (...args: never[]) => unknown;

export interface Constants {
  /** Text and numbers, those that are nearer to the code first. True for one that the code spells out. */
  readonly values: Map<string | number, boolean>;
  /** The prototypes of the classes that it names. */
  readonly classes: Set<object>;
  /** The symbols and objects that it compares by their identity. */
  readonly identities: Set<unknown>;
  /** The names in it, of which some are those of fields. */
  readonly words: Set<string>;
  /** Whether it has a loop that data could make endless. */
  mayLoop: boolean;
}

/** The variables that `code` can see, innermost first. Empty where the runtime has no inspector. */
function scopesOf(code: Code): object[] {
  // Jest runs tests in another realm, which the inspector's default context cannot name.
  const main = runInThisContext('globalThis') as Record<symbol, unknown>;
  const box = (main[Symbol.for(BOX)] = { code, scopes: [] as object[] });
  const expression = `globalThis[Symbol.for('${BOX}')]`;
  let session: Session | undefined;
  try {
    session = new (process.getBuiltinModule('node:inspector').Session)();
    session.connect();
    // A session of the same thread answers at once.
    const ask = (method: string, params: object) => {
      let answer: unknown;
      session?.post(`Runtime.${method}`, params, (_, result) => (answer = result));
      return Object(answer);
    };
    const { objectId } = ask('evaluate', { expression: `${expression}.code` }).result;
    const hidden: { name: string; value: object }[] = ask('getProperties', {
      objectId,
      ownProperties: true,
    }).internalProperties;
    ask('callFunctionOn', {
      objectId: Object(hidden.find(({ name }) => name === '[[Scopes]]')?.value).objectId,
      // The last scope is the global one.
      functionDeclaration: `function () { for (let at = 0; at < this.length - 1; at++) arguments[0].scopes.push(this[at].object); }`,
      arguments: [{ objectId: ask('evaluate', { expression }).result.objectId }],
    });
  } catch {
    // The constants in the text remain.
  }
  session?.disconnect();
  Reflect.deleteProperty(main, Symbol.for(BOX));
  return box.scopes;
}

interface Mentions {
  readonly literals: (string | number)[];
  readonly words: string[];
  /** The values of the variables that it names. */
  readonly values: unknown[];
  readonly compared: unknown[];
  readonly mayLoop: boolean;
}

const mentions = new WeakMap<Code, Mentions>();

function mentionsOf(code: Code): Mentions {
  const text = Function.prototype.toString.call(code);
  const mayLoop = /\bwhile\s*\(|\bfor\s*\([^{]*;/.test(text);
  const found: Mentions = { literals: [], words: [], values: [], compared: [], mayLoop };
  const scopes = text.includes('[native code]') ? [] : scopesOf(code);
  for (const { 2: quoted, 3: number, 4: name, index } of text.matchAll(TOKEN)) {
    if (quoted ?? number) found.literals.push(quoted ?? Number(number?.replaceAll('_', '')));
    const keys = name?.split(/\??\./) ?? [];
    found.words.push(...keys);
    try {
      let value: unknown = scopes.find((scope) => Object.hasOwn(scope, keys[0] ?? ''));
      // The `includes` of `LIST.includes` is inherited, so the list is the value.
      for (const key of keys) {
        if (!value || !Object.hasOwn(value, key)) continue;
        const owner: object = Object(value);
        value = Reflect.get(owner, key);
        // The members of an enumeration are spelled out by their names.
        if (typeof value === 'string' && bare(value) === bare(key))
          for (const [other, member] of entriesOf(owner).slice(0, ITEMS_MAX))
            if (typeof member === 'string' && bare(member) === bare(other) && key !== keys[0])
              found.literals.push(member);
      }
      found.values.push(value);
      // A number beside `<` or `>` is a limit. Any other may be a PIN.
      const around = `${text.slice(Math.max(0, index - 4), index)}\0${text.slice(index + (name?.length ?? 0)).slice(0, 3)}`;
      if (typeof value === 'number' && /(?<!=)[<>]=?\s*\0|\0\s*[<>]/.test(around))
        found.literals.push(value);
      const isCompared = /(?:==|\bcase)\s*$/.test(text.slice(Math.max(0, index - 6), index));
      if (isCompared && (typeof value === 'symbol' || Object(value) === value))
        found.compared.push(value);
    } catch {
      // A getter may throw.
    }
  }
  return found;
}

const bare = (text: unknown): string => String(text).replace(/[\W_]/g, '').toLowerCase();

/** `root` is a guard, an action or a function, in any form that a definition may have. */
export function constantsOf(root: unknown, { implementations }: AnyStateMachine): Constants {
  const named = new Map<unknown, unknown>(
    Object.entries({ ...implementations.actions, ...implementations.guards }),
  );
  const found: Constants = {
    values: new Map(),
    classes: new Set(),
    identities: new Set(),
    words: new Set(),
    mayLoop: false,
  };
  const seen = new Set<unknown>();
  const queue: [value: unknown, depth: number][] = [[root, 0]];
  const literals = new Set<unknown>();

  for (const [value, depth] of queue) {
    if (seen.has(value) || depth > DEPTH_MAX || seen.size > VISITS_MAX) continue;
    seen.add(value);
    if (depth === 0 && named.has(value)) queue.push([named.get(value), 0]);
    else if (typeof value === 'string' || Number.isFinite(value))
      found.values.set(value as string | number, depth === 0 && !!literals.add(value));
    else if (Object(value) !== value || 'transition' in (value as object)) continue;
    // XState keeps the parts of its own guards and actions in their fields.
    else if (typeof value === 'function' && !('resolve' in value) && !('check' in value)) {
      const { prototype } = value;
      if (prototype instanceof Error || /^class\b/.test(Function.prototype.toString.call(value))) {
        found.classes.add(prototype);
        continue;
      }
      const own = mentions.get(value as Code) ?? mentionsOf(value as Code);
      mentions.set(value as Code, own);
      found.mayLoop ||= own.mayLoop && depth < 2;
      for (const other of own.compared) found.identities.add(other);
      for (const word of own.words) found.words.add(word);
      for (const literal of own.literals) found.values.set(literal, literals.add(literal) && true);
      for (const other of own.values) queue.push([other, depth + 1]);
    } else
      for (const [key, item] of entriesOf(value as object).slice(
        0,
        depth === 0 ? undefined : ITEMS_MAX,
      )) {
        if (depth === 0 && OWN_PARTS.has(key)) continue;
        if (depth > 0 && !Array.isArray(value)) queue.push([key, depth]);
        if (depth > 0 || typeof item !== 'string' || !item.startsWith('xstate.'))
          queue.push([item, depth && depth + Number(Object(item) === item)]);
      }
  }

  // A member such as `Status.Paid` spells out its value, if that is its name.
  const spelled = new Set([...found.words].map(bare));
  for (const value of found.values.keys())
    found.values.set(value, literals.has(value) || spelled.has(bare(value)));
  return found;
}

/** The guards and built-in actions that an event can run, as far as the definition shows. */
export function codeFor(machine: AnyStateMachine, type: string): unknown[] {
  const { actions: named } = machine.implementations;
  const isBuiltIn = (action: unknown): boolean =>
    'resolve' in Object(named[Object(action).type ?? action] ?? action);
  return nodesOf(machine)
    .flatMap(({ transitions, always = [] }) => [...[...transitions.values()].flat(), ...always])
    .filter(({ eventType }) => !eventType || accepts(eventType, type))
    .flatMap(({ guard, actions, target = [] }) => [
      guard,
      [...actions, ...target.flatMap(({ entry }) => entry)].filter(isBuiltIn),
    ]);
}

function entriesOf(value: object): [unknown, unknown][] {
  try {
    if (value instanceof Map || value instanceof Set) return [...value.entries()];
    return ArrayBuffer.isView(value) ? [] : Object.entries(value);
  } catch {
    // A getter may throw.
    return [];
  }
}
