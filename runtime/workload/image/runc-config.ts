/**
 * Builds runc's config.json (OCI Runtime Specification 1.0) with Podman's defaults. If an image
 * misbehaves, compare this file with the one that Podman writes.
 */
import { existsSync, readFileSync } from 'node:fs';
import type { ProcessSpec } from '../../../actors/workload/ports/process.ts';
import type { InstanceImage, Mount } from '../../../machines/workload/confinement.ts';
import { imageError } from '../../../machines/workload/image-errors.ts';
import { SECRET_PLACEHOLDER } from '../../../machines/workload/image.schema.ts';
import { SECCOMP_PROFILE, architectureOf } from './support.ts';
import { IMAGE_USERS, imageRoot } from './users.ts';

const words = (text: string): string[] => text.split(' ');

const CAPABILITIES = words(
  'CHOWN DAC_OVERRIDE FOWNER FSETID KILL NET_BIND_SERVICE SETFCAP SETGID SETPCAP SETUID SYS_CHROOT',
).map((name) => `CAP_${name}`);
const MASKED = words(
  '/proc/acpi /proc/kcore /proc/keys /proc/latency_stats /proc/sched_debug /proc/scsi ' +
    '/proc/timer_list /proc/timer_stats /sys/dev/block /sys/devices/virtual/powercap /sys/firmware',
);
const READ_ONLY = words('/proc/asound /proc/bus /proc/fs /proc/irq /proc/sys /proc/sysrq-trigger');

interface Condition {
  readonly caps?: readonly string[];
  readonly arches?: readonly string[];
}

interface Profile {
  readonly defaultAction: string;
  readonly defaultErrnoRet?: number;
  readonly archMap: readonly { architecture: string; subArchitectures: string[] | null }[];
  readonly syscalls: readonly { names: string[]; includes?: Condition; excludes?: Condition }[];
}

const CLONE_NEWUSER = 0x1000_0000;
const [EPERM, ENOSYS] = [1, 38];

/**
 * Podman allows user namespaces, in which a program has every capability and reaches much more of
 * the kernel. These rules forbid them, as Docker does. seccomp cannot read the flags of clone3, so
 * that call appears to be missing, and libc falls back to clone.
 */
function userNamespaceRules(arch: string) {
  const flag = (index: number, valueTwo: number) => [
    { index, value: CLONE_NEWUSER, valueTwo, op: 'SCMP_CMP_MASKED_EQ' },
  ];
  const flagsAt = { unshare: 0, clone: arch === 's390x' ? 1 : 0 };
  return [
    ...Object.entries(flagsAt).flatMap(([name, at]) => [
      { names: [name], action: 'SCMP_ACT_ALLOW', args: flag(at, 0) },
      { names: [name], action: 'SCMP_ACT_ERRNO', errnoRet: EPERM, args: flag(at, CLONE_NEWUSER) },
    ]),
    { names: ['clone3'], action: 'SCMP_ACT_ERRNO', errnoRet: ENOSYS },
  ];
}

/** Selects the rules of the profile that apply to these capabilities and this processor. */
function seccomp() {
  const { archMap, syscalls, ...defaults } = JSON.parse(
    readFileSync(SECCOMP_PROFILE, 'utf8'),
  ) as Profile;
  const arch = architectureOf();
  const name = `SCMP_ARCH_${{ amd64: 'X86_64', arm64: 'AARCH64' }[arch] ?? arch.toUpperCase()}`;
  const related = archMap.find(({ architecture }) => architecture === name)?.subArchitectures;
  const has = (capability: string): boolean => CAPABILITIES.includes(capability);
  const own = userNamespaceRules(arch);
  const replaced = own.flatMap(({ names }) => names);
  const rules = syscalls
    .filter(
      ({ includes = {}, excludes = {} }) =>
        (includes.caps ?? []).every(has) &&
        (includes.arches ?? [arch]).includes(arch) &&
        !excludes.caps?.some(has) &&
        !excludes.arches?.includes(arch),
    )
    .map((rule) => ({ ...rule, names: rule.names.filter((one) => !replaced.includes(one)) }));
  return {
    ...defaults,
    architectures: [name, ...(related ?? [])],
    syscalls: [...rules.filter(({ names }) => names.length > 0), ...own],
  };
}

