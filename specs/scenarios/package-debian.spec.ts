/** The Debian package on a Debian without Node: installed, upgraded, removed, installed again, purged. */
import { copyFileSync, existsSync, readFileSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { execa } from 'execa';
import { describe, expect, it } from 'vitest';
import { builtReleases } from '../support/built-package.ts';
import { openWorld } from '../support/laptop/laptop.ts';
import { needs } from '../support/needs.ts';
import { until } from '../support/until.ts';

const SERVER =
  "require('node:http').createServer((_, response) => response.end('hello')).listen(process.env.PORT, '127.0.0.1')";
const ASK = `/usr/lib/mycelium-mesh/bin/node -e "fetch('http://127.0.0.1:8080/shop/').then((r) => r.text()).then(console.log)"`;
const INSTALL = 'apt-get install -y --no-install-recommends --reinstall ./mesh.deb 2>&1';
const START = 'systemctl enable --quiet --now mesh.socket mesh.service';

describe('the Debian package', needs('debootstrap', 'systemd-nspawn', 'ip'), () => {
  it('installs the command and the service, and keeps the data when removed', async () => {
    const { folder, debian } = await builtReleases();
    const checked = await execa({ cwd: folder })`sha256sum -c SHA256SUMS`;
    // For npm, the archive and the Debian package, each with its contents.
    expect(checked.stdout.split('\n')).toHaveLength(6);
    const contents = readFileSync(join(folder, `${debian}.contents`), 'utf8');
    expect(contents).toMatch(/^# xstate 5\.\S+ MIT$/m);

    await using world = await openWorld();
    const { server } = world;
    const at = (path: string) => join(server.root, path);
    copyFileSync(join(folder, debian), at('root/mesh.deb'));
    expect(await server.ok(INSTALL)).toContain('systemctl enable --now mesh.socket mesh.service');
    expect(await server.ok('cd /; sha256sum -c', { input: contents })).toContain('bin/mesh: OK');
    expect(await server.ok('mesh --version')).toMatch(/^\d+\.\d+\.\d+/);
    await server.ok(START);
    await server.ok('cat > shop.cjs', { input: SERVER });
    await server.ok('mesh run shop shop.cjs');
    expect(await server.ok(ASK)).toBe('hello');

    const main = 'systemctl show --property MainPID --value mesh.service';
    const before = await server.ok(main);
    await server.ok(INSTALL);
    expect(await server.ok(main)).not.toBe(before);
    expect(await server.ok(ASK)).toBe('hello');

    const upgradeFrom = async (version: string) =>
      (await server.sh(`/var/lib/dpkg/info/mycelium-mesh.preinst upgrade ${version}`)).exitCode;
    expect([await upgradeFrom('0.5.0'), await upgradeFrom('0.6.0')]).toEqual([1, 0]);
    await server.ok('systemctl stop mesh.socket mesh.service');
    expect(await upgradeFrom('0.5.0')).toBe(0);
    await server.ok(START);

    expect(await server.ok('apt-get remove -y mycelium-mesh 2>&1')).toContain('/var/lib/mesh');
    expect((await server.sh('pgrep -f [s]hop.cjs')).stdout).toBe('');
    expect(existsSync(at('usr/bin/mesh'))).toBe(false);

    await server.ok(`${INSTALL}; ${START}`);
    await until(
      async () => (await server.ok('mesh status shop')).includes('running'),
      'the app is back',
    );

    await server.ok('apt-get purge -y mycelium-mesh 2>&1');
    expect(existsSync(at('etc/mycelium-mesh'))).toBe(false);
    expect(existsSync(at('var/lib/mesh/fabric.sqlite'))).toBe(true);
    rmSync(at('root/mesh.deb'));
  });
});
