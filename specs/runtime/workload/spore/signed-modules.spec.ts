import { execFileSync } from 'node:child_process';
import { copyFileSync, existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { dirname } from 'node:path';
import { fileURLToPath } from 'node:url';
import { describe, expect, it } from 'vitest';
import { scratch } from '../../../support/scratch.ts';

const SOURCE = fileURLToPath(
  new URL('../../../../runtime/workload/spore/signed-modules.cjs', import.meta.url),
);
/** The one of the system is often older, and is what `"command": "node"` finds. */
const NODES = [process.execPath, '/usr/bin/node'].filter((path) => existsSync(path));

const INSPECT = `
const look = async (find) => { try { return (await find()).said; } catch (error) { return error.code; } };
(async () => {
  const found = [];
  for (const name of ['unsigned', 'own', 'me']) {
    found.push(await look(() => require(name)));
    found.push(await look(async () => (await import(name)).default));
  }
  found.push(require('fs') === (await import('fs')).default);
  console.log(JSON.stringify(found));
})();`;

/** Prints the address of a server for each way to listen. */
const LISTEN = `
const cluster = require('cluster'), { once } = require('events'), net = require('net');
const addressOf = async (server) => (await once(server, 'listening'), server.address().address);
const listen = (...args) => addressOf(net.createServer().listen(...args));
const inWorker = async () => (await once(cluster.fork(), 'message'))[0];
(async () => {
  if (cluster.isWorker) return process.send(await listen(0), () => process.exit());
  console.log(JSON.stringify({
    atOnce: require('http').createServer().listen(0).address().address,
    text: await listen('0', () => {}),
    ipv4: await listen(0, '0.0.0.0', 16),
    ipv6: await listen(0, '::'),
    options: await listen({ port: 0, host: '::0', exclusive: true }),
    http2: await addressOf(require('http2').createServer().listen(0)),
    worker: await inWorker(),
    chosen: await listen(0, '127.0.0.2'),
  }));
  process.exit();
})();`;

describe.each(NODES)('signed-modules.cjs in %s', (node) => {
  it.each(['rr', 'none'])(
    'binds every server to loopback, with the cluster policy %s',
    (policy) => {
      using folder = scratch();
      writeFileSync(folder.file('program.cjs'), LISTEN);
      const env = { NODE_CLUSTER_SCHED_POLICY: policy };
      const line = ['--require', SOURCE, folder.file('program.cjs')];
      const { chosen, ...others } = JSON.parse(execFileSync(node, line, { env, encoding: 'utf8' }));
      expect(chosen).toBe('127.0.0.2');
      expect(Object.entries(others).filter(([, host]) => host !== '127.0.0.1')).toEqual([]);
    },
  );

  it('lets a program load its own modules, but none from parent directories', () => {
    using folder = scratch();
    const write = (path: string, text: string): string => {
      mkdirSync(dirname(folder.file(path)), { recursive: true });
      writeFileSync(folder.file(path), text);
      return folder.file(path);
    };
    const moduleExporting = (what: string): string => `exports.said = ${JSON.stringify(what)};`;
    write('node_modules/unsigned/index.js', moduleExporting('unsigned'));
    write('instances/app/node_modules/own/index.js', moduleExporting('own'));
    write('instances/app/package.json', '{ "name": "me", "exports": "./me.js" }');
    write('instances/app/me.js', moduleExporting('me'));
    const program = write('instances/app/lib/program.js', INSPECT);
    const boundary = folder.file('instances/signed-modules.cjs');
    copyFileSync(SOURCE, boundary);
    const env = { NODE_OPTIONS: `--require=${JSON.stringify(boundary)}` };
    const found = JSON.parse(execFileSync(node, [program], { env, encoding: 'utf8' })) as unknown;
    expect(found).toEqual([
      'MODULE_NOT_FOUND',
      'ERR_MODULE_NOT_FOUND',
      'own',
      'own',
      'me',
      'me',
      true,
    ]);
  });
});
