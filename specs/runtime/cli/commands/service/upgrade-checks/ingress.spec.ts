import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { describe, expect, it, onTestFinished } from 'vitest';
import { INGRESS_CHECKS } from '../../../../../../runtime/cli/commands/service/upgrade-checks/ingress.ts';
import { put, scratch } from '../../../../../support/scratch.ts';

/** The steps for the app `shop`. An idle process stands in for the mesh. */
async function stepsOf({ toml = '', visits = [], mesh = {}, hosts, ...status }) {
  using dir = scratch();
  const lines = visits.map(([remote_ip, client_ip, host]) =>
    JSON.stringify({ request: { remote_ip, client_ip, host } }),
  );
  put(dir.path, { 'mesh.toml': toml, 'access/shop.log': `${lines.join('\n')}\n{"cut` });
  const child = spawn('/bin/cat', { cwd: dir.path, env: {} });
  onTestFinished(() => void child.kill());
  child.stdin.write('\n');
  await once(child.stdout, 'data');

  const deployed = {
    app: 'shop',
    plan: { hosts: hosts?.map((host) => ({ host, path: '/' })) },
    manifest: {},
    serviceAddress: '127.0.0.1:10300',
    mesh: { pid: child.pid, home: dir.path, ...mesh },
    ...status,
  };
  return INGRESS_CHECKS.flatMap((check) => check(deployed));
}

const proxied = (host: string) => ['127.0.0.1', '192.0.2.1', host];
const hosts = ['shop.example', '*.all.example'];
const PUBLIC = { toml: 'listen = ":80"', mesh: { httpPort: 80 } };
const ALLOWED = { ...PUBLIC, toml: `${PUBLIC.toml}\nallowed_hosts = ".lan"` };
const certificates = [
  { host: 'shop.example', validUntil: '2030-01-01T00:00:00Z' },
  { host: '*.all.example', validUntil: null },
];

describe('INGRESS_CHECKS', () => {
  it.each([
    ['a proxy forwards to its path', { visits: [proxied('127.0.0.1:8080')] }, 'with --host'],
    ['allowed_hosts publishes it', ALLOWED, 'with --host'],
    ['a proxy rewrites its host', { hosts, visits: [proxied('shop.localhost')] }, 'preserve'],
    ['it checks addresses behind a proxy', { hosts, gate: ['allowFrom'] }, 'trusted_proxies'],
    [
      'a local proxy serves it beside a public port',
      { ...PUBLIC, hosts, visits: [proxied('shop.example')] },
      'trusted_proxies',
    ],
    [
      'a host lacks a certificate',
      { hosts, certificates, mesh: { httpsPort: 443 } },
      'http://*.all.example',
    ],
  ])('names an app if %s', async (_, app, words) => {
    expect(await stepsOf(app)).toEqual([expect.stringContaining(words)]);
  });

  it.each([
    ['only this server uses it', { visits: [['127.0.0.1', '127.0.0.1', 'shop.localhost']] }],
    ['another app passes on its visitors', { visits: [proxied('127.0.0.1:10300')] }],
    ['it is a worker', { ...ALLOWED, manifest: { type: 'worker' } }],
    [
      'a proxy keeps its hosts',
      { hosts, visits: ['Shop.example:80', 'www.shop.example.', 'a.all.example'].map(proxied) },
    ],
    ['its proxy is trusted', { hosts, gate: ['allowFrom'], toml: 'trusted_proxies = "::1"' }],
    [
      'its visitors connect directly',
      { ...PUBLIC, hosts, gate: ['allowFrom'], visits: [['192.0.2.1', '192.0.2.1', hosts[0]]] },
    ],
    ['the mesh has no HTTPS port', { hosts, certificates }],
  ])('does not name an app if %s', async (_, app) => {
    expect(await stepsOf(app)).toEqual([]);
  });
});
