/** Finds what the user must do because of an upgrade. */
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
import { hasRecordedKeys } from '../../../workload/hidden-keys.fs.ts';
import { SOURCE_ADDRESSES } from '../../../workload/image/routes.ts';
import { systemProgram } from '../../../workload/image/support.ts';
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

const is030 = ({ version }: MeshInfo): boolean => version.startsWith('0.3.');

const environmentsOf = (instances: AppStatus['instances']) =>
  instances.flatMap(({ instance, pid }) => {
    const found = pid === null ? null : readEnvironment(pid);
    return found?.get('MESH_INSTANCE') === instance ? [Object.fromEntries(found)] : [];
  });

/** An instance that 0.2.0 started and 0.3.0 adopted still has text that its successor will not get. */
function unexpandedValues({ app, mesh, instances, settings }: Deployed): string[] {
  if (!is030(mesh)) return [];
  const environments = environmentsOf(instances);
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

/** The package does not show whether 0.3.0 added its loopback address or replaced 0.0.0.0 with it. */
function replacedAddress({ mesh, manifest, isFrom020 }: Deployed): string[] {
  if (!is030(mesh) || isFrom020 || manifest === undefined || manifest.image) return [];
  if (!manifest.runtime.args.some((word) => word.includes('127.0.0.1'))) return [];
  return [
    "If the start command or the server's configuration file has the address 0.0.0.0, the next version will listen on all addresses. Unless a firewall protects the app, change the address to 127.0.0.1.",
  ];
}

function imageNetwork({ app, mesh, manifest }: Deployed): string[] {
  if (!is030(mesh) || !manifest?.image) return [];
  const hasLinks = Object.keys(manifest.image.links).length > 0;
  const packages = [
    ...(systemProgram('ip') === null ? ['iproute2'] : []),
    ...(hasLinks && systemProgram('iptables') === null ? ['iptables'] : []),
  ];
  return [
    ...packages.map(
      (name) => `The next instance needs ${name}. To install it: apt-get install ${name}`,
    ),
    `The next instance gets its requests from ${SOURCE_ADDRESSES['127.0.0.1']}. If the app trusts 127.0.0.1 as its proxy, make it trust the new address. To start that instance after the upgrade: mesh restart ${app}`,
  ];
}

/** The unit that `mesh service install --run-as` wrote before 0.4.0 has no runtime directory. */
function secretsLostAtLogout({ app, mesh: { pid }, manifest, instances }: Deployed): string[] {
  const unit = readEnvironment(pid);
  if (!unit?.has('INVOCATION_ID') || unit.has('RUNTIME_DIRECTORY')) return [];
  const isUserService = readFileSync(`/proc/${pid}/cgroup`, 'utf8').includes('/user.slice/');
  if (statSync(`/proc/${pid}`).uid === 0 || isUserService) return [];
  const values = environmentsOf(instances).flatMap(Object.values<string>);
  if (!manifest?.image && !values.some((value) => value.startsWith('/dev/shm/mycelium-mesh-')))
    return [];
  return [
    `A logout of the service's user deletes the app's secret files. After the upgrade, repeat your \`mesh service install\` command, and run: systemctl restart mesh && mesh restart ${app}`,
  ];
}

/** The deployed version is exempt, so the app would otherwise fail long after the upgrade. */
async function keysOfUser({ mesh, manifest }: Deployed): Promise<string[]> {
  if (manifest?.image || hasRecordedKeys(mesh.home)) return [];
  const uid = statSync(`/proc/${mesh.pid}`, { throwIfNoEntry: false })?.uid ?? 0;
  const userHome = readEnvironment(mesh.pid)?.get('HOME');
  if (uid === 0 || userHome === undefined || (await findSandbox()).bwrap === null) return [];
  return [
    `The next version that you deploy cannot read ${join(userHome, '.ssh')} or the keys of custom certificates, and no new instance can read your signing key. If the app needs them, add their directory to visible_dirs in mesh.toml.`,
  ];
}

const CHECKS = [
  keysOfUser,
  privatePrograms,
  unexpandedValues,
  openPort,
  missingPermissions,
  replacedAddress,
  imageNetwork,
  secretsLostAtLogout,
];

const STEPS_FROM_030 = [
  'If you run keyed actors, upgrade the library in every process. On PostgreSQL, start the app once with the role that owns the schema.',
  'If you added a viewer with a key from `mesh keygen`, that key can still sign packages. To revoke it: mesh access set NAME --look',
  'If you use gossip, upgrade all relays and peers.',
  'If a script sets values with $$MESH_SERVICE_… or {{address:APP}}, check them, because these forms are now escapes.',
  'If you convert a Compose project again, apply the original project before any copy of it.',
  'If you use the library in TypeScript, compile your code again, because a few types have changed.',
];

const STEPS_FROM_040 = [
  'Run `mesh doctor` after the upgrade. It names volumes that keep no data, and apps to restart.',
  'If the port of a web app speaks only TLS, check the app, because its health check now fails.',
  'If you run PHP apps, deploy them again, so that they stop serving dotfiles.',
  'If you excluded a member from a gossip group, repeat that once the others have upgraded: mesh group rotate GROUP MEMBER',
  'If a journal relies on sslmode=require to verify PostgreSQL, use sslmode=verify-full.',
  'If a script sets variables for a new app, such as db, add --exact if a project has an app with that short name, such as blog-db.',
  'Before you upgrade the library in an app, read "From 0.4.0". Crash loops, `client`, keys with a slash and live pages behave differently.',
  'Keep secrets out of the `input` of child machines, which is now stored, and out of a Map or Set in a live view, which is now sent.',
  'Upgrade the library in every process before you use `calls`, `fields`, `log` or the paths of child machines.',
];

/** The steps for the user's scripts, libraries and other computers, which the mesh cannot inspect. */
export function stepsOutsideMesh(mesh: MeshInfo): readonly string[] {
  if (is030(mesh) || isBefore030(mesh.version)) return [...STEPS_FROM_030, ...STEPS_FROM_040];
  return mesh.version.startsWith('0.4.') ? STEPS_FROM_040 : [];
}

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
