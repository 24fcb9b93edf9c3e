/** What some specs need of the machine. Without it they are skipped, and the end of each run says why. */
import { spawnSync } from 'node:child_process';
import { existsSync, readFileSync } from 'node:fs';
import { networkInterfaces } from 'node:os';
import type { TestOptions } from 'vitest';
import { canMark } from '../../runtime/workload/process/process-mark.ts';
import { findControlGroups } from '../../runtime/workload/process/control-groups.ts';
import { programOnPath } from '../benches/harness.ts';
import { initdb } from './postgres.ts';
import { canMount } from './tmpfs.ts';

declare module 'vitest' {
  interface TaskMeta {
    /** Why it is skipped: what is missing, and how to get it. */
    needs?: string;
  }
}

/** Public test vectors beside the checkout; a place below it ends in a slash. */
export const VECTORS = new URL('../../../shared/vectors/', import.meta.url);
export const hasVectors = existsSync(VECTORS);

const debian = (
  JSON.parse(readFileSync(new URL('../../.ci/debian.json', import.meta.url), 'utf8')) as {
    readonly test: Readonly<Record<string, string>>;
  }
).test;

interface Need {
  readonly isHere: () => boolean;
  readonly missing: string;
}

const program = (name: string): Need => ({
  isHere: () => programOnPath(name) !== undefined,
  missing: `${name} is missing (apt-get install ${debian[name] ?? name})`,
});
const hasIpv6 = (): boolean =>
  Object.values(networkInterfaces()).some((rows) => rows?.some(({ family }) => family === 'IPv6'));
const isRoot = process.getuid?.() === 0;

/** A commit from before the first release. A clone that has it has every release. */
const BEFORE_RELEASES = '2dbe2e91';

const hasCommit = (commit: string): boolean =>
  spawnSync('git', ['cat-file', '-e', `${commit}^{commit}`], { cwd: import.meta.dirname })
    .status === 0;

const NEEDS = {
  'an earlier release': {
    isHere: () => hasCommit(BEFORE_RELEASES),
    missing: 'this clone has no earlier release (git fetch --unshallow)',
  },
  bwrap: program('bwrap'),
  caddy: program('caddy'),
  'control groups': {
    isHere: () => findControlGroups() !== null,
    missing:
      'cgroup v2 is not writable (run as root on a cgroup v2 system, or under systemd-run --user --scope)',
  },
  controllers: {
    isHere: () => findControlGroups()?.controllers.size === 3,
    missing:
      'the cgroup v2 controllers cpu, memory and pids are not available (run as root on a cgroup v2 system)',
  },
  chromium: program('chromium-headless-shell'),
  curl: program('curl'),
  debootstrap: program('debootstrap'),
  'systemd-nspawn': program('systemd-nspawn'),
  etcd: program('etcd'),
  faketime: program('faketime'),
  git: program('git'),
  ip: program('ip'),
  nginx: program('nginx'),
  openssl: program('openssl'),
  pasta: program('pasta'),
  pebble: program('pebble'),
  pgbouncer: program('pgbouncer'),
  php: program('php'),
  postgres: {
    isHere: () => initdb !== undefined,
    missing: 'PostgreSQL is missing (apt-get install postgresql)',
  },
  protoc: program('protoc'),
  python3: program('python3'),
  prlimit: program('prlimit'),
  'a raisable limit': {
    isHere: canMark,
    missing: 'a resource limit cannot be raised (run as root)',
  },
  'redis-server': program('redis-server'),
  restic: program('restic'),
  runc: program('runc'),
  skopeo: program('skopeo'),
  umoci: program('umoci'),
  iptables: program('iptables'),
  'docker-registry': program('docker-registry'),
  script: program('script'),
  'ssh-keygen': program('ssh-keygen'),
  sshd: program('sshd'),
  setpriv: program('setpriv'),
  'systemd-analyze': program('systemd-analyze'),
  unzip: program('unzip'),
  vectors: {
    isHere: () => hasVectors,
    missing: 'public test vectors are missing (see specs/README.md)',
  },
  mount: { isHere: canMount, missing: 'this user may not mount file systems (run as root)' },
  root: { isHere: () => isRoot, missing: 'these specs need root (run them as root)' },
  'ordinary user': {
    isHere: () => !isRoot,
    missing: 'root ignores file permissions (run as an ordinary user)',
  },
  ipv6: { isHere: hasIpv6, missing: 'IPv6 is disabled (enable it on the loopback interface)' },
  'a pinned Node': {
    isHere: () => ['x64', 'arm64'].includes(process.arch),
    missing: `no Node is pinned for ${process.arch} (run on x64 or arm64)`,
  },
  x64: { isHere: () => process.arch === 'x64', missing: `this is ${process.arch} (run on x64)` },
} satisfies Readonly<Record<string, Need>>;

/** Options of a spec, or of a group of them: `it('…', needs('openssl'), () => …)`. */
export function needs(...names: readonly (keyof typeof NEEDS)[]): TestOptions {
  const missing = names.filter((name) => !NEEDS[name].isHere());
  return missing.length === 0
    ? {}
    : { skip: true, meta: { needs: missing.map((name) => NEEDS[name].missing).join(', ') } };
}
