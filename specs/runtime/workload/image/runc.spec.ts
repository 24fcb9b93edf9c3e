/** The configuration that runc gets. No container runs. */
import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { outwardOf } from '../../../../runtime/workload/image/links.ts';
import { imageSteps } from '../../../../runtime/workload/image/runc.ts';
import { needs } from '../../../support/needs.ts';
import { put, scratch } from '../../../support/scratch.ts';

async function configOf({ env = {}, ...fields } = {}) {
  using folder = scratch();
  put(folder.path, { 'rootfs/app': '', 'secrets/web-1/KEY': '', 'web-1/identity/key.pem': '' });
  const image = {
    rootfs: folder.file('rootfs'),
    secrets: folder.file('secrets/web-1'),
    user: { uid: 0, gid: 0 },
    cwd: '/',
    volumes: ['/data/conf/cache', '/data'].map((to, at) => ({ from: folder.file(`@${at}`), to })),
    files: [{ from: folder.file('conf'), to: '/data/conf' }],
    links: {},
    isReadOnly: false,
    ...fields,
  };
  const paths = Object.entries(env).map(([name, path]) => [name, folder.file(path)]);
  const spec = { command: '/app', args: [], cwd: folder.file('web-1'), token: 't' };
  await imageSteps({ ...spec, env: Object.fromEntries(paths) }, image);
  const text = readFileSync(folder.file('secrets/web-1/.runc'), 'utf8');
  return JSON.parse(text.replaceAll(folder.path, ''));
}

// The seccomp profile is installed with skopeo.
describe('imageSteps', needs('skopeo'), () => {
  it('mounts only volumes as writable, and each parent before the paths inside it', async () => {
    const binds = (await configOf()).mounts.filter(({ type }) => type === 'bind');
    const modes = binds.map(({ destination, options }) => [destination, options.join(' ')]);
    const [rw, ro, noexec] = ['rw', 'ro', 'ro noexec'].map((mode) => `rbind nosuid nodev ${mode}`);
    expect(Object.fromEntries(modes)).toEqual({
      '/sys': noexec,
      '/etc/hosts': ro,
      '/etc/resolv.conf': ro,
      '/data': rw,
      '/data/conf': ro,
      '/data/conf/cache': rw,
      '/secrets/web-1/KEY': noexec,
      '/web-1/identity': noexec,
    });
    expect(modes.map(([path]) => path).filter((path) => path.startsWith('/data'))).toEqual([
      '/data',
      '/data/conf',
      '/data/conf/cache',
    ]);
  });

  it.each([true, false])('applies the read-only setting %s', async (isReadOnly) => {
    const { root, mounts } = await configOf({ isReadOnly });
    const hasOwnTmp = mounts.some(({ destination }) => destination === '/tmp');
    expect([root.readonly, hasOwnTmp]).toEqual([isReadOnly, isReadOnly]);
  });

  it.each([0, 999])('gives capabilities only to user 0 (user %i)', async (uid) => {
    const { bounding, effective, permitted } = (await configOf({ user: { uid, gid: 0 } })).process
      .capabilities;
    expect(bounding).toContain('CAP_CHOWN');
    expect([effective, permitted]).toEqual(uid === 0 ? [bounding, bounding] : [[], []]);
  });

  it('allows no system call that needs a capability which the instance lacks', async () => {
    const { syscalls, architectures } = (await configOf()).linux.seccomp;
    const allowed = syscalls.filter(({ action }) => action === 'SCMP_ACT_ALLOW');
    const actionsOf = (name) =>
      syscalls.filter(({ names }) => names.includes(name)).map(({ action }) => action);
    expect(actionsOf('chroot')).toEqual(['SCMP_ACT_ALLOW']);
    expect(allowed.flatMap(({ names }) => names)).not.toContain('init_module');
    expect(allowed.flatMap(({ names }) => names)).not.toContain('s390_runtime_instr');
    expect(architectures.length).toBeGreaterThan(1);
  });
});

it("a command that joins an instance uses that instance's credential paths, and no other path changes", async () => {
  const env = { KEY: 'secrets/web-1/KEY', CERT: 'web-1/identity', OTHER: 'web-10/identity' };
  expect((await configOf({ env, joins: { instance: 'web-0', pid: process.pid } })).env).toEqual([
    'KEY=/secrets/web-0/KEY',
    'CERT=/web-0/identity',
    'OTHER=/web-10/identity',
    'MESH_TOKEN=t',
  ]);
});

it("outwardOf forwards links and service addresses, except for the instance's own ports", () => {
  const env = { MESH_SERVICE_A: '127.0.0.1:7001', MESH_SERVICES: '127.0.0.1:7002' };
  const links = { 'db:5432': 7003, 'web:80': 7004 };
  expect(outwardOf({ env, network: { inward: [[7005, 80]] } }, { links }).outward).toEqual([
    '7001:7001',
    '5432:7003',
  ]);
});
