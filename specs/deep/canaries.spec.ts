/** Values that a process is given, as canaries: whatever a mesh logs, shows or records, none is in it. */
import { once } from 'node:events';
import { existsSync, readFileSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import { createServer } from 'node:http';
import { join } from 'node:path';
import { text as bodyOf } from 'node:stream/consumers';
import { describe, expect, it } from 'vitest';
import { WebSocket } from 'ws';
import { homePaths } from '../../runtime/system/home.ts';
import { serveControl } from '../../runtime/mesh/control/server.ts';
import type { Mesh } from '../../runtime/mesh/mesh.ts';
import { createLogger } from '../../runtime/mesh/telemetry/logger.ts';
import { protocolsOf } from '../../runtime/library/inspector/ui/session-protocols.ts';
import type { InstanceView } from '../../runtime/workload/mesh-status.ts';
import { bearer, sessionOf } from '../support/inspector/session.ts';
import { mesh as command } from '../support/mesh/command.ts';
import { deploy, deploymentOf, meshWorld } from '../support/mesh/world.ts';
import { until } from '../support/until.ts';

const GIVEN = {
  command: 'node',
  args: ['{binary}', '--cache=redis://:canary-1@cache', '--key', 'canary-2'],
  env: {
    PATH: `${process.execPath.replace(/\/node$/, '')}:/usr/bin:/bin`,
    DATABASE_URL: 'postgres://shop:canary-3@db/shop',
    STRIPE_API_KEY: 'canary-4',
    SMTP_DSN: 'smtp://u:canary-5@mail',
    MODE: 'canary-6',
  },
};
/** What programs do when they cannot start. */
const CRASHING = `console.log('cannot reach ' + process.env.DATABASE_URL); process.exit(3);`;

function crashingProgram(path: string): string {
  writeFileSync(path, CRASHING);
  return path;
}

const canariesIn = (text: string): string[] => [...new Set(text.match(/canary-\d/g))];

const filesWith = (folder: string, text: string): string[] =>
  readdirSync(folder, { recursive: true, withFileTypes: true })
    .filter((entry) => entry.isFile())
    .map(({ parentPath, name }) => join(parentPath, name))
    .filter((path) => readFileSync(path).includes(text));

async function giveSecrets(running: Mesh): Promise<void> {
  await running.configure({ app: 'shop', secrets: { PASSPHRASE: 'canary-7' } });
  await running.configure({ app: 'shop', secrets: { KEY_FILE: 'canary-8' }, asFiles: true });
}

/** The process has them as it should, and no file of the mesh does; gives the path of the one that is a file. */
function expectSecrets(rows: readonly InstanceView[], home: string): string {
  const pid = rows.find(({ app }) => app === 'shop')?.pid;
  const environment = readFileSync(`/proc/${pid}/environ`, 'utf8');
  expect(environment).toContain('PASSPHRASE=canary-7');
  const [, file = ''] = /\0KEY_FILE=([^\0]*)/.exec(environment) ?? [];
  expect(readFileSync(file, 'utf8')).toBe('canary-8');
  expect(statSync(file).mode & 0o777).toBe(0o400);
  expect(environment).not.toContain('canary-8');
  expect(readFileSync(`/proc/${pid}/cmdline`, 'utf8')).not.toMatch(/canary-[78]/);
  for (const secret of ['canary-7', 'canary-8'])
    for (const folder of [home, homePaths(home).instances])
      expect(filesWith(folder, secret)).toEqual([]);
  return file;
}

/** Everything that a socket is told. */
async function collectMessages(url: string, protocols: string[] = []) {
  const socket = new WebSocket(url, protocols);
  const texts: string[] = [];
  socket.on('message', (data) => texts.push((data as Buffer).toString()));
  await once(socket, 'open');
  return {
    text: () => texts.join('\n'),
    send: (message: object) => socket.send(JSON.stringify(message)),
    [Symbol.dispose]: () => socket.terminate(),
  };
}

describe("a secret in an app's manifest", () => {
  it('appears in no log, snapshot, recording, response or error of the mesh', async () => {
    await using world = await meshWorld();
    const log: string[] = [];
    const destination = { write: (line: string) => void log.push(line), failure: () => null };
    const logger = createLogger({ level: 'trace', destination });
    const running = await world.start({ nodes: 1, logger: logger.line });
    running.tree.onReport(logger.report);
    const { url, statelyUrl = '' } = await running.inspect({ stately: true });
    const session = await sessionOf(url);
    const { origin, host } = new URL(url);
    using live = await collectMessages(`ws://${host}/live`, protocolsOf(session));
    using stately = await collectMessages(statelyUrl);
    live.send({ type: 'resume', cursor: 0 });
    const recording: string[] = [];
    const stop = new AbortController();
    const recorded = (async () => {
      for await (const line of running.record({}, stop.signal)) recording.push(line);
    })();
    await until(() => recording.length > 0);

    const manifest = { runtime: GIVEN };
    const serving = await world.spore({ name: 'shop', version: '1.0.0', manifest });
    const binary = crashingProgram(world.file('crashing.mjs'));
    const crashing = await world.spore({ name: 'crash', version: '1.0.0', manifest, binary });
    await giveSecrets(running);
    expect(await deploy(running, serving, { app: 'shop', min: 1, max: 1 })).toMatchObject({
      serving: 1,
    });
    const failed = await deploy(running, crashing, { app: 'crash', min: 1, max: 1 });
    expect(JSON.stringify(failed)).toContain('postgres://shop:(secret)@db/shop');

    const commands = {
      health: { command: ['false', 'canary-9'], startTimeoutMs: 1_000 },
      release: ['true', 'canary-9'],
      backup: ['true', 'canary-9'],
      data: true,
    };
    const checked = await world.spore({ name: 'checked', version: '1.0.0', manifest: commands });
    const unhealthy = await deploy(running, checked, { app: 'checked', min: 1, max: 1 });
    expect(canariesIn(JSON.stringify(unhealthy))).toEqual([]);

    const file = expectSecrets(await running.ps(), world.home);

    const headers = bearer(session);
    const get = async (path: string) => (await fetch(`${origin}/api/${path}`, { headers })).text();
    const actors = JSON.parse(await get('tree')) as { path: string }[];
    const [instance] = actors.filter(({ path }) => path.includes('@instances/shop-'));
    live.send({ type: 'watch', path: instance?.path });
    await until(() => live.text().includes('"DATABASE_URL":"(secret)"'));
    await until(() => stately.text().includes('"DATABASE_URL":"(secret)"'));
    const seen: Record<string, string> = { failed: JSON.stringify(failed) };
    for (const { path } of actors) seen[path] = await get(`actors/${path}`);
    for (const path of ['log.jsonl', 'workloads', 'machines']) seen[path] = await get(path);
    // An app's page shows the variables that are plain settings.
    seen['page'] = (await get('workloads/crash')).replace(GIVEN.env.MODE, '');

    const control = await serveControl(running, { home: world.home });
    const run = async (line: string) => {
      const { stdout, stderr } = await command(['--home', world.home, ...line.split(' ')], {
        cwd: world.file('.'),
      });
      seen[line] = stdout + stderr;
    };
    for (const line of ['ps', 'status crash', 'history crash', 'logs crash', 'tree'])
      await run(`${line} --json`);
    await run('env ls shop --json');
    expect(seen['env ls shop --json']).toContain('PASSPHRASE');
    await run('verify sample-0.spore --json');
    expect(seen['verify sample-0.spore --json']).toContain('"STRIPE_API_KEY":"(secret)"');
    expect(seen['logs crash --json']).toContain('cannot reach postgres://shop:(secret)@db/shop');
    await control.close();
    stop.abort();
    await recorded;
    Object.assign(seen, { live: live.text(), stately: stately.text(), log: log.join('\n') });
    seen['recording'] = recording.join('\n');
    expect(seen['recording']).toContain('"DATABASE_URL":"(secret)"');
    const found = Object.entries(seen).map(([where, text]) => [where, canariesIn(text)] as const);
    expect(found.filter(([, canaries]) => canaries.length > 0)).toEqual([]);
    await running.remove('shop');
    expect(existsSync(file)).toBe(false);
  });
});

/** Every kind of secret, each with marked text in the parts that a program may print alone. */
const SECRETS = {
  TOKEN: 'canary-1-token',
  QUOTED: 'canary-2 "quoted" \\ & more',
  DATABASE_URL: 'postgres://shop:canary-3%40password@db/shop',
  WEBHOOK: 'https://hooks.example/canary-4?token=canary-5',
  LONG: `canary-6${'x'.repeat(2_000)}`,
};
const KEY_FILE =
  '-----BEGIN KEY-----\ncanary-7-first-line\ncanary-8-second-line\n-----END KEY-----\n';

/** Prints its secrets as programs do, and then serves or fails. */
const PRINTING = `
import { readFileSync } from 'node:fs';
import { createServer } from 'node:http';
const { env } = process;
const values = [...${JSON.stringify(Object.keys(SECRETS))}.map((name) => env[name]), readFileSync(env.KEY_FILE, 'utf8')];
for (const value of values) console.log(value, JSON.stringify({ value }), new URL('http://a/?v=' + encodeURIComponent(value)).search);
console.log('.'.repeat(990) + env.TOKEN);
console.error(decodeURIComponent(new URL(env.DATABASE_URL).password));
console.error('Error: cannot log in with ' + env.TOKEN);
if (env.SAMPLE_MODE === 'fail') process.exit(3);
createServer((_request, response) => response.end()).listen(env.PORT, '127.0.0.1');`;

describe('a secret that an app prints', () => {
  it('appears in no log, history, error, alert or page of the mesh', async () => {
    await using world = await meshWorld();
    const log: string[] = [];
    const running = await world.start({
      nodes: 1,
      logger: (line) => log.push(JSON.stringify(line)),
    });
    const control = await serveControl(running, { home: world.home });
    const seen: Record<string, string> = {};
    const run = async (line: string, name = line) => {
      const args = ['--home', world.home, ...line.split(' ')];
      const { stdout, stderr } = await command(args, { cwd: world.file('.') });
      seen[name] = stdout + stderr;
    };

    const alerts: string[] = [];
    await using webhook = createServer((request, response) => {
      void bodyOf(request).then((body) => response.end(String(alerts.push(body))));
    }).listen(0, '127.0.0.1');
    await once(webhook, 'listening');
    await running.addReceiver({ address: `http://127.0.0.1:${webhook.address().port}/` });

    const binary = world.file('printing.mjs');
    writeFileSync(binary, PRINTING);
    for (const app of ['shop', 'crash', 'migrate', 'report']) {
      await running.configure({ app, secrets: SECRETS });
      await running.configure({ app, secrets: { KEY_FILE }, asFiles: true });
    }
    const start = async (app: string, sample: object) =>
      deploy(running, await world.spore({ name: app, version: '1.0.0', binary, ...sample }), {
        app,
        min: 1,
        max: 1,
      });

    await start('shop', {});
    seen['failed deployment'] = JSON.stringify(await start('crash', { mode: 'fail' }));
    const release = ['node', '--input-type=module', '--eval', PRINTING];
    seen['failed release'] = await start('migrate', { mode: 'fail', manifest: { release } }).catch(
      (error) => JSON.stringify([error.message, error.details]),
    );
    await start('report', { mode: 'fail', manifest: { schedule: '0 0 1 1 *' } });
    await run('job run report');
    const replaced = await running.configure({ app: 'shop', secrets: { TOKEN: 'canary-9-token' } });
    await deploymentOf(running, 'shop', replaced.generation);

    for (const line of ['logs shop', 'logs report', 'status crash --json', 'history crash --json'])
      await run(line);
    const { url } = await running.inspect();
    const headers = bearer(await sessionOf(url));
    for (const path of ['workloads/crash', 'workloads/shop'])
      seen[path] = await (await fetch(`${new URL(url).origin}/api/${path}`, { headers })).text();
    await until(() => alerts.some((alert) => alert.includes('cannot log in')));
    seen['alerts'] = alerts.join();
    await control.close();
    await running.stop();
    await run('logs shop', 'logs without a mesh');

    const silent = Object.keys(seen).filter(
      (where) => !seen[where].includes('log in with (secret)'),
    );
    expect(silent.map((where) => [where, seen[where]])).toEqual([]);
    seen['log of the mesh'] = log.join();
    const found = Object.entries(seen).map(([where, text]) => [where, canariesIn(text)] as const);
    expect(found.filter(([, canaries]) => canaries.length > 0)).toEqual([]);
  });
});
