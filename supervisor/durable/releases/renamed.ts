/**
 * Handles a machine's `meta.renamed`, which lists the former names of its states, actors, delays
 * and IDs.
 */
import type { AnyStateMachine } from 'xstate';
import { isSupervisorSpec, resumeOf, type AnyChildSpec } from '../../child-spec.ts';
import { invalidSpec } from '../../errors.ts';
import { isMachine } from '../../xstate/shape.ts';
import {
  TIMER_PREFIX,
  actorNamesOf,
  familyOf,
  localName,
  logicOf,
  nodeAt,
  nodesOf,
  waitsIn,
  withAncestors,
  type StateNode,
} from './chart.ts';
import { assertSynchronousSchema } from './context-schema.ts';

/**
 * Maps old names to new ones, so that saved actors survive a rename. An old name must no longer
 * exist in the machine and a new name must exist, so the table needs no version and can stay
 * indefinitely.
 *
 * @example
 * createMachine({ id: 'plan', meta: { renamed: { states: { trial: 'trialing' } } }, … });
 */
export interface Renamed {
  /** Dotted paths of states. Substates and history follow their parent. */
  readonly states?: Readonly<Record<string, string>>;
  /** Names in `setup({ actors })`. */
  readonly actors?: Readonly<Record<string, string>>;
  /** Names in `setup({ delays })`. */
  readonly delays?: Readonly<Record<string, string>>;
  /** IDs of timers and of invoked or spawned actors. Map an ID to null to stop it deliberately. */
  readonly ids?: Readonly<Record<string, string | null>>;
}

export const renamedOf = (machine: AnyStateMachine): Renamed | undefined =>
  (machine.config.meta as { readonly renamed?: Renamed } | undefined)?.renamed;

/** Returns the entry for an old name, if there is one. */
export const entryOf = <Name>(
  table: Readonly<Record<string, Name>> | undefined,
  old: string,
): Name | undefined => (table && Object.hasOwn(table, old) ? table[old] : undefined);

/** The longest matching entry applies, so renaming a parent also moves its substates. */
export function nodeAtStoredPath(machine: AnyStateMachine, path: string): StateNode | undefined {
  for (const old of withAncestors(path)) {
    const now = entryOf(renamedOf(machine)?.states, old);
    if (now !== undefined) return nodeAt(machine, now + path.slice(old.length));
  }
  return nodeAt(machine, path);
}

const checked = new WeakSet<object>();

/**
 * Validates the rename tables and context schemas of a machine and its child machines. Throws
 * `MESH_ERR_SUPERVISOR_SPEC_INVALID`.
 */
export function checkRenamed(path: string, logic: AnyStateMachine): void {
  if (checked.has(logic)) return;
  for (const machine of familyOf(logic)) {
    checkTable(path, machine);
    assertSynchronousSchema(path, machine);
  }
  checked.add(logic);
}

/** Calls `checkRenamed` for each durable machine in a spec. `prefix` precedes the ID in its path. */
export function checkRenamedIn(spec: AnyChildSpec, prefix = ''): void {
  if (isSupervisorSpec(spec)) {
    const below = `${prefix}${spec.id}/`;
    for (const child of (spec.children ?? []).concat(spec.templates ?? []))
      checkRenamedIn(child, below);
  } else if (resumeOf(spec) && isMachine(spec.logic)) checkRenamed(prefix + spec.id, spec.logic);
}

function checkTable(path: string, machine: AnyStateMachine): void {
  const renamed = renamedOf(machine);
  if (renamed === undefined) return;
  const invalid = (entry: string, found: unknown, wanted: string): Error =>
    invalidSpec(path, `meta.renamed${entry} of machine ${machine.id}`, found, wanted);
  if (!isTable(renamed)) throw invalid('', renamed, 'an object');
  const waits = nodesOf(machine).flatMap(waitsIn);
  const sections: Record<string, readonly [string, (name: string) => boolean]> = {
    states: ['the path of a state', (name) => name !== '' && nodeAt(machine, name) !== undefined],
    actors: ['the name of an actor', (name) => logicOf(machine, name) !== undefined],
    delays: [
      'the name of a delay',
      (name) =>
        Object.hasOwn(machine.implementations.delays, name) ||
        waits.some(({ kind, id, node }) => kind === 'timer' && localName(id, node.id) === name),
    ],
    ids: ['the id of a timer or an actor', (name) => waits.some(({ id }) => id === name)],
  };
  for (const [section, table] of Object.entries(renamed)) {
    const [noun, exists] = entryOf(sections, section) ?? [];
    if (!exists) throw invalid('', section, 'an object of states, actors, delays and ids');
    if (table === undefined) continue;
    if (!isTable(table)) throw invalid(`.${section}`, table, 'an object');
    for (const [old, now] of Object.entries(table)) {
      const entry = `.${section}[${JSON.stringify(old)}]`;
      if (old === '' || old === now || exists(old))
        throw invalid(entry, old, 'keyed by an old name that the machine no longer has');
      const isValid =
        typeof now === 'string'
          ? exists(now) || (section === 'ids' && maySpawn(machine, now))
          : section === 'ids' && now === null;
      if (!isValid) throw invalid(entry, now, `${noun} in this machine`);
    }
  }
}

const isTable = (value: unknown): value is Readonly<Record<string, unknown>> =>
  typeof value === 'object' && value !== null && !Array.isArray(value);

/** The ids of spawned actors are only known at run time, so any is accepted if the machine can spawn. */
function maySpawn(machine: AnyStateMachine, id: string): boolean {
  if (id.startsWith(TIMER_PREFIX)) return false;
  const invoked = nodesOf(machine).flatMap(({ invoke }) => invoke.map(({ src }) => src));
  if (actorNamesOf(machine).some((name) => !invoked.includes(name))) return true;
  const parts = new Set<unknown>([machine.config, machine.implementations.actions]);
  for (const part of parts) {
    if (typeof part === 'function' && String(part).includes('spawn')) return true;
    if (Object(part) !== part) continue;
    for (const [key, inner] of Object.entries(part as object))
      if (key !== 'src' && key !== 'resolve') parts.add(inner);
  }
  return false;
}
