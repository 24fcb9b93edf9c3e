/**
 * Finds the `MESH_SERVICE_*` variables that would lead a running app to another service. The app may keep
 * its data in the first one, so a silent switch would split that data.
 */
import { join } from 'node:path';
import type { SporeManifest } from '../../../machines/workload/manifest.schema.ts';
import {
  nameScopeOf,
  servicesIn,
  type NamedService,
} from '../../../machines/workload/related-apps.ts';
import { serviceVariable } from '../../workload/services.fs.ts';
import { peekManifest } from '../../workload/spore/stored-manifests.fs.ts';
import type { MeshParts } from '../compose.ts';
import { portService } from './services.ts';

type Meanings = ReadonlyMap<string, NamedService>;

/** The service names of an app with this manifest. */
export function serviceNames(app: string, { type, schedule, ports = {} }: SporeManifest): string[] {
  const portServices = Object.keys(ports).map((port) => portService(app, port));
  return type === 'worker' || schedule !== undefined ? portServices : [app, ...portServices];
}

export const switchOf = (from: string, to: string, name = from): string =>
  `${serviceVariable(name)} changes from ${from} to ${to}`;

/** Describes each switch. A name that comes to mean the app itself does not count. */
export const switchesOf = (app: string, before: Meanings, after: Meanings): string[] =>
  [...after].flatMap(([name, to]) => {
    const from = before.get(name)?.name ?? to.name;
    return from === to.name || to.app === app ? [] : switchOf(from, to.name, name);
  });

/** `next` completes the sentence that says when the app can run again. */
export const switchAdvice = (app: string, switches: readonly string[], next: string): string =>
  `${switches.join(', and ')}. Run \`mesh stop ${app}\`, check which of these has its data, and ${next}`;

/**
 * A rule for the first start after an upgrade. 0.6.0 preferred the exact name in an app that was adopted, or
 * first deployed by an earlier release. The history of such an app has no `shortNames`.
 */
export async function switchedByUpgrade({ fabric, paths }: MeshParts, held: string) {
  // A Procfile process inherits the project of its app.
  const app = (await fabric.plan(held))?.ties?.partOf ?? held;
  const history = await fabric.history(app);
  const scope = nameScopeOf(history);
  if (scope.project === undefined || history.some(({ origin }) => origin?.shortNames))
    return undefined;

  const all: NamedService[] = [];
  for (const other of await fabric.apps()) {
    const plan = await fabric.plan(other);
    if (!plan || plan.ties?.partOf !== undefined) continue;
    const project = (await fabric.history(other))[0]?.origin?.project;
    // The repository would wait for the worker pool, which has not started. The package may be on another server.
    const manifest = peekManifest(join(paths.repo, `${plan.digest}.spore`));
    const names = manifest ? serviceNames(other, manifest) : [other];
    all.push(...names.map((name) => ({ name, app: other, project })));
  }
  const switches = switchesOf(app, servicesIn({}, all), servicesIn(scope, all));
  return switches.length === 0 ? undefined : switchAdvice(app, switches, 'start it again.');
}
