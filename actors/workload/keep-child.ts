/**
 * A dynamic child that is restarted with its supervisor. On its own, a supervisor restarts only its
 * static children.
 */
import type { ChildSpec, StartChildResult } from '../../supervisor/index.ts';
import type { Supervision } from './ports/supervision.ts';

export interface ManagedChild {
  /** The result of the first start. The child is kept even if that start failed. */
  readonly started: Promise<StartChildResult>;
  /** Stops and deletes the child for good. Idempotent. */
  remove(): Promise<void>;
}

/**
 * Starts a child under the supervisor at `path`, now and after each restart of the supervisor.
 * `onError` receives later failures.
 */
export function keepChild(
  tree: Supervision,
  path: string,
  spec: ChildSpec,
  onError: (error: unknown) => void,
): ManagedChild {
  const unwatch = tree.watch(path, ({ type }) => {
    if (type !== 'up') return;
    tree.startChild(path, spec).then((started) => {
      if (!started.ok && started.reason === 'start_error') onError(started.cause);
    }, onError);
  });
  return {
    started: tree.startChild(path, spec),
    remove: async () => {
      unwatch();
      await tree.terminateChild(path, spec.id);
      await tree.deleteChild(path, spec.id);
    },
  };
}
