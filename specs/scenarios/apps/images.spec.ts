/** Container images as apps, with the real runc, skopeo, umoci, pasta and a registry on loopback. */
import { execFileSync, spawnSync } from 'node:child_process';
import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import * as fs from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { IMAGE_LIMITS } from '../../../machines/workload/image-limits.ts';
import { applyProject } from '../../../runtime/deploy/apply.ts';
import { deployFolder } from '../../../runtime/deploy/deploy-folder.ts';
import type { ImageSettings } from '../../../runtime/deploy/image-source.ts';
import { connectControl } from '../../../runtime/mesh/control/client.ts';
import { homePaths } from '../../../runtime/system/home.ts';
import { createWorkerPool } from '../../../runtime/system/pool/worker-pool.piscina.ts';
import { imagesIn, unpackImage } from '../../../runtime/workload/image/rootfs.ts';
import { architectureOf, assertImageRuns } from '../../../runtime/workload/image/support.ts';
import { forwardsOf } from '../../../runtime/workload/process/own-network.ts';
import { listPids, parentOf, readStat } from '../../../runtime/workload/process/proc.ts';
import { readMark } from '../../../runtime/workload/process/process-mark.ts';
import { appWorld, type AppWorld } from '../../support/apps/app-world.ts';
import { keyValueImage } from '../../support/debian-images.ts';
import { LOGIN, NEEDS_IMAGES, buildImage, perl, startRegistry } from '../../support/images.ts';
import { MESH_MAIN, end, mesh as command, meshUp } from '../../support/mesh/command.ts';
import { openLab } from '../../support/mesh/lab.ts';
import { steadyLoad } from '../../support/mesh/steady-load.ts';
import { needs } from '../../support/needs.ts';
import { NIGHTLY } from '../../support/repetitions.ts';
import { put } from '../../support/scratch.ts';
import { needsSshd, startSshServer } from '../../support/ssh-server.ts';
import { until } from '../../support/until.ts';

const QUICK = { stableMs: 0, warmupMs: 0 };
const VOLUME = { Volumes: { '/data': {} } };

