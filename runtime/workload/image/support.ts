/** Checks whether this server can run images. Nothing else needs these tools. */
import { accessSync, constants, existsSync, statfsSync } from 'node:fs';
import { dirname } from 'node:path';
import { shellWord } from '../../../machines/kernel/shell-word.ts';
import { imageError } from '../../../machines/workload/image-errors.ts';
import { execute } from '../../system/execute.ts';
import { closedFolder } from '../process/app-user.ts';
import { orNull } from '../process/proc.ts';
import { programOnPath } from '../process/program.ts';
import { asImageRoot, hasSubIds, imageRoot } from './users.ts';

const TRIAL_TIMEOUT_MS = 10_000;
/** statfs(2). The kernel does not accept overlayfs as the upper layer of another overlay. */
const OVERLAYFS = 0x794c_7630;

/** Podman's default profile, which is installed with skopeo. */
export const SECCOMP_PROFILE = '/usr/share/containers/seccomp.json';

/** Maps each program that images need to its Debian package. */
const TOOLS = { runc: 'runc', umoci: 'umoci', pasta: 'passt' };

/** Some distributions install network tools outside the PATH of an ordinary user. */
export const systemProgram = (name: string): string | null =>
  programOnPath(name) ?? programOnPath(name, '/usr/sbin:/sbin');

/** Translates Node's name for a processor to the name that images use. */
export const architectureOf = (arch: string = process.arch): string =>
  ({ x64: 'amd64', ia32: '386', ppc64: 'ppc64le' })[arch] ?? arch;

export interface Obstacle {
  readonly why: string;
  readonly hint: string;
}

function missingPart(): Obstacle | null {
  const isRoot = imageRoot() !== null;
  const tools = { ...TOOLS, ...(!isRoot && { newuidmap: 'uidmap' }) };
  const missing = Object.entries(tools).filter(([name]) => programOnPath(name) === null);
  if (systemProgram('ip') === null) missing.push(['ip', 'iproute2']);
  if (!existsSync(SECCOMP_PROFILE)) missing.push([SECCOMP_PROFILE, 'skopeo']);
  if (missing.length > 0)
    return {
      why: `${missing.map(([name]) => name).join(', ')} ${missing.length > 1 ? 'are' : 'is'} not installed`,
      hint: `Run: sudo apt-get install ${missing.map(([, name]) => name).join(' ')}`,
    };
  if (!isRoot && !hasSubIds())
    return {
      why: "the mesh's user has no range of 65536 IDs in /etc/subuid and /etc/subgid",
      hint: 'Add an unused range, for example: sudo usermod --add-subuids 100000-165535 --add-subgids 100000-165535 "$USER"',
    };
  if (orNull(() => accessSync('/dev/net/tun', constants.R_OK | constants.W_OK)) === null)
    return {
      why: '/dev/net/tun is missing or not accessible',
      hint: 'Run: sudo modprobe tun && sudo chmod 666 /dev/net/tun. In a container, pass that device in.',
    };
  return null;
}

let hasNamespaces = false;

/** Resolves to null if images can run. A failure is not cached, because it may be fixed any time. */
export async function whyNoImages(): Promise<Obstacle | null> {
  const missing = missingPart();
  if (missing !== null || hasNamespaces) return missing;
  const [file, ...args] = [...asImageRoot(), 'unshare', '--mount', '--pid', '--fork', 'true'];
  // Like a container, the trial runs as another user and without the mesh's environment.
  const env = { PATH: process.env['PATH'] ?? '' };
  try {
    await execute(file, args, { cwd: '/', env, timeout: TRIAL_TIMEOUT_MS });
    hasNamespaces = true;
    return null;
  } catch (error) {
    const [message] = ((error as { readonly stderr?: string }).stderr ?? '').split('\n');
    return {
      why: `a user namespace cannot be created (${message || 'no reason was given'})`,
      hint: 'Check `sysctl user.max_user_namespaces kernel.apparmor_restrict_unprivileged_userns`, or run the mesh as root outside a container. Without root, util-linux 2.38 or newer is required.',
    };
  }
}

/** Like `whyNoImages`, but also checks the directory of all instances, which must exist. */
export async function whyNoImagesIn(instances: string): Promise<Obstacle | null> {
  const closed = imageRoot() === null ? null : closedFolder(dirname(instances));
  const isClosed = closed !== null && {
    why: `the users of an image cannot enter ${closed}`,
    hint: `Run \`chmod o+x ${shellWord(closed)}\`, or set MESH_APPS_DIR to a directory elsewhere.`,
  };
  const isOverlay = orNull(() => statfsSync(instances).type) === OVERLAYFS && {
    why: `${instances} is on overlayfs`,
    hint: 'Set MESH_APPS_DIR to a directory on another file system, such as a volume of the container.',
  };
  return (await whyNoImages()) ?? (isClosed || isOverlay || null);
}

/**
 * `instances` is the directory of all instances. Rejects with MESH_ERR_IMAGE_UNSUPPORTED or
 * MESH_ERR_IMAGE_PLATFORM.
 */
export async function assertImageRuns(architecture: string, instances: string): Promise<void> {
  if (architecture !== architectureOf())
    throw imageError(
      'MESH_ERR_IMAGE_PLATFORM',
      `The image is for ${architecture}, but this server is ${architectureOf()}.`,
    );
  const obstacle = await whyNoImagesIn(instances);
  if (obstacle === null) return;
  const { why, hint } = obstacle;
  throw imageError('MESH_ERR_IMAGE_UNSUPPORTED', `This server cannot run images: ${why}.`, {
    hint,
  });
}