/** The `process` object, which is also the input of `runc exec`. */
export function processConfig(
  { command, args, env, token }: ProcessSpec,
  { user, cwd }: InstanceImage,
) {
  const valueOf = (placeholder: string, name: string): string => {
    if (Object.hasOwn(env, name)) return env[name] ?? '';
    throw imageError('MESH_ERR_IMAGE_PROGRAM', `A command has ${placeholder}, which is not set.`, {
      hint: `Set it with: mesh secret set ${env['MESH_APP']} ${name}`,
    });
  };
  const capabilities = user.uid === 0 ? CAPABILITIES : [];
  return {
    user,
    cwd,
    args: [command, ...args].map((word) => word.replaceAll(SECRET_PLACEHOLDER, valueOf)),
    env: Object.entries({ ...env, MESH_TOKEN: token }).map((pair) => pair.join('=')),
    capabilities: { bounding: CAPABILITIES, effective: capabilities, permitted: capabilities },
  };
}

const fresh = (type: string, destination: string, options: string) => ({
  type,
  source: type,
  destination,
  options: words(options),
});

/**
 * A user namespace may not drop the noexec flag of a mount. systemd sets it for /sys, and many servers
 * set it for /dev/shm, which holds the secret files.
 */
const bind = (mode: 'ro' | 'rw' | 'ro noexec') => (mount: Mount) => ({
  type: 'bind',
  source: mount.from,
  destination: mount.to,
  options: words(`rbind nosuid nodev ${mode}`),
});

/** The instance stays in the network namespace and the cgroup that the mesh has given it. */
export function containerConfig(
  spec: ProcessSpec,
  image: InstanceImage,
  mounts: Readonly<Record<'writable' | 'readable' | 'credentials', readonly Mount[]>>,
) {
  const root = imageRoot();
  const mappings = [{ containerID: 0, hostID: root, size: IMAGE_USERS }];
  // With cgroups v2, a program finds its own limits at the usual path.
  const isUnified = existsSync('/sys/fs/cgroup/cgroup.controllers');
  const namespaces = ['pid', 'ipc', 'uts', 'mount', root !== null && 'user', isUnified && 'cgroup'];
  return {
    ociVersion: '1.0.2',
    hostname: spec.env['MESH_APP'],
    root: { path: 'rootfs', readonly: image.isReadOnly },
    process: processConfig(spec, image),
    mounts: [
      fresh('proc', '/proc', 'nosuid noexec nodev'),
      fresh('tmpfs', '/dev', 'nosuid strictatime mode=755 size=65536k'),
      fresh('devpts', '/dev/pts', 'nosuid noexec newinstance ptmxmode=0666 mode=0620 gid=5'),
      fresh('tmpfs', '/dev/shm', `nosuid noexec nodev mode=1777 size=${image.shmBytes ?? '64m'}`),
      fresh('mqueue', '/dev/mqueue', 'nosuid noexec nodev'),
      // Only the owner of a network namespace may mount a new sysfs.
      bind('ro noexec')({ from: '/sys', to: '/sys' }),
      ...(isUnified ? ['tmpfs', 'cgroup'] : []).map((type) =>
        fresh(type, '/sys/fs/cgroup', 'ro nosuid noexec nodev'),
      ),
      ...(image.isReadOnly ? ['/run', '/tmp', '/var/tmp'] : []).map((path) =>
        fresh('tmpfs', path, 'nosuid nodev tmpcopyup mode=1777'),
      ),
      // A parent must be mounted before the paths inside it.
      ...[
        ...mounts.writable.map(bind('rw')),
        ...mounts.readable.map(bind('ro')),
        ...mounts.credentials.map(bind('ro noexec')),
      ].toSorted((one, other) => one.destination.length - other.destination.length),
    ],
    linux: {
      namespaces: namespaces.filter(Boolean).map((type) => ({ type })),
      ...(root !== null && { uidMappings: mappings, gidMappings: mappings }),
      maskedPaths: MASKED,
      readonlyPaths: READ_ONLY,
      seccomp: seccomp(),
    },
  };
}
