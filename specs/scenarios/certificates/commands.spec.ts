/** What runs once in the environment of an app calls others as that app. */
import { existsSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { SERVES_TLS, shownIn, upWorld } from '../../support/certificates/up-world.ts';
import { until } from '../../support/until.ts';

const idOf = (app: string): string => `spiffe://mesh.local/workload/${app}`;

/** Prints whom `prices` takes it for, with its certificate and without. */
const ASK = `${shownIn('js').caller}
getPrices('/', async (answer) => {
  const plain = await fetch('http://' + process.env.MESH_SERVICE_PRICES);
  console.log('seen as', await require('node:stream/consumers').text(answer), await plain.text());
});
`;
const SERVER =
  "require('node:http').createServer((_, r) => r.end()).listen(process.env.PORT, '127.0.0.1');";

describe('certificates of commands', () => {
  it('let a job, a release command and mesh exec call an app that requires mutual TLS', async () => {
    await using world = await upWorld();
    await world.run('prices', { 'server.js': shownIn('js').server }, SERVES_TLS);
    await world.run('report', { 'index.js': ASK }, { schedule: '0 0 29 2 *' });
    const seenAs = (app: string) => `seen as ${idOf(app)} ${idOf(app)}`;
    for (let run = 0; run < 2; run++)
      expect(await world.call('job', 'run', 'report')).toContain(seenAs('report'));
    expect(JSON.parse(await world.call('cert', 'ls', 'report', '--json'))).toMatchObject([
      { instance: 'report-address' },
      { instance: 'report-commands' },
    ]);

    await world.run(
      'shop',
      { 'server.js': SERVER, 'ask.js': ASK },
      { release: ['node', 'ask.js'] },
    );
    expect(await world.call('logs', 'shop')).toContain(seenAs('shop'));
    const output = await world.call(
      'exec',
      'shop',
      '--',
      'sh',
      '-c',
      'echo $MESH_KEY_FILE; node ask.js',
    );
    expect(output).toContain(seenAs('shop'));
    const [key] = output.split('\n');
    expect(key).toMatch(/key\.pem$/);
    await until(() => !existsSync(key), 'the key has gone with the command');
  });
});
