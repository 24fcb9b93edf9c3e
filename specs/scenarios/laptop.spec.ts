/**
 * From a fresh laptop to a fresh server in four commands: install, set up, deploy, look.
 * @module-tag slow
 * @module-tag nightly
 */
import { copyFileSync, cpSync, mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Readable } from 'node:stream';
import { text } from 'node:stream/consumers';
import { execa } from 'execa';
import { beforeAll, describe, expect, it } from 'vitest';
import { builtPackage } from '../support/built-package.ts';
import { RELEASE } from '../support/bundled.ts';
import { startAcme } from '../support/laptop/acme.ts';
import { SERVER, addUser, openWorld, type System } from '../support/laptop/laptop.ts';
import { needs } from '../support/needs.ts';
import { repetitions } from '../support/repetitions.ts';
import { scratch } from '../support/scratch.ts';
import { eventually, until } from '../support/until.ts';

const HOST = 'shop.example.com';
const folder = scratch();
const here = needs('root', 'ip', 'curl', 'openssl', 'pebble', 'debootstrap', 'systemd-nspawn');
/** What `npm install -g` puts below /usr/local, from the package that is published. */
const installed = folder.file('local');

async function install(): Promise<void> {
  if (RELEASE !== undefined) return cpSync(RELEASE, installed, { recursive: true });
  // The laptop has no way to the registry.
  const args = ['install', '--global', '--prefix', installed, '--prefer-offline'];
  await execa('npm', [...args, (await builtPackage()).tarball]);
  copyFileSync(process.execPath, join(installed, 'bin/node'));
}

function writeShop({ root }: System): void {
  mkdirSync(join(root, 'root/shop'));
  const code = `require('node:http')
  .createServer((request, response) => response.end('hello ' + request.headers.host))
  .listen(process.env.PORT, '127.0.0.1');\n`;
  writeFileSync(join(root, 'root/shop/server.js'), code);
}

/** What a program of the laptop gets from there. */
async function curl({ spawn }: System, ...args: string[]): Promise<string> {
  const child = spawn('curl', '--silent', '--show-error', '--fail', ...args);
  const textOf = async (stream: Readable | null): Promise<string> => (stream ? text(stream) : '');
  const [output, why] = await Promise.all([textOf(child.stdout), textOf(child.stderr)]);
  if (why !== '') throw new Error(`curl ${args.join(' ')}: ${why}`);
  return output;
}

describe('a laptop and a server', here, () => {
  beforeAll(async () => {
    if (here.skip !== true) await install();
    return () => folder[Symbol.dispose]();
  });

  // The other specs log in as root.
  it.each(['ada', 'root'].slice(0, repetitions(1, 2)))(
    'installs, sets up, deploys over HTTPS and inspects, logged in as %s',
    async (user) => {
      await using world = await openWorld({ hosts: [HOST] });
      const { laptop, server } = world;
      await execa('cp', ['-a', `${installed}/.`, join(laptop.root, 'usr/local')]);
      writeShop(laptop);
      await using acme = await startAcme(world);
      if (user !== 'root') {
        await addUser(world, user, 'without password');
        await server.ok('rm .ssh/authorized_keys');
      }
      const mesh = `mesh --host ${user}@${SERVER}`;
      // The server cannot reach its package sources.
      const setup = `${mesh} setup --install none --email me@example.com --acme-directory ${acme.directoryUrl}`;

      expect(await laptop.ok(setup)).toContain('has mesh');
      await laptop.ok(`${mesh} run shop ./shop --host ${HOST}`);
      const root = join(laptop.root, acme.root);
      // `mesh run` does not wait for the certificate.
      await eventually(async () =>
        expect(
          await curl(
            laptop,
            '--cacert',
            root,
            '--resolve',
            `${HOST}:443:${SERVER}`,
            `https://${HOST}/`,
          ),
        ).toBe(`hello ${HOST}`),
      );
      const link = await laptop.firstLine(`${mesh} inspect`);
      const cookies = folder.file(`cookies-${user}`);
      expect(
        await curl(laptop, '--location', '--cookie-jar', cookies, '--cookie', cookies, link),
      ).toContain('<title>mesh inspect</title>');

      const pid = 'systemctl show -p MainPID mesh';
      const before = await server.ok(pid);
      expect(JSON.parse(await laptop.ok(`${setup} --json`))).toMatchObject({ changes: [] });
      expect(await server.ok(pid)).toBe(before);
    },
  );

  it("leaves nginx's ports alone, and resumes an interrupted setup", async () => {
    await using world = await openWorld({ hosts: [HOST], laptop: { hasMesh: true } });
    const { laptop, server } = world;
    writeShop(laptop);
    await server.ok('systemctl start nginx');
    const mesh = `mesh --host root@${SERVER}`;

    expect((await laptop.sh(`${mesh} setup`)).stderr).toMatch(
      /nginx is using port 80 on .*add --behind-proxy/s,
    );
    expect(await server.ok('ls -A /opt')).toBe('');

    const interrupted = laptop.sh(`${mesh} setup --behind-proxy --install none`);
    // Some of the release has arrived.
    await until(async () => (await server.sh('ls .cache/mycelium-mesh/*.gz')).exitCode === 0);
    await laptop.sh('pkill -KILL MainThread');
    expect((await interrupted).exitCode).not.toBe(0);
    const { stderr } = await laptop.sh(`${mesh} setup --behind-proxy --install none`);
    const [, nginx = ''] = /^For nginx, .*?:\n(.*?\n {2}\}\n)/ms.exec(stderr) ?? [];
    await server.ok('cat > /etc/nginx/conf.d/shop.conf; systemctl restart nginx', { input: nginx });
    await laptop.ok(`${mesh} run shop ./shop --host ${HOST}`);
    expect(await curl(laptop, '--resolve', `${HOST}:80:${SERVER}`, `http://${HOST}/`)).toBe(
      `hello ${HOST}`,
    );
  });

  it('refuses a server without enough disk space, and changes nothing on it', async () => {
    await using world = await openWorld({ laptop: { hasMesh: true }, server: { disk: '200m' } });
    const { exitCode, stderr } = await world.laptop.sh(`mesh --host root@${SERVER} setup`);
    expect([exitCode, stderr]).toEqual([
      1,
      expect.stringMatching(/free for \/opt\/mycelium-mesh, but setup needs .*apt-get clean/s),
    ]);
    expect(await world.server.ok('ls -A /opt')).toBe('');
  });
});
