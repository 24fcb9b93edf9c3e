/** Finds the deployed apps for which the user must do something because of an upgrade. */
import { existsSync, readFileSync, readlinkSync, statSync } from 'node:fs';
import { join, resolve } from 'node:path';
import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import type { SporeManifest } from '../../../../machines/workload/manifest.schema.ts';
import { manifestFor } from '../../../../machines/workload/related-apps.ts';
import { readUsers } from '../../../mesh/access/users.ts';
import { mayChange } from '../../../mesh/access/permissions.ts';
import type { AppSettings, MeshControl } from '../../../mesh/control/mesh-control.ts';
import { homePaths } from '../../../system/home.ts';
import { hiddenFromApps } from '../../../workload/data/app-permissions.ts';
import { earlierRelease, isBefore030 } from '../../../workload/earlier-release.fs.ts';
import type { AppStatus, MeshInfo } from '../../../workload/mesh-status.ts';
import { readEnvironment } from '../../../workload/process/proc.ts';
import { PATH_DEFAULT, programOnPath } from '../../../workload/process/program.ts';
import { findSandbox } from '../../../workload/process/sandbox.ts';
import {
  pathOfMesh,
  visibleDirFor,
  visiblePrograms,
} from '../../../workload/process/visible-programs.ts';
import { withAddresses } from '../../../workload/services.fs.ts';
import { peekManifest } from '../../../workload/spore/stored-manifests.fs.ts';
import { loopbackOptions } from '../../../workload/start/loopback.ts';
import { loadSettings } from '../../config.ts';

export interface UpgradeStep {
  readonly app: string;
  /** What changes for the app, and what to do about it. */
  readonly step: string;
}

interface Deployed extends AppStatus {
  readonly mesh: MeshInfo;
  /** Undefined if the package is not on this server. */
  readonly manifest: SporeManifest | undefined;
  readonly settings: AppSettings;
  readonly isFrom020: boolean;
}

/** The `visible_dirs` of the next runtime, which inherits the running one's arguments and environment. */
async function visibleDirsOf(pid: number, environment: ReadonlyMap<string, string>) {
  const given = environment.get('MESH_VISIBLE_DIRS');
  if (given) return given.split(',');
  const [, flag] =
    /\0--config[\0=]([^\0]+)/.exec(readFileSync(`/proc/${pid}/cmdline`, 'utf8')) ?? [];
  const named = flag ?? environment.get('MESH_CONFIG');
  const config = resolve(readlinkSync(`/proc/${pid}/cwd`), named ?? 'mesh.toml');
  return existsSync(config) ? (await loadSettings({ config })).visibleDirs : [];
}

async function privatePrograms({ mesh, manifest, settings, isFrom020 }: Deployed) {
  const environment = readEnvironment(mesh.pid);
  if (!manifest || manifest.image || !environment || (await findSandbox()).bwrap === null)
    return [];
  const { command, env } = manifest.runtime;
  const path = settings.env['PATH'] ?? env['PATH'] ?? PATH_DEFAULT;
  const sandbox = {
    // It only matters whether apps have their own users.
    user: statSync(`/proc/${mesh.pid}`).uid === 0 ? 1 : null,
    hidden: hiddenFromApps(homePaths(mesh.home)),
    visible: await visibleDirsOf(mesh.pid, environment),
    readable: [],
    writable: [],
    data: null,
  };
  const file = programOnPath(command, path) ?? '/bin/sh';
  const meshPath = pathOfMesh(process.execPath, environment.get('PATH') ?? '');
  const { refused } = visiblePrograms(file, path, sandbox, meshPath);
  const folders = new Set([refused.program ?? [], refused.path].flat().map(visibleDirFor));
  const fix = 'to visible_dirs in mesh.toml, and run `mesh upgrade` again.';
  return [...folders].map((folder) =>
    isFrom020
      ? `The deployed version keeps its access to ${folder}. Before you deploy another version, add that directory ${fix}`
      : `The app's next instance cannot use the programs in ${folder}. Add that directory ${fix}`,
  );
}