describe('an image', NEEDS_IMAGES, () => {
  const guardReport = join(tmpdir(), 'main-thread-guard');
  let world: AppWorld;
  let pool: ReturnType<typeof createWorkerPool>;
  beforeAll(async () => {
    const guard = import.meta.resolve('../../support/main-thread-guard.ts');
    vi.stubEnv('NODE_OPTIONS', `${process.env.NODE_OPTIONS ?? ''} --import=${guard}`);
    vi.stubEnv('MESH_SPEC_GUARD', guardReport);
    world = await appWorld().finally(() => vi.unstubAllEnvs());
    pool = createWorkerPool();
    fs.chmodSync(world.file(''), 0o711);
  });
  afterAll(async () => {
    await pool?.close();
    await world?.[Symbol.asyncDispose]();
  });

  let count = 0;
  const build = (options?: Parameters<typeof buildImage>[1]) =>
    buildImage(world.file(`image-${count++}`), options);
  const paths = () => homePaths(world.file('.mesh'));
  const target = () => ({ ...world.mesh().control, home: paths().home, pool });
  const deploy = (app: string, folder: string, image: ImageSettings = {}) =>
    deployFolder(target(), {
      app,
      folder,
      image: { ...image, manifest: { health: QUICK, ...image.manifest } },
    });
  const apply = (text: string, pull = false) =>
    applyProject(target(), { text, file: world.file('apps.toml'), pull });
  const inside = (app: string, code: string) => world.ask(app, perl(code));
  const ok = async (...args: string[]): Promise<string> => {
    const { exitCode, stdout, stderr } = await world.run(...args);
    expect(exitCode, stderr).toBe(0);
    return stdout;
  };
  /** The code of the error, or for a failed deployment the codes of its cause too. */
  const failure = (work: Promise<unknown>) =>
    work.then(
      () => 'no error',
      (error: unknown) => `${codeOf(error)} ${JSON.stringify(error)}`,
    );
  const unpacked = (app: string): string[] =>
    fs
      .readdirSync(imagesIn(paths().instances))
      .filter((name) => name.endsWith(`-${app}`) || name.startsWith('.'));
  const launchers = (): string[] =>
    spawnSync('pgrep', ['-af', paths().instances], { encoding: 'utf8' })
      .stdout.split('\n')
      .filter(Boolean);

  it('runs as its settings and the project specify, and reaches only linked apps', async () => {
    const edge = new URL(world.mesh().edgeUrl).port;
    const Env = ['A=image', 'B=image', `MESH_SERVICE_EDGE=127.0.0.1:${edge}`];
    const config = { User: 'app', WorkingDir: '/srv', Env, ...VOLUME };
    const seed = {
      data: { type: 'directory', uid: 1000 },
      'data/seed': 'sown',
      'srv/old': '',
    } as const;
    const web = await build({ config, layers: [seed, { 'srv/.wh.old': '' }] });
    put(world.file('conf'), { 'app.conf': 'configured' });
    await ok(
      'secret',
      'set',
      'web',
      'KEY',
      '--as-file',
      '--from-file',
      world.file('conf/app.conf'),
    );
    await apply(`
      [apps.web]
      source = "${web}"
      command = "'two words'"
      files = { "/etc/app.conf" = "conf/app.conf", "/etc/app" = "conf" }
      links = { "db:5432" = "db" }
      release = ["{secret:PROGRAM}", "-e", "open F, '>/data/released'; print F $>"]
      env = { B = "project" }
      secrets = ["db-key_FILE"]
      secretFiles = ["db-key_FILE"]
      initialSecrets = { db-key_FILE = "mounted", PROGRAM = "perl" }
      health = { stableMs = 0, command = ["perl", "-e", "exit(readlink('/proc/1/exe') !~ /perl/ || $$ == 1)"] }
      [apps.db]
      source = "${await build({ config: { Cmd: ['rows'], ExposedPorts: { '22/tcp': {}, '5432/tcp': {} } } })}"
      env = { WEB = "http://{address:web}/{address:nobody}" }
      health = { stableMs = 0 }`);
    expect(await world.ask('web')).toBe('two words');
    expect(
      await inside('web', '$>, $), $ENV{HOME}, $ENV{A}, $ENV{B}, readlink "/proc/1/cwd", -e "old"'),
    ).toBe('1000 1000 1500 /home/app image project /srv ');
    expect(
      await inside(
        'web',
        'map slurp($_), qw(/data/seed /data/released /etc/app/app.conf /run/secrets/db-key), $ENV{KEY}',
      ),
    ).toBe('sown 1000 configured mounted configured');
    expect(
      await inside(
        'web',
        'spit("/etc/app.conf", ""), slurp("/proc/1/status") =~ /Seccomp:\\s(\\d)/',
      ),
    ).toBe('Read-only file system 2');
    expect(await inside('web', `fetch("db", 5432), fetch("localhost", ${edge})`)).toBe(
      'rows Connection refused',
    );
    expect(await ok('exec', 'db', '--', 'perl', '-e', 'print $ENV{WEB}, " ", $$ > 1')).toMatch(
      /^http:\/\/127\.0\.0\.1:\d+\/\{address:nobody\} 1$/,
    );
  });

  it('keeps its link to an app that is removed and deployed again', async () => {
    await target().remove('db');
    await deploy(
      'db',
      await build({ config: { Cmd: ['rows'], ExposedPorts: { '5432/tcp': {} } } }),
    );
    expect(await inside('web', 'fetch("db", 5432)')).toBe('rows');
  });

  it('is replaced if the relay of its links exits, even after it was adopted', async () => {
    await world.restart('SIGKILL');
    const first = await world.pidOf('web');
    const mark = readMark(first)?.token;
    const relay = listPids().findLast(
      (pid) => readMark(pid)?.token === mark && forwardsOf(pid)?.length === 0,
    );
    expect(await inside('web', 'fetch("db", 5432)')).toBe('rows');

    process.kill(relay, 'SIGKILL');
    await until(
      async () => (await world.pidOf('web').catch(() => first)) !== first,
      'a new instance',
    );
    expect(await inside('web', 'fetch("db", 5432)')).toBe('rows');
  });

  it('reaches the address of another app, even after it was adopted', async () => {
    const code = `($port) = $ENV{MESH_SERVICE_WEB} =~ /:(.+)/; socket(S, 2, 1, 0);
      connect(S, pack('Sn C4 x8', 2, $port, 127, 0, 0, 1));
      syswrite(S, "GET / HTTP/1.1\\r\\nHost: x\\r\\nConnection: close\\r\\n\\r\\n"); print <S>`;
    expect(await ok('exec', 'db', '--', 'perl', '-e', code)).toContain('two words');
  });

  it('gives each linked name its own address and ports', needs('iptables'), async () => {
    // The second port does not speak HTTP.
    const smtp = `fork or do { socket(M, 2, 1, 0); bind(M, pack('Sn x12', 2, 25)); listen(M, 9);
      while (accept(C, M)) { sysread(C, $_, 999); syswrite(C, '220'); close C } }; do '/serve.pl'`;
    const image = await build();
    await deploy('mail', image, {
      entrypoint: ['perl', '-e', smtp, 'mail'],
      manifest: { ports: { smtp: 25 }, edge: { allowFrom: ['192.0.2.1'] } },
    });
    // Its gate covers both ports, and does not apply to the links below.
    await until(async () => (await world.ask('mail-smtp')) === '403');
    expect(await world.ask('mail')).toBe('403');
    const links = { 'mail:80': 'mail', 'mail:25': 'mail-smtp', 'db:80': 'db', 'self:80': 'site' };
    await deploy('site', image, { links });
    const code = `fetch("mail", 80), fetch("mail", 25), fetch("db", 80), fetch("db", 25),
      fetch("localhost", 25), unpack("C4", gethostbyname "self")`;
    expect(await inside('site', code)).toBe(
      'mail 220 rows Connection refused Connection refused 127 0 0 1',
    );
    for (const app of ['site', 'mail']) await target().remove(app);
  });

  it('gets secret arguments, dotted variables, its shared memory and a writable volume', async () => {
    await world.mesh().control.configure({
      app: 'search',
      env: { 'node.rack-id': '7' },
      secrets: { KEY: `$& "a` },
    });
    await deploy(
      'search',
      await build({ config: { User: 'app' }, layers: [{ empty: { type: 'directory' } }] }),
      {
        command: ['--key={secret:KEY}'],
        volumes: ['/empty', '/new'],
        manifest: { shmBytes: '256MB' },
      },
    );
    const code = `@ARGV, $ENV{"node.rack-id"}, slurp("/proc/mounts") =~ m{ /dev/shm .*size=(\\w+)},
      map spit("/$_/a", ""), qw(empty new)`;
    expect(await inside('search', code)).toBe('--key=$& "a 7 262144k written written');
    expect(await failure(deploy('search', await build(), { volumes: ['/empty', '/new'] }))).toMatch(
      /^MESH_ERR_DEPLOY_DATABASE/,
    );
    await target().remove('search', true);
  });

  it('sees its loopback address only on its own connections', async () => {
    expect(await inside('web', 'unpack "x4 C4", $peer')).toBe('172 16 255 1');
    const own = `socket(T, 2, 1, 0); connect(T, pack('Sn C4 x8', 2, 80, 127, 0, 0, 1));
      $own = getsockname T; close T; unpack 'x4 C4', $own`;
    expect(await inside('web', own)).toBe('127 0 0 1');
    const asRoot = `print do { ${own.replace('80', '5432')} }`;
    expect(await ok('exec', 'db', '--', 'perl', '-e', asRoot)).toBe('127001');
  });

  it.each([
    ['127.0.0.1', "2, 1, 0); bind(S, pack('Sn C4 x8', 2, 81, 127, 0, 0, 1)", 'x4 H8', 'ac10ff01'],
    ['::1', "10, 1, 0); bind(S, pack('Sn x19 C x4', 10, 81, 1)", 'x8 H8', 'fd00ac10'],
  ])(
    'is reachable from outside at another port of %s, and is replaced if that relay exits',
    needs('ipv6'),
    async (_, bind, peer, from) => {
      const script = `$SIG{TERM} = sub { exit }; socket(S, ${bind}); listen(S, 9);
      while (1) { $from = unpack '${peer}', accept(C, S); sysread(C, $_, 9999);
        syswrite(C, "HTTP/1.1 200 OK\\r\\nConnection: close\\r\\n\\r\\n$from"); close C }`;
      const layers = [{ 'serve.pl': `$SIG{PIPE} = 'IGNORE'; ${script}` }];
      const image = await build({ config: { ExposedPorts: {} }, layers });
      await deploy(from, image, { manifest: { type: 'web' } });
      expect(await world.ask(from)).toBe(from);

      const mark = readMark(await world.pidOf(from))?.token;
      const relay = listPids().find(
        (pid) => readMark(pid)?.token === mark && forwardsOf(pid)?.[0]?.to === 81,
      );
      process.kill(relay, 'SIGKILL');
      const lastEnd = async () => (await world.mesh().control.status(from)).lastEnd;
      await until(async () => (await lastEnd()) !== null, 'the instance to end');
      expect((await lastEnd()).reason.message).toContain('SIGKILL');
      await target().remove(from);
    },
  );

  it.each([
    ['udp4', '127.0.0.1', 2, "'Sn C4 x8', 2, PORT, 127, 0, 0, 1"],
    ['udp6', '::1', 10, "'Sn x19 C x4', 10, PORT, 1"],
  ] as const)(
    "sends no %s to the server's loopback",
    needs('ipv6'),
    async (type, host, family, to) => {
      await using server = createSocket(type).bind(0, host);
      await once(server, 'listening');
      const arrived: string[] = [];
      server.on('message', (message) => arrived.push(String(message)));
      const { port } = server.address();
      // Option 25 is SO_BINDTODEVICE.
      const code = `($device) = slurp('/proc/net/dev') =~ /(mesh\\w+):/; socket(U, ${family}, 2, 0);
      $isBound = setsockopt(U, 1, 25, $device); send(U, 'image', 0, pack(${to.replace('PORT', String(port))})); $isBound`;
      expect(await inside('web', code)).toBe('1');
      // A later request gives pasta the time to handle the datagram.
      await world.ask('web');
      server.send('last', port, host);
      await until(() => arrived.includes('last'));
      expect(arrived).toEqual(['last']);
    },
  );

  it('creates no user namespace', needs('x64'), async () => {
    // unshare and clone with CLONE_NEWUSER, clone3, and unshare with CLONE_FS.
    const calls = '[272, 0x10000000], [56, 0x10000011], [435, 0], [272, 0x200]';
    const code = `map { syscall($$_[0], $$_[1], 0, 0, 0, 0) < 0 ? $! + 0 : 'ok' } ${calls}`;
    expect(await inside('web', code)).toBe('1 1 38 ok');
  });

  it('has its forwarder in its cgroup', needs('control groups'), async () => {
    const { port } = (await world.mesh().control.ps()).find(({ app }) => app === 'web');
    const pasta = fs
      .readdirSync('/proc')
      .find((pid) => Number(pid) > 0 && forwardsOf(Number(pid))?.[0]?.port === port);
    const groupOf = (pid) => /^0::.*/m.exec(fs.readFileSync(`/proc/${pid}/cgroup`, 'utf8'))[0];
    expect(groupOf(pasta)).toContain('/mycelium-mesh/');
    expect(groupOf(pasta)).toBe(groupOf(await world.pidOf('web')));
  });

  it("keeps runc's settings among the secret files, and only until it has started", async () => {
    const runc = parentOf(await world.pidOf('web'));
    const settings = fs.readlinkSync(`/proc/${runc}/fd/3`);
    expect(settings).toMatch(new RegExp(`^${paths().secretFiles}/.* \\(deleted\\)$`));
  });

  it('keeps the owners in its volume through an export and an import', async () => {
    await deploy('notes', await build({ config: VOLUME }));
    await inside(
      'notes',
      'mkdir "/data/own", 0700; spit("/data/own/a", "kept"); chown 999, 998, qw(/data/own /data/own/a); chmod 03770, "/data/own"',
    );
    await ok('data', 'export', 'notes', '-o', 'notes.tar.gz');
    await inside('notes', 'spit("/data/own/a", "changed")');
    await ok('data', 'import', 'notes', 'notes.tar.gz');
    expect(
      await inside(
        'notes',
        'slurp("/data/own/a"), map { sprintf "%o %d:%d", (stat)[2, 4, 5] } "/data/own"',
      ),
    ).toBe('kept 43770 999:998');
    expect(await failure(deploy('notes', await build(), { volumes: ['/other'] }))).toMatch(
      /^MESH_ERR_DATA_MISSING/,
    );
  });

  // The spec above also imports a volume, and backup.spec.ts also uses a backup command.
  it(
    'imports a folder into one volume, and is backed up by its backup command',
    NIGHTLY,
    async () => {
      const save = `open F, ">$ENV{MESH_BACKUP_DIR}$_/dump" and print F $$ > 1 for '/data', grep -e '/data/both', '/up'`;
      await deploy('wiki', await build({ config: VOLUME }), {
        volumes: ['/up'],
        manifest: { backup: ['perl', '-e', save] },
      });
      await inside('wiki', 'spit("/data/both", "kept"), chown 70, 71, "/data/both"');
      put(world.file('docker/_data'), { 'a "ü"': 'moved' });
      execFileSync('chown', ['-R', '999:998', world.file('docker/_data')]);
      expect((await world.run('data', 'import', 'wiki', 'docker')).stderr).toContain('--volume');
      await ok('data', 'import', 'wiki', 'docker', '--volume', '/up');
      const list =
        'map { my $at = $_; opendir D, $at; $at, map "$at/$_", grep /\\w/, readdir D } qw(/data /up)';
      const owners = () =>
        inside('wiki', `map { join(":", (stat)[4, 5]), -f $_ ? slurp($_) : () } ${list}`);
      expect(await owners()).toBe('0:0 70:71 kept 999:998 999:998 moved');
      await ok('data', 'export', 'wiki', '-o', 'wiki.tar.gz');
      await inside('wiki', 'unlink "/data/both"');
      expect((await world.run('data', 'export', 'wiki')).stderr).toContain('for the volume /up');
      await ok('data', 'import', 'wiki', 'wiki.tar.gz');
      expect(await owners()).toBe('0:0 0:0 1 999:998 0:0 1');
      await ok('rm', 'wiki', '--data');
    },
  );

  it('keeps the settings of a database when it is updated', needs('redis-server'), async () => {
    const redis = await keyValueImage(world.file('redis'));
    await ok('db', 'add', 'redis', '--for', 'cart', '--image', redis);
    const first = await world.pidOf('cart-redis');
    await ok('run', 'cart-redis', redis, '--volume', '/more');
    expect(await world.pidOf('cart-redis')).not.toBe(first);
    const ask = 'redis-cli ping; REDISCLI_AUTH=$REDIS_PASSWORD redis-cli config get appendonly';
    expect(await ok('exec', 'cart-redis', '--', 'sh', '-c', ask)).toMatch(/^NOAUTH[^]*\nyes/);
    expect(await failure(apply(`[apps.cart-redis]\nsource = "${redis}"`))).toContain(
      'would have no password',
    );
    await target().remove('cart-redis', true);
  });

  it('is fetched with the login of the auth file, and keeps its digest until it is pulled', async () => {
    await using registry = await startRegistry(world.file('registry'), true);
    const source = registry.push(await build({ config: { Cmd: ['one'] } }), 'shop:1');
    const project = (more = '') =>
      `[apps.shop]\nsource = "${source}"\nhealth = { stableMs = 0 }\n${more}`;
    expect(await failure(apply(project()))).toMatch(/^MESH_ERR_IMAGE_LOGIN/);
    const withPassword = await failure(deploy('shop', source.replace('//', `//${LOGIN}@`)));
    expect(withPassword).toMatch(/^MESH_ERR_IMAGE_NOT_FOUND/);
    expect(withPassword).not.toContain(LOGIN);
    using _ = { [Symbol.dispose]: () => void vi.unstubAllEnvs() };
    vi.stubEnv('REGISTRY_AUTH_FILE', registry.authFile);
    expect(await failure(deploy('shop', `${source}0`))).toMatch(/^MESH_ERR_IMAGE_NOT_FOUND/);
    await apply(project());
    registry.push(await build({ config: { Cmd: ['two'] } }), 'shop:1');
    await apply(project('user = 1000'));
    expect(await inside('shop', '@ARGV, $>')).toBe('one 1000');
    await apply(project(), true);
    expect(await world.ask('shop')).toBe('two');
    await registry[Symbol.asyncDispose]();
    expect((await apply(project())).apps).toEqual([{ app: 'shop', changes: [] }]);
    expect(await failure(apply(project(), true))).toMatch(/^MESH_ERR_IMAGE_FETCH/);
    const grep = ['-rlF', '-e', btoa(LOGIN), '-e', LOGIN, paths().home];
    expect(spawnSync('grep', grep, { encoding: 'utf8' }).stdout).toBe('');
  });

  it.each<[string, string, Parameters<typeof buildImage>[1], ImageSettings?]>([
    ['another CPU architecture', 'MESH_ERR_IMAGE_PLATFORM', { architecture: 's390x' }],
    ['an unknown user', 'MESH_ERR_IMAGE_USER', { config: { User: 'nobody' } }],
    [
      'a program that only the server has',
      'MESH_ERR_IMAGE_PROGRAM',
      { layers: [{ sh: { type: 'symlink', linkname: '/bin/sh' } }] },
      { entrypoint: '/sh' },
    ],
    ['257 layers', 'MESH_ERR_IMAGE_TOO_LARGE', { layers: Array.from({ length: 256 }, () => ({})) }],
    ['no command', 'MESH_ERR_IMAGE_PROGRAM', {}, { entrypoint: [] }],
    [
      'a link that takes its port',
      'MESH_ERR_IMAGE_UNSUPPORTED',
      {},
      { links: { 'localhost:80': 'a' } },
    ],
    ['an automatic port', 'MESH_ERR_SPORE_MANIFEST', {}, { manifest: { ports: { a: 'auto' } } }],
    ['a secret that is not set', 'MESH_ERR_IMAGE_PROGRAM', {}, { command: '{secret:NONE}' }],
    [
      'a file owner above 65535',
      'MESH_ERR_IMAGE_USER',
      { layers: [{ large: { type: 'directory', uid: 65_536 } }] },
    ],
    ["a volume in Docker's form", 'mesh data import', {}, { volumes: ['/srv/notes:/data'] }],
    ['a relative volume', 'MESH_ERR_SPORE_MANIFEST', {}, { volumes: ['/a/../..'] }],
    [
      "another app's volume",
      'MESH_ERR_SPORE_MANIFEST',
      { config: VOLUME },
      { manifest: { dataName: 'notes' } },
    ],
  ])('is refused for %s', async (_, code, options, settings) => {
    expect(await failure(deploy(`bad-${count}`, await build(options), settings))).toContain(code);
  });

  /** Deploys a package that was put together by hand, as any deployer can. */
  async function craft(app: string, change: (blobs: string[]) => void, image = {}) {
    const folder = world.file(`crafted-${count++}`);
    const blobs = join(await buildImage(join(folder, 'oci')), 'blobs/sha256');
    change(
      fs
        .readdirSync(blobs)
        .map((name) => join(blobs, name))
        .toSorted((a, b) => fs.statSync(b).size - fs.statSync(a).size),
    );
    const fields = {
      architecture: architectureOf(),
      entrypoint: ['perl'],
      user: '',
      volumes: [],
      files: [],
      links: {},
      ...image,
    };
    put(folder, { 'mesh.json': JSON.stringify({ runtime: { command: 'runc' }, image: fields }) });
    return failure(deployFolder(target(), { app, folder }));
  }

  it('cannot claim the layers of an image that another app has unpacked', async () => {
    await deploy('owner', await build());
    expect(await craft('thief', ([layer]) => fs.writeFileSync(layer, 'not the layer'))).toContain(
      'MESH_ERR_IMAGE_INVALID',
    );
    expect(unpacked('thief')).toEqual([]);
    expect(await craft('thief', () => undefined, { files: ['/etc/shadow'] })).toContain(
      'MESH_ERR_IMAGE_INVALID',
    );
  });

  it('reaches no path or device of the server through its layers or its data', async () => {
    put(world.file('private'), { secret: 'of the server' });
    const link = { type: 'symlink', linkname: world.file('private') } as const;
    const zero = { type: 'character-device', devmajor: 1, devminor: 5, mode: 0o666 } as const;
    const layers = [{ data: link, conf: link, 'conf/planted': 'x', zero, 'more/zero': zero }];
    const files = { '/conf/file': join(await build(), 'oci-layout') };
    await deploy('sly', await build({ config: VOLUME, layers }), { volumes: ['/more'], files });
    expect(
      await inside(
        'sly',
        'map({ slurp("/$_/secret") } qw(data conf)), grep { -c } qw(/zero /more/zero)',
      ),
    ).toBe('No such file or directory No such file or directory');
    expect(fs.readdirSync(world.file('private'))).toEqual(['secret']);
    const volume = join(paths().data, 'sly/@%2Fmore');
    fs.rmSync(volume, { recursive: true });
    fs.symlinkSync(world.file('private'), volume);
    const { stderr } = await world.run('exec', 'sly', '--', 'perl', '-e', '1');
    expect(stderr).toContain('MESH_ERR_IMAGE_VOLUME');
  });

  it('runs no command in the sandbox of a version that is not an image', async () => {
    await world.deploy('mixed', {
      'mesh.json': JSON.stringify({ health: QUICK }),
      'server.js':
        "require('http').createServer((q, r) => r.end()).listen(process.env.PORT, '127.0.0.1');",
    });
    const { control } = world.mesh();
    const digestOf = async () =>
      (await control.apps()).find(({ app }) => app === 'mixed')?.plan.digest;
    const before = await digestOf();
    const neverReady = failure(deploy('mixed', await build(), { entrypoint: 'perl -e sleep' }));
    await until(async () => (await digestOf()) !== before, 'the new plan');
    const { stdout, stderr } = await world.run('exec', 'mixed', '--', 'perl', '-e', 'print $$');
    await target().stopApp('mixed');
    await neverReady;
    expect(stdout, stderr).toBe('1');
  });

  const unpack = async (to: string, limits = {}) => {
    await buildImage(world.file('large/oci'));
    const places = { app: 'large', files: world.file('large'), folder: join(to, 'large') };
    const { signal } = new AbortController();
    const output = await failure(unpackImage(pool, places, signal, { ...IMAGE_LIMITS, ...limits }));
    return [output.split(' ')[0], ...fs.readdirSync(to)];
  };

  it('is not unpacked onto a disk that it would fill', needs('mount'), async () => {
    const disk = world.file('disk');
    fs.mkdirSync(disk);
    for (const options of ['size=65m', 'nr_inodes=4000']) {
      execFileSync('mount', ['-t', 'tmpfs', '-o', options, 'none', disk]);
      using _ = { [Symbol.dispose]: () => void execFileSync('umount', [disk]) };
      expect(await unpack(disk)).toEqual(['MESH_ERR_SPORE_NO_SPACE']);
    }
  });

  it('is not unpacked beyond the limits, or without the tools', async () => {
    for (const limits of [{ bytes: 1e6 }, { files: 10 }])
      expect(await unpack(world.file('unpacked'), limits)).toEqual(['MESH_ERR_IMAGE_TOO_LARGE']);
    using _ = { [Symbol.dispose]: () => void vi.unstubAllEnvs() };
    vi.stubEnv('PATH', world.file('large'));
    expect(await failure(assertImageRuns(architectureOf(), '/'))).toMatch(
      /^MESH_ERR_IMAGE_UNSUPPORTED.*runc umoci passt/,
    );
    expect(await failure(deploy('bad', world.file('large/oci')))).toMatch(
      /^MESH_ERR_IMAGE_UNSUPPORTED/,
    );
  });

  it('is replaced and rolled back without a failed request, and keeps five packages', async () => {
    const image = await build();
    const archive = world.file('saved:1.tar');
    execFileSync('skopeo', [
      '--insecure-policy',
      'copy',
      '-q',
      `oci:${image}`,
      `docker-archive:${world.file('saved')}`,
    ]);
    fs.renameSync(world.file('saved'), archive);
    const digests = [(await deploy('blue', archive)).deployment.digest];
    const load = steadyLoad(`${world.mesh().edgeUrl}/blue/`, 50);
    for (const word of 'abcdef')
      digests.push((await deploy('blue', image, { command: word })).deployment.digest);
    await ok('rollback', 'blue');
    expect([await world.ask('blue'), (await load.stop()).failures]).toEqual(['e', []]);
    const isStored = (digest: string) => fs.existsSync(join(paths().repo, `${digest}.spore`));
    await until(() => !digests.slice(0, 2).some(isStored), 'the oldest packages to be removed');
    expect(digests.filter(isStored)).toEqual(digests.slice(2));
    await until(
      () => !unpacked('blue').includes(`${digests[0]}-blue`),
      'the first image to be removed',
    );
  });

  it('keeps serving with a volume until its next version has been unpacked', async () => {
    await deploy('single', await build({ config: VOLUME }));
    const first = await world.pidOf('single');
    const layers = [{ foreign: { type: 'directory', uid: 65_536 } as const }];
    expect(await failure(deploy('single', await build({ config: VOLUME, layers })))).toContain(
      'MESH_ERR_IMAGE_USER',
    );
    expect([await world.ask('single'), await world.pidOf('single')]).toEqual(['hello', first]);

    await deploy('single', await build({ config: VOLUME }), { command: 'next' });
    expect(await world.ask('single')).toBe('next');
    await target().remove('single', true);
  });

  it("is never read by the mesh's main thread, and neither is a folder", async () => {
    await world.deploy('plain', {
      'package.json': '{ "engines": { "node": ">=18" } }',
      Procfile: 'web: node server.js',
      'server.js': "require('http').createServer((q, r) => r.end()).listen(process.env.PORT);",
    });
    await ok('exec', 'plain', '--', 'true');
    await target().remove('plain');
    expect(fs.readFileSync(guardReport, 'utf8')).toBe('');
  });

  it('is adopted after kill -9, replaced if runc is killed, and leaves nothing', async () => {
    const onSignal = '$SIG{INT} = sub { print "last words\\n"; exit }; do "/serve.pl"';
    await deploy(
      'tough',
      await build({ config: { StopSignal: '2', Entrypoint: ['perl', '-e', onSignal] } }),
    );
    const first = await world.pidOf('tough');
    await world.restart('SIGKILL');
    expect([await world.ask('tough'), await world.pidOf('tough')]).toEqual(['hello', first]);
    await ok('restart', 'tough');
    await until(async () => (await ok('logs', 'tough')).includes('last words'), 'the stop signal');
    await until(() => world.pidOf('tough').then(Boolean, () => false), 'one instance');
    const second = await world.pidOf('tough');
    process.kill(parentOf(second), 'SIGKILL');
    await until(
      async () => (await world.pidOf('tough').catch(() => second)) !== second,
      'a new instance',
    );
    expect(await world.ask('tough')).toBe('hello');
    // Without runc, the killed process stays a zombie until init reaps it.
    expect(readStat(second)?.state).toBeOneOf([undefined, 'Z']);
    await ok('stop', 'tough');
    await until(() => !launchers().some((line) => line.includes('/tough-')), 'runc to exit');
    await ok('rm', 'tough');
    await until(() => unpacked('tough').length === 0, 'the image to be removed');
    expect(fs.readFileSync('/proc/self/mountinfo', 'utf8')).not.toContain(paths().instances);
  });

  it('has a terminal for exec, jobs and a memory limit', needs('script'), async () => {
    const image = await build({ config: { User: 'app' } });
    await deploy('tools', image, { manifest: { nutrients: { memory_mb: 48 } } });
    const code = 'print open(T, q(/dev/tty)) + (-t STDIN); exit 7';
    const line = `${process.execPath} ${MESH_MAIN} exec tools -- perl -e '${code}'`;
    const env = { ...process.env, MESH_HOME: paths().home, TERM: 'xterm' };
    const { stdout, status } = spawnSync('script', ['-qec', line, '/dev/null'], {
      env,
      encoding: 'utf8',
    });
    expect([stdout.at(-1), status]).toEqual(['2', 7]);
    await deploy('cron', image, {
      entrypoint: ['perl', '-e', 'print "ran as $$\\n"'],
      manifest: { schedule: '0 0 1 1 *' },
    });
    await ok('job', 'run', 'cron');
    await until(async () => (await ok('logs', 'cron')).includes('ran as 1'), 'the job');
    expect(await ok('exec', 'cron', '--', 'perl', '-e', 'print $$')).toBe('1');
    const pid = await world.pidOf('tools');
    await inside('tools', '$hog = "x" x $ENV{PORT} x 1e6; 1');
    await until(() => !fs.existsSync(`/proc/${pid}`), 'the memory limit');
  });

  it("can read its certificate as the image's user", async () => {
    const image = await build({ config: { User: 'app' } });
    const cwd = world.file('certified');
    put(cwd, { 'apps.toml': `[apps.tls]\nsource = "${image}"\nidentity = "required"` });
    const options = { cwd, env: { MESH_HOME: join(cwd, 'home') } };
    const { child } = await meshUp(options, '--port', '0', '--nodes', '1');
    await using _ = { [Symbol.asyncDispose]: async () => void (await end(child, 'SIGTERM')) };
    await command(['apply'], options);
    const code =
      'for (qw(MESH_KEY_FILE MESH_CERT_FILE)) { open F, $ENV{$_}; print <F> =~ /BEGIN ([A-Z ]+)/; close F }';
    const { stdout } = await command(['exec', 'tls', '--', 'perl', '-e', code], options);
    expect(stdout).toBe('PRIVATE KEYCERTIFICATE');
  });

  it('sees its trial start and end, and can refuse its release', async () => {
    const image = await build({ config: { User: 'app' } });
    await deploy('tried', image);
    const kind = () =>
      inside('tried', '-e $ENV{MESH_TRIAL_FILE} ? slurp($ENV{MESH_TRIAL_FILE}) : "over"');
    const refused = failure(
      deploy('tried', image, { manifest: { health: { stableMs: 600_000 } } }),
    );
    await until(async () => (await kind()) === 'standby', 'the trial');
    await inside(
      'tried',
      'spit("$ENV{MESH_TRIAL_FILE}.report", q({"state":"refused","message":"No."}))',
    );
    expect(await refused).toContain('MESH_ERR_CLUSTER_RELEASE_REFUSED');
    const first = await inside('tried', '$ENV{MESH_DIGEST}');
    await deploy('tried', image, { manifest: { health: { stableMs: 1 } } });
    expect(await inside('tried', '$ENV{MESH_DIGEST}')).not.toBe(first);
    await until(async () => (await kind()) === 'over', 'the end of the trial');
    await target().stopApp('tried');
  });

  it('finishes if it is allowed to exit and exits with 0, and is served otherwise', async () => {
    const image = await build();
    const table = (app: string, more = '') =>
      `[apps.${app}]\nsource = "${image}"\nmayExit = true\nhealth = { stableMs = 1 }\n${more}\n`;
    const task = (app: string, code: number) =>
      table(app, `entrypoint = ["perl", "-e", "print qq(ran\\n); exit ${code}"]`);
    const runs = async () => (await ok('logs', 'setup')).match(/ran$/gm)?.length;
    const project = task('setup', 0) + table('stays');
    await apply(project);
    expect(await world.ask('stays')).toBe('hello');
    expect((await world.mesh().control.status('setup')).plan.max).toBe(0);
    expect((await apply(project)).apps.flatMap(({ changes }) => changes)).toEqual([]);
    expect(await runs()).toBe(1);
    const failing = `${task('setup', 0)}env = { A = "1" }\n${task('fails', 3)}`;
    expect(await failure(apply(failing))).toMatch(/"left":\[\].*code 3|code 3.*"left":\[\]/);
    expect(await runs()).toBe(2);
    await target().stopApp('stays');
  });

  it('gets no hint about mesh.json if it drops an empty volume', async () => {
    const image = await build();
    await deploy('emptied', image, { volumes: ['/empty'] });
    const refused = await failure(deploy('emptied', image));
    expect(refused).toContain('--volume');
    expect(refused).not.toContain('mesh.json');
    const { stderr } = await world.run('data', 'import', 'typo', image, '--volume', '/empty');
    expect(stderr).toContain('typo is not a deployed image');
    await target().stopApp('emptied');
  });

  it('stops a first process that has no handler for the signal', async () => {
    const settings = {
      entrypoint: 'perl -e sleep',
      manifest: { type: 'worker', stopTimeoutMs: 3_600_000 },
    };
    await deploy('deaf', await build(), settings);
    const pid = await world.pidOf('deaf');
    await target().stopApp('deaf');
    await until(() => !fs.existsSync(`/proc/${pid}`), 'the process to be killed');
  });

  it('is restored from a backup on an empty server', needs('restic'), async () => {
    await using first = await appWorld();
    await using second = await appWorld();
    const run = async (one: AppWorld, ...args: string[]) => {
      const { exitCode, stderr } = await command(args, {
        cwd: one.file(''),
        input: 'a long passphrase\n',
      });
      expect(exitCode, stderr).toBe(0);
    };
    await run(first, 'run', 'db', await build(), '--volume', '/data', '--image-port', '8000');
    await first.ask(
      'db',
      perl('mkdir "/data/a", 0700; spit("/data/a/b", "row"); chown 70, 70, "/data/a"'),
    );
    await run(first, 'backup', world.file('backups'));
    await second.mesh().stop();
    await run(second, 'restore', world.file('backups'));
    await second.restart('SIGTERM');
    const state = perl('$ENV{PORT}, slurp("/data/a/b"), (stat "/data/a")[4]');
    await until(async () => (await second.ask('db', state)) === '8000 row 70', 'the restored app');
  });

  // servers.spec.ts also moves data, and an export and an import above keep the owners.
  it(
    'moves to another server with its owners',
    { ...needs('ip', 'etcd', 'curl'), ...NIGHTLY },
    async () => {
      await using lab = openLab(2);
      const [alpha, beta] = lab.machines;
      fs.chmodSync(lab.folder, 0o711);
      await alpha.up('up', '--address', alpha.address, '--name', 'alpha');
      const { invitation } = await connectControl(alpha.home).invite();
      await beta.up('up', '--join', invitation, '--name', 'beta');
      alpha.mesh('run', 'db', await build({ config: VOLUME }));
      const run = (code: string) => alpha.feed('', 'exec', 'db', '--', 'perl', '-e', code);
      await run('mkdir "/data/a", 0700; chown 70, 70, "/data/a"');
      alpha.mesh('data', 'move', 'db', 'beta');
      expect(await run('print $ENV{MESH_NODE}, " ", (stat "/data/a")[4]')).toBe('beta 70');
      await until(() => alpha.get('/db/').includes('hello'), 'the app on the other server');
      // The lab kills only the processes in its own network namespaces.
      alpha.mesh('stop', 'db');
      await until(
        () => spawnSync('pgrep', ['-f', `^runc --root ${lab.folder}/`]).status === 1,
        'runc to exit',
      );
    },
  );

  // Other specs also fetch an image, and remote-deploy.spec.ts also sends a package.
  it('is fetched on the laptop and sent with --host', { ...needsSshd, ...NIGHTLY }, async () => {
    await using server = await startSshServer();
    await using registry = await startRegistry(world.file('open-registry'));
    fs.chmodSync(join(server.laptop, '../server'), 0o711);
    const type = async (...args: string[]) => {
      const { exitCode, stderr } = await server.type('--host', 'server', ...args);
      expect(exitCode, stderr).toBe(0);
      return (await fetch(`${server.edgeUrl}/far/${perl('@ARGV, -d "/kept"').slice(1)}`)).text();
    };
    const source = registry.push(await build(), 'far');
    expect(await type('run', 'far', source, '--volume', '/kept')).toBe('hello 1');
    registry.push(await build({ config: { Cmd: ['newer'] } }), 'far');
    put(server.laptop, {
      'apps.toml': `[apps.far]\nsource = "${source}"\nvolumes = ["/kept"]\nuser = "app"`,
    });
    expect(await type('apply')).toBe('hello 1');
    expect(await type('apply', '--pull')).toBe('newer 1');
    put(server.laptop, {
      'apps.toml': `[apps.far]\nsource = "${source}"\nvolumes = ["/kept"]\ncommand = "{secret:MESH_APP}"`,
    });
    expect(await type('apply')).toBe('far 1');
    const { stderr } = await server.type(
      '--host',
      'server',
      'run',
      'far',
      source,
      '--volume',
      '/kept',
    );
    expect(stderr).toContain('MESH_ERR_DEPLOY_DATABASE');
  });
});
