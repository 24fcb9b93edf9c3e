/** The steps of the VM test, in order. Each step builds on the server that `setup` and `deploy` leave. */
import assert from 'node:assert/strict';
import { hash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { execa } from 'execa';
import { largeText } from './apps.ts';
import type { Guest } from './guest.ts';
import { soon } from './soon.ts';

const MIB = 1024 ** 2;
const PROXY_ADDRESS = /\b172\.16\.255\.1\b/;
const API_ADDRESS = /192\.0\.2\.7/;

const hello = async (guest: Guest, path = '/') => JSON.parse(await guest.get('hello', path));

/** `mesh doctor` prints `ok`, `note` or `FAIL` at the start of each finding. */
function assertHealthy(findings: string): void {
  assert.doesNotMatch(findings, /^(note|FAIL)/m);
  assert.match(findings, /^ok +isolation: .* in a sandbox$/m);
  assert.match(findings, /^ok +images:/m);
  assert.match(findings, /^ok +ports: .* 20 MB arrived whole each way$/m);
  assert.match(findings, /^ok +dns: apps and images resolve/m);
}

async function assertLimits(guest: Guest): Promise<void> {
  const limits = await guest.sh('cat /sys/fs/cgroup/mycelium-mesh/*/memory.max');
  for (const bytes of [64 * MIB, 128 * MIB]) assert.ok(limits.includes(String(bytes)), limits);
}

async function assertIsolated(guest: Guest) {
  const app = await hello(guest);
  assert.ok(app.uid >= 0x7000_0000, `The app runs as user ${app.uid}.`);
  assert.equal(app.init, 'bwrap');
  assert.equal(app.secret, 'opensesame');
  assert.equal(await guest.get('hello', '/read?path=/var/lib/mesh/home.json'), 'ENOENT');
  return app;
}

/** Restarts the server, and checks that the apps are back with their volumes, secrets and limits. */
async function assertSurvives(guest: Guest, restart: () => Promise<void>): Promise<void> {
  const starts = Number(await guest.get('tiny', '/cgi-bin/starts'));
  const { visits } = await hello(guest, '/visit');
  await restart();
  await soon(() => hello(guest));
  assert.equal((await assertIsolated(guest)).visits, visits);
  await soon(() => guest.get('tiny'));
  assert.ok(Number(await guest.get('tiny', '/cgi-bin/starts')) > starts);
  assert.match(await guest.get('tiny', '/cgi-bin/lookup'), API_ADDRESS);
  await assertLimits(guest);
}

/** The profile is written for AppArmor 4. Debian 12 has version 3, which lacks three kinds of rule. */
function ubuntuProfile(guest: Guest): string {
  const profile = readFileSync(guest.file('../trixie/bwrap-userns-restrict'), 'utf8');
  return guest.release === 'bookworm'
    ? profile.replace('abi/4.0', 'abi/3.0').replaceAll(/^ *allow (mqueue|io_uring|userns),$/gm, '')
    : profile;
}

export const STEPS: Readonly<Record<string, (guest: Guest) => Promise<void>>> = {
  async setup(guest) {
    const setup = `setup --listen :${guest.ports.http} --replace --install git`;
    const said = await guest.mesh(setup);
    assert.match(said, /has no package git/);
    assert.doesNotMatch(said, /cannot be reached/);
    assertHealthy(await guest.mesh('doctor'));
  },

  async deploy(guest) {
    await guest.mesh('secret set hello KEY --as-file', 'opensesame');
    await guest.mesh('secret set tiny PASSWORD', 'canary-in-memory');
    await guest.mesh('apply');
    await assertIsolated(guest);
    assert.equal(await guest.get('tiny'), 'tiny');
  },

  async images(guest) {
    assert.match(await guest.get('tiny', '/cgi-bin/peer'), PROXY_ADDRESS);
    assert.match(await guest.get('tiny', '/cgi-bin/unshare'), /^unshare: /);
    assert.equal(Number(await guest.get('tiny', '/cgi-bin/memory')), 64 * MIB);
    const groups = await guest.sh(
      'for pid in $(pgrep -f no-netns-qui[t]); do cat /proc/$pid/cgroup; done',
    );
    for (const group of groups.split('\n')) assert.match(group, /^0::\/mycelium-mesh\/./);
    // Deleted files stay on the disk, so the whole disk is searched.
    await guest.sh('sync');
    const search = ['-c', '-F', 'canary-in-memory', guest.file('run.img')];
    const found = await execa('grep', ['-a', '-z', ...search], { reject: false });
    assert.equal(found.stdout, '0', "The image's secret is on the disk.");
  },

  async dns(guest) {
    assert.match(await guest.sh('cat /etc/resolv.conf'), /^nameserver 127\.0\.0\.53$/m);
    assert.match(await guest.get('tiny', '/cgi-bin/lookup'), API_ADDRESS);
  },

  async 'fixed-port'(guest) {
    for (const app of ['one', 'two']) await guest.mesh(`run ${app} ./${app} --host ${app}.test`);
    assert.deepEqual([await guest.get('one'), await guest.get('two')], ['one', 'two']);
    assert.match(await guest.get('two', '/cgi-bin/lookup'), API_ADDRESS);
  },

  async transfers(guest) {
    const input = largeText();
    const digest = hash('sha256', input);
    const curl = async (app: string, script: string, flags: string[], options = {}) => {
      const url = `http://127.0.0.1:${guest.ports.http}/cgi-bin/${script}`;
      const line = ['-sS', '-m', '300', '--noproxy', '*', '-H', `Host: ${app}.test`, ...flags, url];
      return (await execa('curl', line, { stripFinalNewline: false, ...options })).stdout;
    };

    for (const app of ['tiny', 'two']) {
      assert.equal(await curl(app, 'upload', ['--data-binary', '@-'], { input }), `${digest}  -\n`);
      assert.equal(hash('sha256', await curl(app, 'large', ['--limit-rate', '2M'])), digest);
    }

    await guest.mesh('apply linked.toml');
    const overLink = await curl('linked', 'download?http://127.0.0.1:81/cgi-bin/large', []);
    assert.equal(overLink, `${digest}  -\n`);
    await guest.mesh('stop linked');
  },

  async limits(guest) {
    await guest.sh('systemctl daemon-reload');
    await assertLimits(guest);
    const before = await hello(guest, '/');
    await guest.get('hello', '/eat');
    await soon(async () => (await hello(guest)).run !== before.run);
    assert.match(await guest.sh('dmesg'), /Memory cgroup out of memory/);
    const { run } = await hello(guest);
    await guest.sh('systemctl restart mesh');
    assert.equal((await hello(guest)).run, run, 'The new runtime did not adopt the app.');
    assert.match(await guest.get('tiny', '/cgi-bin/peer'), PROXY_ADDRESS);
  },

  reboot: (guest) => assertSurvives(guest, () => guest.reboot()),

  async 'ubuntu-profile'(guest) {
    const file = '/etc/apparmor.d/bwrap-userns-restrict';
    await guest.sh(`cat > ${file}; apparmor_parser -r ${file}; sync`, {
      input: ubuntuProfile(guest),
    });
    await guest.mesh('restart hello');
    assert.match((await assertIsolated(guest)).profile, /unpriv_bwrap \(enforce\)/);
    const { visits } = await hello(guest, '/visit');
    assert.equal(await guest.mesh('exec hello -- cat /mesh-data/visits'), visits);
    const exported = 'mesh data export hello -o hello.tar.gz; tar -tzf hello.tar.gz';
    assert.match(await guest.sh(`rm -f hello.tar.gz; ${exported}`), /visits/);
    assertHealthy(await guest.mesh('doctor'));
  },

  async 'power-cut'(guest) {
    const value = String(Date.now());
    await assertSurvives(guest, async () => {
      await guest.mesh(`env set later LAST=${value}`);
      await guest.cutPower();
      await guest.start();
    });
    assert.ok((await guest.mesh('env ls later')).includes(value));
  },

  /** Replaces root's mesh with one that runs as the user `deploy`. */
  async 'run-as'(guest) {
    const { stdout: input } = await execa('tar', ['-c', '.'], {
      cwd: guest.file('apps'),
      encoding: 'buffer',
      stripFinalNewline: false,
    });
    // Each call logs in and out.
    const asUser = (script: string, input: string | Uint8Array = '') =>
      guest.sh(`export MESH_HOME=$HOME/.mesh; ${script}`, { user: 'deploy', input });
    await asUser('tar -x', input);
    await guest.sh(`mesh service uninstall; rm -rf /etc/mycelium-mesh
      for group in /sys/fs/cgroup/mycelium-mesh/*/; do echo 1 > $group/cgroup.kill || true; done
      cd ~deploy
      mesh service install --run-as deploy --home $PWD/.mesh --listen :${guest.ports.http}`);
    await asUser(`printf opensesame | mesh secret set hello KEY --as-file
      printf abracadabra | mesh secret set tiny KEY --as-file
      mesh apply; touch /dev/shm/of-deploy`);
    // logind removes the user's files in /dev/shm ten seconds after the last logout.
    await soon(() => guest.sh('test ! -e /dev/shm/of-deploy'));
    const { secret, secretFile, init } = await hello(guest);
    assert.deepEqual([secret, init], ['opensesame', 'bwrap']);
    assert.equal(await guest.get('tiny', '/cgi-bin/secret'), 'abracadabra');
    assert.match(await guest.get('tiny', '/cgi-bin/peer'), PROXY_ADDRESS);
    assert.equal(await guest.sh(`stat -f -c %T ${secretFile}`), 'tmpfs');
    const other = await guest.sh(`ls ${secretFile.replace(/[^/]+\/KEY$/, 'tiny-*/KEY')}`);
    assert.equal(await guest.get('hello', `/read?path=${other}`), 'ENOENT');
    assert.match(await guest.get('tiny', '/cgi-bin/lookup'), API_ADDRESS);
    assert.equal(Number(await guest.get('tiny', '/cgi-bin/memory')), 64 * MIB);
    assertHealthy(await asUser('mesh doctor'));
  },
};
