/**
 * Produces the JSON frames of `@statelyai/inspect` 0.7. An actor's path is used as its session id,
 * so that a receiver tracks the actor across restarts. Secrets are redacted.
 */
import type { AnyStateMachine, Snapshot } from 'xstate';
import type { Tree, TreeNode } from '../../../supervisor/index.ts';
import { idOf, parentOf } from './recorder/actor-table.ts';
import { machineOfSnapshot } from './recorder/chart-registry.ts';
import { shown } from './recorder/redact.ts';

/** The protocol version is the version of the `@statelyai/inspect` package. */
const PROTOCOL = '0.7.2';
/** The most frames per batch. A large tree takes several batches. */
const BATCH_MAX = 500;
const STOPPED = { event: { type: 'xstate.stop' }, snapshot: { status: 'stopped' } };

/**
 * Sends a receiver every running actor, parents first, and then live updates. Returns a function
 * that unsubscribes.
 */
export function feedStately(tree: Tree, notify: (frames: readonly string[]) => void): () => void {
  const frames: string[] = [];
  let flushing: NodeJS.Immediate | undefined;
  const flush = (): void => {
    clearImmediate(flushing);
    flushing = undefined;
    if (frames.length > 0) notify(frames.splice(0));
  };
  const end = tree.inspect((seen) => {
    const emit = (type: string, sessionId: string, fields: object): void => {
      const common = { rootId: tree.path, createdAt: `${seen.atMs}`, id: null, _version: PROTOCOL };
      frames.push(JSON.stringify({ type: `@xstate.${type}`, sessionId, ...common, ...fields }));
      if (frames.length >= BATCH_MAX) flush();
      flushing ??= setImmediate(flush);
    };
    const emitActor = (path: string, name = idOf(path), snapshot = tree.snapshotOf(path)): void => {
      const definition = definitionOf(machineOfSnapshot(snapshot)) ?? JSON.stringify({ id: name });
      const parentId = parentOf(path) ?? undefined;
      emit('actor', path, { name, parentId, definition, snapshot: framed(snapshot) });
    };
    const emitTree = ({ path, children }: TreeNode): void => {
      emitActor(path);
      for (const child of children) emitTree(child);
    };
    // This protocol has no frames for emitted events, lost messages, timers or lost entries.
    if (seen.type === 'tree.described') {
      emitTree(seen.tree);
      for (const { path, snapshot, src } of seen.actors)
        if (tree.snapshotOf(path) === undefined) emitActor(path, src, snapshot);
    } else if (seen.type === 'actor.started' || seen.type === 'actor.restarted')
      emitActor(seen.path, seen.src);
    else if (seen.type === 'actor.stopped') emit('snapshot', seen.path, STOPPED);
    else if (seen.type === 'event.delivered')
      emit('event', seen.path, { event: shown(seen.event), sourceId: seen.source });
    else if (seen.type === 'transition.taken')
      emit('snapshot', seen.path, { event: shown(seen.event), snapshot: framed(seen.snapshot) });
  });
  return () => {
    end();
    clearImmediate(flushing);
  };
}

function framed(snapshot: Snapshot<unknown> | undefined) {
  if (snapshot === undefined) return { status: 'active' };
  const { status, output, error } = snapshot;
  const { value, context } = snapshot as Snapshot<unknown> & { value?: unknown; context?: unknown };
  return {
    status,
    ...(value === undefined ? {} : { value: shown(value) }),
    ...(context === undefined ? {} : { context: shown(context) }),
    ...(output === undefined ? {} : { output: shown(output) }),
    ...(error === undefined ? {} : { error: shown(error) }),
  };
}

const definitions = new WeakMap<object, string>();

/**
 * Returns a machine's config as cached JSON. The initial context is omitted because it may contain
 * secrets, and functions are replaced with their names.
 */
function definitionOf(machine: AnyStateMachine | undefined): string | undefined {
  if (machine === undefined) return undefined;
  const config = machine.config as object;
  const known = definitions.get(config);
  if (known !== undefined) return known;
  const facts = { id: machine.id, ...config, context: undefined };
  const made = JSON.stringify(facts, (_key, value: unknown) =>
    typeof value === 'function' ? { type: value.name } : value,
  );
  definitions.set(config, made);
  return made;
}
