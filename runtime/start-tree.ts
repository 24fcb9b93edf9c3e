import type { CodedError } from '../machines/kernel/coded-error.ts';
import { checkSupervisorSpec } from '../supervisor/check-spec.ts';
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
} from '../supervisor/index.ts';
import { inspectError } from './inspector/errors.ts';
import type { InspectorOptions } from './inspector/inspector.types.ts';
import { systemClock } from './system/clock.system.ts';
import { openJournal } from './system/journal/journal.sqlite.ts';
import { postgresJournal, type PostgresJournal } from './system/keyed-store/postgres-journal.ts';
import { stayAliveUntil, stopAtSignals } from './system/process-lifetime.ts';
import { startSystemTree } from './system/system-tree.ts';
import { BUNDLE_HINT } from './system/threads/threads.node.ts';

/** What a tree can be given; all of it has a default. */
export interface StartTreeOptions extends Omit<Partial<TreeOptions>, 'journal' | 'inspect'> {
  /**
   * As in `TreeOptions`. Default: what machines `log` goes to standard output, as with `createActor`,
   * and what somebody should look at is a warning of the process.
   */
  readonly logger?: Logger;
  /**
   * The file in which children with `resume: 'snapshot'` survive, also a `kill -9`; made where it is
   * missing, and closed when the tree has ended. Or a journal that is its owner's to close.
   * With `postgres://…` or `postgresJournal(…)`, processes share the children of `keyed` supervisors.
   */
  readonly journal?: string | Journal | PostgresJournal | undefined;
  /**
   * Serves the inspector on 127.0.0.1 and keeps the program alive, for as long as the tree runs.
   * `true` is a free port, and a page
   * that may look and not touch. A function or an observer gets XState's own inspection events instead, as from
   * `createActor`. Default: none.
   */
  readonly inspect?: boolean | InspectorOptions | TreeOptions['inspect'];
  /**
   * At Ctrl-C (SIGINT) and SIGTERM the tree stops in order, as by `stop()`; a program that awaits `ended`
   * stays alive until then. It then has five seconds to end by itself before the signal ends it. A second
   * signal ends it at once. Neither ends a program that has a listener of its own for the signal. Default false.
   */
  readonly stopOnSignals?: boolean;
}

/** Where to look at a tree that was started with `inspect`. */
export interface TreeInspector {
  /** Works once, for whoever opens it first. */
  readonly url: string;
  readonly port: number;
  /** A further address that works once; the one before it, if nobody used it, is void. */
  invite(): string;
}

/** A tree that shows itself. */
export interface Inspected {
  readonly inspector: TreeInspector;
}

/**
 * Supervises any XState actors: creates the tree that `spec` describes on the system's clock, and
 * resolves when all its children are ready.
 *
 * @example
 * const tree = await startTree({
 *   id: 'house',
 *   type: 'supervisor',
 *   children: [childSpec({ id: 'door', logic: doorMachine })],
 * });
 * tree.send('house/door', { type: 'open' });
 * await tree.stop();
 *
 * Rejects with `MESH_ERR_SUPERVISOR_SPEC_INVALID` before anything has started, and with
 * `MESH_ERR_SUPERVISOR_START_FAILED` after everything that had started was stopped again. With a
 * journal also with what `openJournal` throws, with `inspect` with MESH_ERR_INSPECT_PORT and
 * MESH_ERR_INSPECT_PAGE.
 */
export async function startTree<const Spec extends SupervisorSpec>(
  spec: Spec & CheckedSpec<Spec>,
  options: StartTreeOptions & { readonly inspect: true | InspectorOptions },
): Promise<TreeOf<Spec> & Inspected>;
export async function startTree<const Spec extends SupervisorSpec>(
  spec: Spec & CheckedSpec<Spec>,
  options?: StartTreeOptions,
): Promise<TreeOf<Spec>>;
export async function startTree<const Spec extends SupervisorSpec>(
  spec: Spec & CheckedSpec<Spec>,
  {
    inspect = false,
    logger = consoleLogger,
    stopOnSignals = false,
    ...options
  }: StartTreeOptions = {},
): Promise<TreeOf<Spec>> {
  const own = isObserver(inspect) ? { inspect } : {};
  const page = inspect === true ? {} : !isObserver(inspect) && inspect;
  // A bundle has another name, or no URL at all.
  if (page && !/\/start-tree\.[jt]s/.test(import.meta.url))
    throw inspectError(
      'MESH_ERR_INSPECT_PAGE',
      'The files of the inspector are not in this bundle.',
      { hint: BUNDLE_HINT },
    );
  // Loaded before the start, so that the page misses no step for it.
  if (page) await import('./inspector/inspector.ts');
  const starting = startWithJournal(spec, { warnsOfDeadLetters: true, ...options, ...own, logger });
  const tree = await (stopOnSignals ? stopAtSignals(starting) : starting);
  if (page) await show(tree, page, logger);
  // Typing adds nothing at run time: the tree takes any path, and answers for those there are.
  return tree as TreeOf<Spec>;
}

const isObserver = (
  inspect: StartTreeOptions['inspect'],
): inspect is NonNullable<TreeOptions['inspect']> =>
  typeof inspect === 'function' || (typeof inspect === 'object' && 'next' in inspect);

const consoleLogger: Logger = ({ level, message, details }) => {
  const { stack } = (details ?? {}) as { readonly stack?: string };
  const type = 'SupervisorWarning';
  if (level !== 'info') process.emitWarning(message, stack ? { type, detail: stack } : { type });
  else console.log(...(Array.isArray(details) ? (details as unknown[]) : [message]));
};

/** A tree that cannot be shown as it was asked for does not run either. */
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
  message: 'Children have `resume`, but the tree has no `journal`: nothing of them is kept.',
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
  }: Omit<StartTreeOptions, 'inspect'> & Pick<TreeOptions, 'inspect'> & { readonly logger: Logger },
): Promise<Tree> {
  if (journal === undefined) {
    const tree = await startSystemTree(spec, options);
    if (isDurable(spec)) options.logger(NO_JOURNAL);
    return tree;
  }
  if (typeof journal === 'object' && !('commit' in journal))
    return startSystemTree(spec, options, journal);
  // Any URL, so that a misspelt one is not taken for a file and shown with its password.
  if (typeof journal === 'string' && journal.includes('://'))
    return startSystemTree(spec, options, postgresJournal({ url: journal }));
  if (typeof journal !== 'string') return startSystemTree(spec, { ...options, journal });
  const { clock = systemClock, logger } = options;
  const onCorrupt = (error: CodedError): void =>
    logger({ level: 'error', message: error.message, details: error });
  // An invalid spec must not create or change the file.
  checkSupervisorSpec(spec);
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
