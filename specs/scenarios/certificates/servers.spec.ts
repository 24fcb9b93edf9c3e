/** The built-in Coordinators of two machines are one authority. */
import { expect, it } from 'vitest';
import { SERVES_TLS, shownIn, writeApp } from '../../support/certificates/up-world.ts';
import { openLab, type LabServer } from '../../support/mesh/lab.ts';
import { needs } from '../../support/needs.ts';
import { until } from '../../support/until.ts';

const SHOP = `${shownIn('js').caller}
require('node:http').createServer((request, response) => {
  if (request.url === '/') return response.end('ok');
  getPrices('/', (answer) => answer.pipe(response)).on('error', (error) => response.end(String(error)));
}).listen(process.env.PORT, '127.0.0.1');
`;

const rootsAt = async ({ start }: LabServer): Promise<string[]> =>
  JSON.parse(await start('coordinator', 'status', '--json')).roots.map((one) => one.serialNumber);

/**
 * A server collects garbage when it first becomes idle. On a busy host, that pause can outlast the two
 * seconds for which `cert ls` waits, so this retries for as long as the command reports an incomplete list.
 */
async function certificatesAt({ said }: LabServer): Promise<unknown> {
  let output = '';
  await until(
    async () => !(output = await said('cert', 'ls', '--json')).includes('Cannot reach'),
    () => `all servers respond: ${output}`,
  );
  return JSON.parse(output);
}

it(
  'servers share one root certificate, even with a server that had its own',
  needs('root', 'ip', 'etcd'),
  async () => {
    await using lab = openLab(2);
    const [alpha, beta] = lab.machines as [LabServer, LabServer];
    await alpha.up('up', '--address', alpha.address, '--name', 'alpha');
    const prices = writeApp(
      lab.folder,
      'prices',
      { 'server.js': shownIn('js').server },
      SERVES_TLS,
    );
    await alpha.start('run', 'prices', prices);
    await beta.up('up');
    const [first, own] = await Promise.all([rootsAt(alpha), rootsAt(beta)]);
    expect(own).not.toEqual(first);
    beta.kill('main.ts');
    const [, ...command] = alpha.mesh('invite').trim().split(' ');
    await beta.up(...command, '--name', 'beta');

    const shop = writeApp(lab.folder, 'shop', { 'server.js': SHOP }, { data: true });
    await beta.start('run', 'shop', shop);
    expect(beta.get('/shop/prices')).toBe('spiffe://mesh.local/workload/shop');
    expect(await certificatesAt(alpha)).toEqual(
      expect.arrayContaining([
        expect.objectContaining({ app: 'prices', machine: 'alpha', root: first[0] }),
        expect.objectContaining({ app: 'shop', machine: 'beta', root: first[0] }),
      ]),
    );

    await beta.start('cert', 'rotate');
    const both = await rootsAt(beta);
    expect(both).toEqual([first[0], expect.any(String)]);
    await until(async () => String(await rootsAt(alpha)) === String(both), 'alpha has heard');
  },
);
