/**
 * Creates the machines that a file defines inside functions and classes. It never calls those functions, which may have
 * effects. It evaluates only each `createMachine` call, and the local variables and members that the call reads.
 */
import type { AnyStateMachine } from 'xstate';
import { nodesOf } from '../../../../supervisor/durable/releases/chart.ts';
import { fromPromise } from '../../../../supervisor/xstate/five.ts';
import { isPlain, resetStandIns, standIn, standInPath } from '../../testing/behaviour/stand-in.ts';
import { chartOf } from '../chart.ts';
import { isMachine, placeholdersOf } from './created-machines.ts';
import { replaced } from './placeholders.ts';

interface Node {
  readonly type: string;
  readonly start: number;
  readonly end: number;
  readonly name?: string;
  readonly id?: Node | null;
  readonly key?: Node;
  readonly init?: Node | null;
  readonly value?: Node | null;
  readonly callee?: Node;
  readonly property?: Node;
  readonly left?: Node;
  readonly body?: { readonly body: readonly Node[] };
}

/** The parts of Babel's paths that are used here. jiti has Babel built in. */
export interface Path {
  readonly node: Node;
  readonly parentPath: Path;
  readonly scope: {
    getBinding(name: string): { kind: string; path: Path; scope: { path: Path } } | undefined;
  };
  getAncestry(): Path[];
}

/** A compiled file that has run. */
export interface Compiled {
  readonly code: string;
  readonly calls: readonly Path[];
  /** Reads a top-level variable or a global, and throws if there is none. */
  read(name: string): unknown;
}

/** What an unknown argument is in each try. A stand-in allows any use, but is not the name of a state. */
const ARGUMENTS: readonly ((name: string) => unknown)[] = [standIn, () => ({}), () => undefined];

const isFunction = ({ node }: Path): boolean => /Function|Method|^Class\w*Property/.test(node.type);

/** A failure is returned as its error, so that the other machines of the file still open. */
export function factoryMachines(
  file: Compiled,
): [name: string, machine: AnyStateMachine | Error][] {
  const textOf = ({ start, end }: Node): string => file.code.slice(start, end);
  const calls = file.calls.filter(
    (path) =>
      /\bcreateMachine\)?$/.test(textOf(path.node.callee as Node)) &&
      path.getAncestry().some(isFunction),
  );

  return calls.map((call) => {
    let whole = call;
    while (whole.parentPath.node.property?.name === 'provide') whole = whole.parentPath.parentPath;
    const owners = call.getAncestry().map(({ node }) => node.id?.name ?? node.left?.property?.name);
    const name = owners.findLast((owner) => owner && !owner.startsWith('_')) ?? 'default';

    let failure: unknown;
    for (const argument of ARGUMENTS)
      try {
        return [name, create(file, whole, argument)];
      } catch (error) {
        failure ??= error;
      }
    return [name, failure instanceof Error ? failure : new Error(String(failure))];
  });
}

function create(file: Compiled, call: Path, argument: (name: string) => unknown): AnyStateMachine {
  const used = new Set<string>();
  const unknown = (name: string): unknown => (used.add(name), argument(name));
  // Private names are valid only inside their class.
  const textOf = ({ start, end }: Node): string =>
    file.code.slice(start, end).replace(/(?<=\bthis\.|^(?:async |get )?)#/g, '$private_');
  const run = (text: string): unknown =>
    // oxlint-disable-next-line typescript/no-implied-eval -- The text is a part of the file that has just run.
    new Function('scope', `with (scope) return (${text})`).call(self, scope);

  const localOf = (name: string) => {
    const binding = call.scope.getBinding(name);
    return binding?.scope.path.node.type === 'Program' ? undefined : binding;
  };
  const compute = (name: string): unknown => {
    const {
      kind,
      path: { node },
    } = localOf(name) as NonNullable<ReturnType<typeof localOf>>;
    if (node.type.endsWith('Declaration')) return run(textOf(node));
    const [pattern, value] = kind === 'param' ? [node, undefined] : [node.id, node.init];
    if (kind !== 'param' && !value) return unknown(name);

    // A default is a better value than a placeholder.
    const given = value ? textOf(value) : node.type === 'ObjectPattern' ? '{}' : 'undefined';
    try {
      const result = run(`((${textOf(pattern as Node)}) => ${name})(${given})`);
      if (value || result !== undefined) return result;
    } catch {
      // The value needs a real argument, or is awaited.
    }
    return unknown(name);
  };

  const scope = lazily(
    (name) => (localOf(name) ? compute(name) : file.read(name)),
    (name) => localOf(name) !== undefined || isDefined(file, name),
  );
  const members =
    call.getAncestry().find(({ node }) => /^Class(Dec|Exp)/.test(node.type))?.node.body?.body ?? [];
  const self = lazily((name) => {
    const member = members.find(({ key }) => key && textOf(key) === name);
    if (member?.value) return run(textOf(member.value));
    if (!member?.type.endsWith('Method')) return unknown(`this.${name}`);
    return Reflect.get(run(`{${textOf(member).replace(/^static /, '')}}`) as object, name, self);
  });

  resetStandIns();
  const created = run(textOf(call.node)) as AnyStateMachine;
  if (!isMachine(created)) return created;
  const machine = used.size + replaced.size > 0 ? runnable(created) : created;
  // This throws if a stand-in has taken the place of a state.
  structuredClone(chartOf(machine));
  placeholdersOf.set(machine, used);
  return machine;
}

function isDefined(file: Compiled, name: string): boolean {
  try {
    file.read(name);
    return true;
  } catch {
    return false;
  }
}

/** An object that computes each field when it is first read. */
function lazily(compute: (name: string) => unknown, has = (_name: string) => true): object {
  return new Proxy(Object.create(null) as Record<string | symbol, unknown>, {
    has: (_, key) => typeof key === 'string' && has(key),
    get: (known, key) =>
      typeof key === 'symbol' || key in known ? known[key] : (known[key] = compute(key)),
  });
}

/** XState would take a stand-in for one of its built-in actions or guards, so each gets the type that its place needs. */
export function runnable({
  config,
  implementations,
  constructor,
}: AnyStateMachine): AnyStateMachine {
  const typed = (value: unknown, key: string, parent: string): unknown => {
    if (/^(context|params|input|meta)$/.test(key)) return value;
    if (Array.isArray(value)) return value.map((item) => typed(item, key, parent));
    if (isPlain(value) && !('getInitialSnapshot' in value))
      return Object.fromEntries(
        Object.entries(value).map(([name, item]) => [name, typed(item, name, key)]),
      );
    if (standInPath(value) === undefined) return value;

    if (parent === 'implementations') return {};
    if (key === 'src' || parent === 'actors') return fromPromise(() => new Promise(() => {}));
    if (parent === 'delays') return () => 1;
    // The placeholder of an import passes for an ordinary function. In an id, XState takes a dot for a path.
    const isImport = !('resolve' in (value as object));
    if (key === 'id' && isImport) return String(value).replaceAll('.', '_');
    if (/^(id|description|tags|initial|target)$/.test(key)) return String(value);
    return isImport ? value : () => true;
  };

  const machine = Reflect.construct(constructor, [
    typed(config, '', ''),
    typed(implementations, 'implementations', ''),
  ]) as AnyStateMachine;
  // A delay that is an argument has become a name.
  const names = nodesOf(machine).flatMap(({ after }) => after.map(({ delay }) => String(delay)));
  return machine.provide({
    delays: Object.fromEntries(
      names.filter((name) => /<|^NaN$/.test(name)).map((name) => [name, () => 1]),
    ),
  });
}