/** An instance that 0.2.0 started and 0.3.0 adopted still has text that its successor will not get. */
function unexpandedValues({ app, mesh, instances, settings }: Deployed): string[] {
  if (!mesh.version.startsWith('0.3.')) return [];
  const environments = instances.flatMap(({ instance, pid }) => {
    const found = pid === null ? null : readEnvironment(pid);
    return found?.get('MESH_INSTANCE') === instance ? [Object.fromEntries(found)] : [];
  });
  return [...Object.keys(settings.env), ...settings.secrets]
    .filter((name) =>
      environments.some(
        (all) => withAddresses(all[name] ?? '', all, 'withoutEscapes') !== (all[name] ?? ''),
      ),
    )
    .map(
      (name) =>
        `${name} contains text that the next instance of ${app} gets as an address. To keep the text, set ${name} again after the upgrade, with $$MESH_SERVICE_… or {{address:…}}.`,
    );
}

/** Clients can only have connected directly to a port that does not change. */
function openPort({ manifest, isFrom020 }: Deployed): string[] {
  if (!isFrom020 || manifest === undefined) return [];
  const { command, args } = manifest.runtime;
  const line = [command, ...args].join(' ').replace(/^sh -c (?:exec )?/, '');
  const isFixed =
    manifest.port !== undefined || manifest.type === 'worker' || / (?:-p|\S*port)[ =]\d/.test(line);
  if (!isFixed || loopbackOptions('/nonexistent', line) === undefined) return [];
  return [
    'The next version will listen on 127.0.0.1 only, unless its command is in mesh.json. If other computers connect to its port, add the address 0.0.0.0 to the command.',
  ];
}

async function missingPermissions({ app, mesh, plan: { ties } }: Deployed): Promise<string[]> {
  if (!isBefore030(mesh.version) || ties === undefined) return [];
  const needed = [...new Set([ties.partOf ?? app, ties.dataName ?? app])];
  return (await readUsers(mesh.home)).flatMap((user) => {
    const missing = needed.filter((name) => mayChange(user, app) && !mayChange(user, name));
    const apps = [...(user.apps ?? []), ...missing].map((name) => `--app ${name}`).join(' ');
    return missing.length === 0
      ? []
      : `${user.name} now needs access to ${missing.join(' and ')} to change this app. To grant it: mesh access set ${user.name} ${apps}`;
  });
}

const CHECKS = [privatePrograms, unexpandedValues, openPort, missingPermissions];

/** Works against a running mesh of any release. Never rejects, because the upgrade may be the repair. */
export async function upgradeSteps(
  control: Pick<MeshControl, 'apps' | 'settings'>,
  mesh: MeshInfo,
  warn: (text: string) => void,
): Promise<readonly UpgradeStep[]> {
  const failed = (what: string) => (error: unknown) => {
    warn(`Could not check ${what}: ${errorMessage(error)}`);
    return [];
  };
  const earlier = earlierRelease(mesh.home, (_, error) => failed('the earlier release')(error));
  const stepsOf = async (status: AppStatus): Promise<string[]> => {
    const { app, plan } = status;
    const packed = peekManifest(join(homePaths(mesh.home).repo, `${plan.digest}.spore`));
    const deployed = {
      ...status,
      mesh,
      manifest: packed && manifestFor(app, packed, plan.ties ?? {}),
      settings: await control.settings(app),
      isFrom020: isBefore030(mesh.version) || earlier.isFrom020(plan),
    };
    return (await Promise.all(CHECKS.map(async (check) => check(deployed)))).flat();
  };
  const steps: UpgradeStep[] = [];
  for (const status of await control.apps().catch(failed('the apps')))
    for (const step of await stepsOf(status).catch(failed(status.app)))
      steps.push({ app: status.app, step });
  return steps;
}
