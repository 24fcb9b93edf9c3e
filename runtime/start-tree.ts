import type { CodedError } from '../machines/kernel/coded-error.ts';
import type { LevelLogger } from '../supervisor/callbacks.ts';
import { checkedRoot } from '../supervisor/check-spec.ts';
import type {
  AnyChildSpec,
  CheckedSpec,
  Journal,
  LogLine,
  Logger,
  SupervisorSpec,
  Tree,
  TreeOf,
  TreeOptions,
  TreeSpec,
} from '../supervisor/index.ts';
import { OPTION_FIELDS, UnknownFields, type FieldsOf } from '../supervisor/unknown-fields.ts';
import { inspectError } from './inspector/errors.ts';
import type { InspectorOptions } from './inspector/inspector.types.ts';
import { systemClock } from './system/clock.system.ts';
import { openJournal } from './system/journal/journal.sqlite.ts';
import { postgresJournal, type PostgresJournal } from './system/keyed-store/postgres-journal.ts';
import { stayAliveUntil, stopAtSignals } from './system/process-lifetime.ts';
import { processLogger, withFallback } from './system/process-logger.ts';
import { startSystemTree } from './system/system-tree.ts';
import { BUNDLE_HINT } from './system/threads/threads.node.ts';
import { openTelemetryTracer } from './system/open-telemetry.ts';

/** Options for `startTree`. Every option has a default. */
export interface StartTreeOptions extends Omit<
  Partial<TreeOptions>,
  'journal' | 'inspect' | 'logger'
> {
  /**
   * Receives the tree's log lines. It can also be `console`, or another object with `info`, `warn` and
   * `error` methods. By default, `log` actions of machines go to standard output, as
   * with `createActor`, and warnings and errors become process warnings.
   */
  readonly logger?: Logger | LevelLogger;
  /**
   * Storage for children with `resume: 'snapshot'`, whose state then survives restarts and `kill
   * -9`. One of:
   * - A path to a SQLite file, which is created if missing and closed when the tree stops.
   * - A `Journal`, which the caller must close.
   * - A `postgres://…` URL or `postgresJournal(…)`, which lets several processes share the children
   *   of `keyed` supervisors.
   */
  readonly journal?: string | Journal | PostgresJournal | undefined;
  /**
   * Serves the inspector on 127.0.0.1 and keeps the process alive while the tree runs. `true` picks
   * a free port and makes the inspector read-only. A function or observer instead receives XState's
   * inspection events, as with `createActor`. Default: `false`.
   */
  readonly inspect?: boolean | InspectorOptions | TreeOptions['inspect'];
  /**
   * Stops the tree gracefully on SIGINT (Ctrl-C) and SIGTERM, like `stop()`. A program that awaits
   * `ended` stays alive until the tree has stopped, and then has five seconds to exit before the
   * signal terminates it. A second signal terminates it immediately. A program with its own
   * listener for the signal is never terminated. Default: `false`.
   */
  readonly stopOnSignals?: boolean;
  /**
   * Records an OpenTelemetry span for each step of a durable actor, and stores the trace context
   * with messages, so that a trace continues across processes and restarts. It needs the
   * `@opentelemetry/api` package and a registered SDK. Default: `false`.
   */
  readonly tracing?: boolean;
  /**
   * Checks the machines of keyed actors against the stored actors first, and rejects with
   * MESH_ERR_CLUSTER_RELEASE_REFUSED if they cannot continue. A deployment with `mesh` always
   * checks. Default: `false`.
   */
  readonly checkRelease?: boolean;
}

/** The inspector of a tree that was started with `inspect`. */
export interface TreeInspector {
  /** A single-use link to the inspector. */
  readonly url: string;
  readonly port: number;
  /** Returns a new single-use link, and invalidates the previous link if it is unused. */
  invite(): string;
}

/** A tree that was started with the inspector enabled. */
export interface Inspected {
  readonly inspector: TreeInspector;
}

/**
 * Starts the supervision tree that `spec` describes, and resolves when all its children are ready.
 * Any XState actor can be a child.
 *
 * Rejects with MESH_ERR_SUPERVISOR_SPEC_INVALID before anything starts, or with
 * MESH_ERR_SUPERVISOR_START_FAILED after stopping the children that had already started. With
 * `journal`, it can also reject with the errors of `openJournal`; with `inspect`, with
 * MESH_ERR_INSPECT_PORT or MESH_ERR_INSPECT_PAGE.
 *
 * @example
 * const tree = await startTree({
 *   id: 'house',
 *   children: [childSpec({ id: 'door', logic: doorMachine })],
 * });
 * tree.send('house/door', { type: 'open' });
 * await tree.stop();
 */
