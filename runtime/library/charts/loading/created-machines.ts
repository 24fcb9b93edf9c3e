/** Finds the machines that a file creates while it loads, even if it never stores them in a variable. */
import { readFileSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import { getCallSites } from 'node:util';
import type { AnyStateMachine } from 'xstate';

/** XState has no hook, and a project may have several copies. The constructor of each assigns this field. */
const FIELD = 'idMap';
const FRAMES_MAX = 50;
const listeners = new Set<(created: object) => void>();

/** The names of the arguments, members and files for which a machine has got a placeholder so far. */
export const placeholdersOf = new WeakMap<AnyStateMachine, ReadonlySet<string>>();

/** The version of XState that made a machine. It checks the shape, because a project may have several copies. */
export function majorOf(value: unknown): string | undefined {
  const { idMap, root, transition, __xstatenode: isMarked } = Object(value);
  if (typeof idMap !== 'object') return undefined;
  if (isMarked !== true) return typeof transition === 'function' ? '6' : undefined;
  return typeof root?.states === 'object' ? '5' : '4';
}

export const isMachine = (value: unknown): value is AnyStateMachine => majorOf(value) === '5';

function set(this: object, value: unknown): void {
  Reflect.defineProperty(this, FIELD, {
    value,
    writable: true,
    enumerable: true,
    configurable: true,
  });
  for (const listener of listeners) listener(this);
}

/** The variable that the top-level statement around `line` declares. */
function variableAt(source: string, line: number): string | undefined {
  const statement = source.split('\n', line).findLast((text) => /^[\w$]/.test(text));
  return /^(?:export )?(?:const|let|var) ([\w$]+)/.exec(statement ?? '')?.[1];
}

/** Records the machines that the file at the real path `path` creates, until `stop` is called. */
export function recordMachines(path: string) {
  const lines = new Map<object, number>();
  const scripts = new Set([path, pathToFileURL(path).href]);
  const listener = (created: object): void => {
    const site = getCallSites(FRAMES_MAX).findLast(({ scriptName }) => scripts.has(scriptName));
    if (site) lines.set(created, site.lineNumber);
  };
  listeners.add(listener);
  Reflect.defineProperty(Object.prototype, FIELD, { set, configurable: true });

  return {
    clear: () => lines.clear(),
    /** Its constructor may have thrown. */
    last: (): Partial<AnyStateMachine> | undefined => [...lines.keys()].at(-1),
    stop(): void {
      listeners.delete(listener);
      if (listeners.size === 0) Reflect.deleteProperty(Object.prototype, FIELD);
    },
    /** By variable name, or else by id. The last one comes first, because a parent is created after its children. */
    machines(): Map<string, AnyStateMachine> {
      const source = readFileSync(path, 'utf8');
      const named = new Map<string, AnyStateMachine>();
      for (const [machine, line] of [...lines].toReversed()) {
        if (!isMachine(machine)) continue;
        const free = [variableAt(source, line), machine.id].find(
          (name) => name && !named.has(name),
        );
        named.set(free ?? `${machine.id}${named.size + 1}`, machine);
      }
      return named;
    },
  };
}
