/** Rules for apps that are Procfile processes of another app, or that share its volume. */
import type { SporeManifest } from './manifest.schema.ts';
import type { Configuration, Origin, Plan, Ties } from './plan.ts';

/** The name of the app that runs one Procfile entry of `app`. */
export const processApp = (app: string, process: string): string => `${app}-${process}`;

/** The name of the app's volume, if it has one. */
export const dataNameOf = ({ app, ties }: Pick<Plan, 'app' | 'ties'>): string =>
  ties?.dataName ?? app;

/**
 * The effective manifest for an app. A Procfile process has its own command and serves no traffic.
 */
export function manifestFor(app: string, manifest: SporeManifest, ties: Ties = {}): SporeManifest {
  const { partOf, dataName, keep } = ties;
  const runtime =
    partOf === undefined ? undefined : manifest.processes?.[app.slice(partOf.length + 1)];
  if (runtime !== undefined) return processOf(manifest, runtime, dataName);
  if (keep === undefined || dataName === undefined || manifest.data !== undefined) return manifest;
  return { ...manifest, data: true, dataName, ...(keep.length > 0 && { keep: [...keep] }) };
}

const WEB_ONLY_FIELDS =
  'port ports serve edge slo stopSignal processes release backup schedule'.split(' ');
const WEB_ONLY_HEALTH_FIELDS = ['command', 'readyPath', 'headers', 'port'];

const without = <Fields extends object>(fields: Fields, names: readonly string[]): Fields =>
  Object.fromEntries(Object.entries(fields).filter(([name]) => !names.includes(name))) as Fields;

const processOf = (
  manifest: SporeManifest,
  runtime: SporeManifest['runtime'],
  dataName: string | undefined,
): SporeManifest => ({
  ...without(manifest, WEB_ONLY_FIELDS),
  ...(dataName !== undefined && { dataName }),
  type: 'worker',
  runtime,
  health: without(manifest.health, WEB_ONLY_HEALTH_FIELDS),
});

/**
 * Applies a parent app's configuration change to one of its processes. The process keeps its own
 * values, except for names that the parent changed.
 */
export function withParentChanges(
  own: Configuration,
  before: Configuration,
  after: Configuration,
): Configuration {
  const changed = Object.keys({
    ...before.env,
    ...before.secrets,
    ...after.env,
    ...after.secrets,
  }).filter(
    (name) => before.env[name] !== after.env[name] || before.secrets[name] !== after.secrets[name],
  );
  const merged = (kind: 'env' | 'secrets'): Record<string, string> => ({
    ...without(own[kind], changed),
    ...Object.fromEntries(Object.entries(after[kind]).filter(([name]) => changed.includes(name))),
  });
  return {
    env: merged('env'),
    secrets: merged('secrets'),
    ...(after.once && { once: after.once }),
  };
}

/** A name without the prefix of its project: `db` for `blog-db`. Undefined if it has no such prefix. */
export const shortNameOf = (name: string, project: string | undefined): string | undefined =>
  project !== undefined && name.startsWith(`${project}-`)
    ? name.slice(project.length + 1)
    : undefined;

/** What decides the meaning of short names in an app. */
export type NameScope = Pick<Origin, 'project' | 'shortNames'>;

/** The scope of an app with this history, after a deployment that was requested with `given`. */
export function nameScopeOf(
  history: readonly { readonly origin?: Origin | null }[],
  given: NameScope = {},
): NameScope {
  const project = given.project ?? history[0]?.origin?.project;
  if (project === undefined) return {};
  const known = history.find(({ origin }) => origin?.shortNames)?.origin?.shortNames;
  return { project, shortNames: given.shortNames ?? known ?? [] };
}

/** An address, with the app that serves it and that app's project. */
export interface NamedService {
  readonly name: string;
  readonly app: string;
  readonly project: string | undefined;
}

/** The service that each name means in a scope. The project's own services take precedence. */
export function servicesIn({ project, shortNames }: NameScope, all: readonly NamedService[]) {
  const own = all.filter((one) => project !== undefined && one.project === project);
  // While the project's own service is missing, the name must not lead to the other one.
  const others = all.filter(({ app }) => !shortNames?.includes(app));
  return new Map<string, NamedService>([
    ...others.map((one) => [one.name, one] as const),
    ...own.map((one) => [shortNameOf(one.name, project) ?? one.name, one] as const),
    ...own.map((one) => [one.name, one] as const),
  ]);
}
