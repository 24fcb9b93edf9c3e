/** The ticket shop, unchanged, as an app of three machines. A fourth has PostgreSQL. */
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { execa } from 'execa';
import { expect, it, onTestFinished } from 'vitest';
import { SEAT_CENTS, SEATS } from '../examples/ticket-shop/machines.ts';
import { builtPackage, ROOT } from '../support/built-package.ts';
import { copyTicketShop } from '../support/keyed/shop-folder.ts';
import { joinServers, openLab } from '../support/mesh/lab.ts';
import { needs } from '../support/needs.ts';
import { startPostgres } from '../support/postgres.ts';
import { eventually, until } from '../support/until.ts';

it(
  'keyed actors lose no order and leave none stuck through a new version and a server failure',
  // For each commit, the month loses a server of this shop, and `live-actors` has the releases.
  { ...needs('root', 'ip', 'etcd', 'curl', 'postgres'), tags: ['nightly'] },
  async () => {
    const { actors } = await builtPackage();
    await using lab = openLab(4);
    const [alpha, beta, gamma, outside] = lab.machines;
    await using server = await startPostgres({ host: outside.address, inside: outside.inside });
    const servers = [alpha, beta, gamma];
    await joinServers({ ...lab, machines: servers }, ['alpha', 'beta', 'gamma']);

    const folder = join(lab.folder, 'shop');
    copyTicketShop(folder, actors);
    async function deploy(version) {
      const manifest = {
        version,
        type: 'module',
        engines: { node: '>=24' },
        scripts: { start: 'node shop.ts' },
      };
      writeFileSync(join(folder, 'package.json'), JSON.stringify(manifest));
      await alpha.start('run', 'shop', folder, '--min', '3');
    }
    /** Resolves when processes of these names are all that there are, and share all slots. */
    const sharedBy = (...names) =>
      eventually(async () => {
        const output = await beta.start('cluster', 'ls', '--app', 'shop', '--json');
        const { processes, supervisors } = JSON.parse(output);
        expect(processes.map(({ name }) => name).toSorted()).toEqual(names);
        expect(processes.filter(({ slots }) => slots === 0)).toEqual([]);
        expect(supervisors).toMatchObject([{ unowned: 0 }, { unowned: 0 }]);
      });
    await alpha.start('env', 'set', 'shop', `DATABASE_URL=${server.url}`);
    await deploy('1.0.0');
    await sharedBy('shop/alpha/0', 'shop/beta/0', 'shop/gamma/0');

    const url = 'http://127.0.0.1:8080/shop';
    /** Deploys the shop with these replacements in its files, and returns what `mesh run` says. */
    async function tryEdited(...edits) {
      const before = edits.map(([name]) => readFileSync(join(folder, name), 'utf8'));
      for (const [at, [name, from, to]] of edits.entries())
        writeFileSync(join(folder, name), before[at].replaceAll(from, to));
      const output = await beta.said('run', 'shop', folder);
      for (const [at, [name]] of edits.entries()) writeFileSync(join(folder, name), before[at]);
      return output;
    }
    const order = `${url}/orders/huge?show=tosca&seats=${SEATS + 1}&email=a@example.com`;
    await eventually(() => expect(alpha.run('curl', '-sSX', 'PUT', order)).toContain('soldOut'));
    expect(await tryEdited(['machines.ts', 'soldOut', 'full'])).toMatch(
      /was reverted: .*soldOut.*shop\/order\/huge/,
    );
    // If this release wrote its version, the next one would be refused.
    const crash = `await tree.ask('shop/stock/tosca', { type: 'get' }); process.exit(7);`;
    expect(
      await tryEdited(
        ['machines.ts', "id: 'stock',", "id: 'stock', version: '2',"],
        ['shop.ts', 'server.listen(', `${crash} server.listen(`],
      ),
    ).toMatch(/was reverted: .*exited with code/);

    const program = [process.execPath, join(ROOT, 'specs/support/keyed/customers.ts'), url];
    const [ip, ...args] = [...alpha.inside, ...program];
    const customers = execa(ip, args, { ipc: true, stderr: 'inherit', reject: false });
    onTestFinished(() => void customers.kill());
    const ask = async (message) =>
      (await Promise.all([customers.getOneMessage(), customers.sendMessage(message)]))[0];
    async function moreOrders() {
      const { placed } = await ask('count');
      await until(async () => (await ask('count')).placed > placed + 20, '20 more orders');
    }

    await moreOrders();
    await deploy('1.0.1');
    await sharedBy('shop/alpha/0', 'shop/beta/0', 'shop/gamma/0');
    await moreOrders();
    // On a busy machine an answer can take longer than the shop waits for it.
    const { failures } = await ask('count');
    expect(
      failures.filter((one) => !/no reply within|not stored in time|timeout/.test(one)),
    ).toEqual([]);

    gamma.plug(false);
    await moreOrders();
    const { placed, confirmed, cancelled } = await ask('end');
    expect(confirmed + cancelled).toBe(placed);
    await eventually(() =>
      expect(JSON.parse(alpha.get('/shop/shows/hamlet'))).toEqual({
        type: 'stock',
        free: SEATS - confirmed,
        sold: confirmed,
        cents: confirmed * SEAT_CENTS,
      }),
    );
  },
);
