/**
 * Tries a new release's `view` on the stored actors. No user has connected yet, so the users are made
 * up, and a failure is therefore a warning and does not revert the deployment.
 */
import { errorMessage } from '../../machines/kernel/coded-error.ts';
import type { Cluster, Logger, Tree } from '../../supervisor/index.ts';
import { contentOf, reportedToMesh } from '../system/keyed-store/admission.ts';
import { isAllowed, viewFor, type Viewing } from './view.ts';

/** The instance is not healthy until the check ends. */
const CHECK_MS = 2000;
/** The number of actors of each state that are checked in one round. */
const PAGE_SIZE = 20;
const NAMES_MAX = 50;
const STRANGER = 'mesh-release-check';
const NAME_FIELD = /^(sub|login)$|(id|name|email)$/i;

type Name = string | number;

/** A user whose fields and methods all exist at any depth. Those that may identify it are `name`. */
function standIn(name: Name): unknown {
  const text = (): Name => name;
  const fields: Record<PropertyKey, unknown> = {
    toJSON: text,
    [Symbol.toPrimitive]: text,
    [Symbol.iterator]: () => [name].values(),
  };
  const user: unknown = new Proxy(text, {
    get: (_, key) => fields[key] ?? (NAME_FIELD.test(String(key)) ? name : user),
    apply: () => user,
  });
  return user;
}

/** The first keys, strings and numbers in a context, some of which are probably users. */
function namesIn(context: unknown): Name[] {
  const names = new Set<Name>();
  const values = new Set([context]);
  for (const value of values) {
    if (names.size === NAMES_MAX) break;
    if (typeof value === 'string' || typeof value === 'number') names.add(value);
    else if (typeof value === 'object' && value !== null) {
      const items = Symbol.iterator in value ? (value as unknown[]) : Object.entries(value).flat();
      for (const item of Iterator.from(items).take(NAMES_MAX)) values.add(item);
    }
  }
  return [...names];
}

/** Returns the message of an error that the made-up users are unlikely to have caused. */
function failureFor(viewing: Viewing, context: unknown): string | undefined {
  const attempt = (user: unknown): { isShown?: true; failure?: string } => {
    try {
      if (!isAllowed(viewing, context, user)) return {};
      JSON.stringify(viewFor(viewing, context, user));
      return { isShown: true };
    } catch (error) {
      return { failure: errorMessage(error) };
    }
  };

  const names = [STRANGER, ...namesIn(context)];
  let failure: string | undefined;
  let isEverShown = false;
  for (const users of [names, names.map(standIn)]) {
    const results = users.map(attempt);
    isEverShown ||= results.some(({ isShown }) => isShown);
    // A number may fail just because the view expects a string.
    failure = results.findLast(
      (result, at) => typeof names[at] === 'string' && result.failure,
    )?.failure;

    const acceptsStrangers = !results[0]?.failure;
    if (acceptsStrangers && failure) return failure;
    // A view may rely on being called only for members.
    if (failure && isEverShown) return undefined;
  }
  return failure;
}

/** Yields a page of each state in turn, so that rare states are checked early. */
async function* pathsIn(cluster: Cluster, supervisor: string): AsyncGenerator<string> {
  const pages = (await cluster.count(supervisor)).map(({ state }) => ({ state, after: '' }));
  for (const { state, after } of pages) {
    const actors = await cluster.list(supervisor, { state, after, limit: PAGE_SIZE });
    for (const { path } of actors) yield path;
    const last = actors[PAGE_SIZE - 1];
    if (last) pages.push({ state, after: last.path });
  }
}

/** Returns a warning for the first actor that cannot be shown. */
export async function checkView(tree: Tree, supervisor: string, viewing: Viewing) {
  const endMs = performance.now() + CHECK_MS;
  for await (const path of pathsIn(tree.cluster as Cluster, supervisor)) {
    // The release check of the tree has reported the actors that cannot be read.
    const snapshot = await tree.read(path).catch(() => undefined);
    const failure = failureFor(viewing, (snapshot as { context?: unknown } | undefined)?.context);
    if (failure)
      return `The view of ${supervisor} throws for stored actors, such as ${path}, when it is tried with made-up users: ${failure}. Their pages may stay offline. Fix \`view\` or \`allow\`, add \`migrate\`, or roll back.`;
    if (performance.now() > endMs) break;
  }
  return undefined;
}

/** All checks of this process share one report. */
let reporting: Promise<unknown> = Promise.resolve();

/** Makes the deployment wait for `check`, and adds its result to the deployment's warnings. */
export function warnDeployment(check: () => Promise<string | undefined>, logger?: Logger): void {
  const report = (): Promise<void> => {
    const file = process.env['MESH_TRIAL_FILE'];
    const earlier = JSON.parse((file && contentOf(`${file}.report`)) || '{}') as {
      message?: string;
    };
    return reportedToMesh(undefined, async (warn) => {
      const warning = await check().catch(
        (error: unknown) => `The view was not checked: ${errorMessage(error)}`,
      );
      if (warning) logger?.({ level: 'warn', message: warning });
      for (const message of [warning, earlier.message])
        if (message) warn?.({ level: 'warn', message });
    });
  };
  reporting = reporting.then(report).catch((error: unknown) => {
    logger?.({ level: 'warn', message: `The view was not checked: ${errorMessage(error)}` });
  });
}
