/** The options of `startTree`, which its Node and browser versions share. */
import type { FieldsOf } from '../../machines/kernel/unknown-keys.ts';
import type { LevelLogger } from '../../supervisor/callbacks.ts';
import type { Journal, Logger, TreeOptions } from '../../supervisor/index.ts';
import { OPTION_FIELDS } from '../../supervisor/unknown-fields.ts';
import type { InspectorOptions } from './inspector/inspector.types.ts';
import type { PostgresJournal } from './storage/postgres/postgres-journal.ts';

/** Options for `startTree`. An unknown option is an error. */
export interface StartTreeOptions extends Omit<
  Partial<TreeOptions>,
  'journal' | 'inspect' | 'logger'
> {
  /**
   * Receives the tree's log lines. It can also be `console`, or another object with `info`, `warn` and
   * `error` methods. By default, `log` actions of machines go to standard output, as
   * with `createActor`, and warnings and errors become process warnings. In a browser, the default is `console`.
   */
  readonly logger?: Logger | LevelLogger;
  /**
   * Storage for children with `resume: 'snapshot'`, whose state then survives restarts and `kill
   * -9`. One of:
   * - A path to a SQLite file, which is created if missing and closed when the tree stops.
   * - A `Journal`, which the caller must close.
   * - A `postgres://…` URL or `postgresJournal(…)`, which lets several processes share the children
   *   of `keyed` supervisors.
   *
   * A tree with durable or keyed actors refuses to start without it, and under `mesh` with a file
   * outside a volume. `':memory:'` stores nothing on purpose.
   */
  readonly journal?: string | Journal | PostgresJournal | undefined;
  /**
   * Serves the inspector on 127.0.0.1 and keeps the process alive while the tree runs. `true` picks
   * a free port and makes the inspector read-only. A function or observer instead receives XState's
   * inspection events, as with `createActor`. Default: `false`.
   */
  readonly inspect?: boolean | InspectorOptions | TreeOptions['inspect'];
  /**
   * By default, the tree stops gracefully, like `stop()`, before SIGINT (Ctrl-C) or SIGTERM ends the
   * process. A program that reads `ended` stays alive until the tree has stopped, and then has five
   * seconds to exit. A second signal terminates it immediately. If the program has its own listener
   * for the signal, the tree keeps running, unless this is `true`. With `false`, the tree ignores
   * signals, which then also end a process whose event loop is blocked. It has no effect in a
   * browser or a worker thread.
   */
  readonly stopOnSignals?: boolean;
  /**
   * Records an OpenTelemetry span for each step of a durable actor, and stores the trace context
   * with messages, so that a trace continues across processes and restarts. It needs the
   * `@opentelemetry/api` package and a registered SDK. Default: `false`.
   */
  readonly tracing?: boolean;
  /**
   * Checks the tree and its machines against the stored actors first, and rejects with
   * MESH_ERR_CLUSTER_RELEASE_REFUSED if this release would lose, suspend or misread them. To let one
   * release pass, set the environment variable `MESH_ACCEPT`. `false` skips the check, except in a
   * deployment with `mesh`. Default: `true`.
   */
  readonly checkRelease?: boolean;
  /**
   * The stored paths of supervisors or children that you have removed from the tree. Their actors,
   * messages and dead letters are deleted for good, once the deployment has succeeded and no process
   * runs them. Default: none.
   */
  readonly drop?: readonly string[];
}

export const INSPECTOR_FIELDS = {
  port: true,
  allowSend: true,
  title: true,
  flows: true,
  follow: true,
  allowedHosts: true,
  pageDir: true,
  listen: { port: true, origins: true },
} satisfies FieldsOf<InspectorOptions>;

export const START_FIELDS = {
  ...OPTION_FIELDS,
  stopOnSignals: true,
  tracing: true,
  checkRelease: true,
  drop: true,
  inspect: INSPECTOR_FIELDS,
} satisfies FieldsOf<StartTreeOptions>;

export const isObserver = (
  inspect: StartTreeOptions['inspect'],
): inspect is NonNullable<TreeOptions['inspect']> =>
  typeof inspect === 'function' || (typeof inspect === 'object' && 'next' in inspect);