export async function startTree<const Spec extends TreeSpec>(
  spec: Spec & CheckedSpec<Spec>,
  options: StartTreeOptions & { readonly inspect: true | InspectorOptions },
): Promise<TreeOf<Spec> & Inspected>;
export async function startTree<const Spec extends TreeSpec>(
  spec: Spec & CheckedSpec<Spec>,
  options?: StartTreeOptions,
): Promise<TreeOf<Spec>>;
export async function startTree<const Spec extends TreeSpec>(
  spec: Spec & CheckedSpec<Spec>,
  {
    inspect = false,
    logger: given = processLogger,
    stopOnSignals = false,
    tracing = false,
    ...options
  }: StartTreeOptions = {},
): Promise<TreeOf<Spec>> {
  // An invalid spec must not create or change the journal file.
  const root = checkedRoot(spec);
  const logger = given ? withFallback(given, spec.id) : () => {};
  const own = isObserver(inspect) ? { inspect } : {};
  const page = inspect === true ? {} : !isObserver(inspect) && inspect;
  new UnknownFields(logger).inOptions({ ...options, inspect: page }, START_FIELDS);
  // In a bundle, this module has a different file name or no URL at all.
  if (page && !/\/start-tree\.[jt]s/.test(import.meta.url))
    throw inspectError(
      'MESH_ERR_INSPECT_PAGE',
      "The inspector's files are not included in this bundle.",
      { hint: BUNDLE_HINT },
    );
  // Load the inspector before the tree starts, so that no transition is missed during the import.
  if (page) await import('./inspector/inspector.ts');
  const traced = tracing ? { tracer: await openTelemetryTracer() } : {};
  const starting = startWithJournal(root, {
    warnsOfDeadLetters: true,
    ...traced,
    ...options,
    ...own,
    logger,
  });
  const tree = await (stopOnSignals ? stopAtSignals(starting) : starting);
  if (page) await show(tree, page, logger);
  // `TreeOf` only narrows the types. At run time the tree accepts any path.
  return tree as TreeOf<Spec>;
}

const START_FIELDS = {
  ...OPTION_FIELDS,
  stopOnSignals: true,
  tracing: true,
  checkRelease: true,
  inspect: {
    port: true,
    allowSend: true,
    title: true,
    flows: true,
    allowedHosts: true,
    pageDir: true,
  } satisfies FieldsOf<InspectorOptions>,
} satisfies FieldsOf<StartTreeOptions>;

const isObserver = (
  inspect: StartTreeOptions['inspect'],
): inspect is NonNullable<TreeOptions['inspect']> =>
  typeof inspect === 'function' || (typeof inspect === 'object' && 'next' in inspect);

/** Starts the inspector, and stops the tree if that fails. */
async function show(tree: Tree, options: InspectorOptions, logger: Logger): Promise<void> {
  try {
    const { startInspector } = await import('./inspector/inspector.ts');
    const inspector = await startInspector(tree, options, {
      onAudit: (path, text) => logger({ level: 'warn', message: `audit: ${path}: ${text}` }),
    });
    void tree.ended.then(() => inspector.close());
    stayAliveUntil(tree.ended);
    const { port } = inspector;
    const seen: TreeInspector = { url: inspector.invite(), port, invite: () => inspector.invite() };
    Object.defineProperty(tree, 'inspector', { value: seen, enumerable: true });
  } catch (error) {
    await tree.stop();
    throw error;
  }
}

const NO_JOURNAL: LogLine = {
  level: 'warn',
  message:
    'Some children set `resume`, but the tree has no `journal`, so their state is not saved.',
};

const isDurable = (spec: AnyChildSpec): boolean =>
  spec.type === 'supervisor'
    ? (spec.children ?? []).some(isDurable)
    : (spec.resume ?? 'fresh') !== 'fresh';

async function startWithJournal(
  spec: SupervisorSpec,
  {
    journal,
    ...options
  }: Omit<StartTreeOptions, 'inspect' | 'logger'> &
    Pick<TreeOptions, 'inspect'> & { readonly logger: Logger },
): Promise<Tree> {
  if (journal === undefined) {
    const tree = await startSystemTree(spec, options);
    if (isDurable(spec)) options.logger(NO_JOURNAL);
    return tree;
  }
  if (typeof journal === 'object' && !('commit' in journal))
    return startSystemTree(spec, options, journal);
  // Match any URL, so that a misspelt scheme is not treated as a file path and logged with its
  // password.
  if (typeof journal === 'string' && journal.includes('://'))
    return startSystemTree(spec, options, postgresJournal({ url: journal }));
  if (typeof journal !== 'string') return startSystemTree(spec, { ...options, journal });
  const { clock = systemClock, logger } = options;
  const onCorrupt = (error: CodedError): void =>
    logger({ level: 'error', message: error.message, details: error });
  const own = openJournal({ path: journal, clock, onCorrupt });
  try {
    const tree = await startSystemTree(spec, { ...options, journal: own });
    void closeAfter(tree, own);
    return tree;
  } catch (error) {
    own.close();
    throw error;
  }
}

async function closeAfter(tree: Tree, journal: Journal): Promise<void> {
  await tree.ended;
  journal.close();
}
