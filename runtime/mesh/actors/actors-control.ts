/** The control operations for the keyed actors of apps. */
import { isName } from '../../../machines/kernel/ids.ts';
import type { OperationsOf } from '../../system/socket/operation.ts';

/** A command for a million actors takes minutes. */
export const COMMAND_TIMEOUT_MS = 1_800_000;
const HEALTH_TIMEOUT_MS = 30_000;

/** A call of a method of `tree.cluster` on an app's journal. */
export interface ActorsRequest {
  readonly app: string;
  readonly method: string;
  readonly args: readonly unknown[];
  /** A SQLite file, relative to the app's volume. Default: the journal that the app uses. */
  readonly file?: string | undefined;
  /** Default: the PostgreSQL schema that the app uses. */
  readonly schema?: string | undefined;
}

/** A problem with the keyed actors of an app. */
export interface ActorsProblem {
  readonly app: string;
  readonly kind: 'unowned' | 'suspended' | 'unreadable';
  /** A clause without closing punctuation, such as `2 actors are suspended`. */
  readonly text: string;
  /** The command that shows the details. */
  readonly command: string;
}

export interface ActorsControl {
  /**
   * Runs the request in a process that has only the app's rights. Rejects with the errors of the
   * method, or with MESH_ERR_CLUSTER_UNAVAILABLE.
   */
  actors(request: ActorsRequest): Promise<unknown>;
  /** Reads the journals of one or all running apps that have keyed actors. */
  actorProblems(request: { readonly app?: string | undefined }): Promise<readonly ActorsProblem[]>;
}

export const ACTORS_OPERATIONS: OperationsOf<ActorsControl> = {
  actors: {
    method: 'POST',
    path: '/v1/apps/:app/actors',
    timeoutMs: COMMAND_TIMEOUT_MS + HEALTH_TIMEOUT_MS,
    input: (z) =>
      z.strictObject({
        app: z.string().refine(isName, 'is not a valid app name'),
        method: z.string(),
        args: z.array(z.unknown()),
        file: z.string().optional(),
        schema: z.string().optional(),
      }),
  },
  actorProblems: {
    method: 'POST',
    path: '/v1/actor-problems',
    timeoutMs: HEALTH_TIMEOUT_MS,
    input: (z) => z.strictObject({ app: z.string().optional() }),
  },
};
