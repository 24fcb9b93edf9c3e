import { describe, expect, it } from 'vitest';
import { diagnoseProbe } from '../../../machines/workload/diagnosis.ts';
import type { Outcome } from '../../../machines/workload/plan.ts';
import type { DeploymentProgress } from '../../../runtime/mesh/control/mesh-control.ts';
import { deploymentError, hintFor } from '../../../runtime/deploy/deployment-error.ts';
import { failureDetails } from '../../../runtime/cli/output/failure-details.ts';

const hintOf = (...logTail: string[]): string | undefined => hintAfter('failed', logTail);
const hintAfter = (outcome: Outcome, logTail: readonly string[] = []): string | undefined => {
  const reason = { code: 'MESH_ERR_INSTANCE_EXITED', message: 'It exited.', logTail };
  const last = { deployment: { outcome }, reason, servingDigests: [] };
  const plan = { app: 'shop', generation: 1 };
  return deploymentError(plan, last as unknown as DeploymentProgress).hint;
};

const unhealthy = (lastProbe: string) => ({
  code: 'MESH_ERR_INSTANCE_NOT_HEALTHY',
  message: '',
  lastProbe,
  diagnosis: diagnoseProbe(lastProbe),
});

describe('hintFor an app that serves TLS', () => {
  it.each([
    ['no valid response (ERR_SSL_TLSV1_ALERT_PROTOCOL_VERSION)', /TLSv1\.3/],
    ['connection reset during the TLS handshake', /TLSv1\.3/],
    ['no valid response (ERR_SSL_WRONG_VERSION_NUMBER)', /does not speak TLS/],
    ['no valid response (DEPTH_ZERO_SELF_SIGNED_CERT)', /MESH_CERT_FILE/],
  ])('has a hint for %s', (lastProbe, hint) => {
    expect(hintFor(unhealthy(lastProbe)).hint).toMatch(hint);
  });
});

describe('deploymentError', () => {
  it.each([
    ['django.db.utils.OperationalError: unable to open database file', /MESH_DATA_DIR/],
    [`Error: EROFS: read-only file system, open 'a.db'`, /MESH_DATA_DIR/],
    [`Error: ENOENT: no such file or directory, mkdir './data'`, /MESH_DATA_DIR/],
    [`ModuleNotFoundError: No module named 'flask'`, /pip install/],
    ['/usr/bin/python3: No module named flask', /pip install/],
    [`Error: Cannot find module 'express'`, /npm install/],
    ['Error: listen EACCES: permission denied 0.0.0.0:80', /port in PORT/],
    [`Error: Cannot find module '/srv/shop/dist/a.js'`, /npm run build/],
    [`Error: Cannot find module '/srv/shop/a.js'`, /Fix the error above/],
    [
      `EROFS: read-only file system, open '/a/files/node_modules/x/y'`,
      /installed packages are read/,
    ],
    [`[Errno 30] Read-only file system: '/var/log/shop'`, /^\/var\/log\/shop is outside the app/],
    [`EROFS: read-only file system, open '/a/shop-0123abcd/files/a.db'`, /"read_only_fs"/],
    ['sh: 1: ./tool: Permission denied', /chmod \+x/],
    ['bin/start: 3: exec: ./serve.sh: Permission denied', /chmod \+x/],
    ['Error: spawn ./worker EACCES', /chmod \+x/],
    ['start.sh: 2: cannot create /etc/shop: Permission denied', /outside the app/],
    [String.raw`lib.sh: line 2: $'\r': command not found`, /line endings/],
    ['error: permission denied for table orders', /Fix the error above/],
    ['NODE_MODULE_VERSION 127. This version of Node.js requires', /"engines"/],
    ['2026/01/01 Error loading .env file', /touch \.env/],
    [`KeyError: 'SECRET_KEY'`, /mesh secret set shop SECRET_KEY$/],
    ['Error: JWT_SECRET is not set', /mesh secret set shop JWT_SECRET$/],
    ['Missing `secret_key_base` for production', /mesh secret set shop SECRET_KEY_BASE$/],
    ['Error: connect ECONNREFUSED 127.0.0.1:5432', /cannot connect to its database/],
    ['sqlite3.OperationalError: no such table: notes', /no tables/],
    [`Error: Cannot find module './config.json'`, /cannot find a file/],
    [`Error: Cannot find module '../build/a.node'`, /npm rebuild/],
    ['Connected to mongodb://db:27017', /Fix the error above/],
    ['Usage: shop [command]', /exited instead of serving/],
    ['TypeError: cannot read process.env.A', /Fix the error above/],
    ['no database', /Fix the error above/],
  ])('has a hint for the log line %s', (line, hint) => {
    expect(hintOf('started', line)).toMatch(hint);
  });

  it.each([
    ['HTTP 301', /redirects.*health\.headers/],
    ['HTTP 400', /host.*health\.headers/],
    ['HTTP 404', /does not serve the health path/],
    ['HTTP 200, but the body was not complete within 2000 ms', /never finishes.*"type": "tcp"/],
    ['no valid response (HPE_INVALID_CONSTANT)', /not speak plain HTTP.*"type": "tcp"/],
    ['connection reset before a response', /not speak plain HTTP/],
  ])('has a hint for the health check result %s', (lastProbe, hint) => {
    expect(hintFor(unhealthy(lastProbe)).hint).toMatch(hint);
  });

  it('suggests passt if an instance cannot have its own network', () => {
    const reason = { code: 'MESH_ERR_INSTANCE_EXITED', diagnosis: { code: 'no_network' } };
    expect(hintFor({ ...reason, message: '' }).hint).toContain('passt');
  });

  it('does not point to a newer deployment if the app was removed', () => {
    expect(hintAfter('stopped')).toContain('removed during the deployment');
    expect(hintAfter('superseded')).toContain('mesh history');
  });

  it('explains which port to use if a running program does not listen on PORT', () => {
    const reason = unhealthy('connection refused');
    expect(hintFor(reason).hint).toMatch(/port in PORT.*"type": "worker"/);
    const taken = { ...reason, code: 'MESH_ERR_INSTANCE_PORT_HIJACKED' };
    expect(hintFor(taken).hint).toContain('ss -ltnp');
    const lastProbe = 'connection refused: it listens on port 4173, but PORT is 20000';
    expect(hintFor(unhealthy(lastProbe)).hint).toContain('"port": 4173');
  });
});

describe('failureDetails', () => {
  it.each([
    ['reverted', ['1'.repeat(64)], 'still serving: 111111111111'],
    ['reverted', [], 'rolling back to the previous version'],
    ['failed', [], 'no instance is serving'],
  ] as const)(
    'describes a deployment with the outcome %s and the serving digests %j as: %s',
    (outcome, servingDigests, text) => {
      const last = { deployment: { outcome }, servingDigests } as unknown as DeploymentProgress;
      expect(failureDetails(last).at(-1)).toBe(text);
    },
  );

  it.each([
    ['version', 'rolling back to the previous version'],
    ['variables', 'still serving: 111111111111'],
  ])('names the digest of a reverted change of the %s only if it stays', (kind, text) => {
    const digest = '1'.repeat(64);
    const deployment = { outcome: 'reverted', digest, changes: [{ kind }] };
    expect(failureDetails({ deployment, servingDigests: [digest] }).at(-1)).toBe(text);
  });
});

describe('the hints for an image', () => {
  const exited = { code: 'MESH_ERR_INSTANCE_EXITED', exitCode: 1 };
  it.each([
    [exited, 'command'],
    [{ ...exited, exitCode: 0 }, 'mayExit = true'],
    [{ ...exited, logTail: ['mkdir: Permission denied'] }, 'user'],
    [{ ...exited, logTail: ['no such table: users'] }, 'command'],
    [unhealthy('connection refused'), 'port'],
    [unhealthy('HTTP 404'), 'health.path'],
    [unhealthy('no valid response (HPE_INVALID_CONSTANT)'), 'type = "tcp"'],
  ])('refer to apps.toml, not to Procfile or mesh.json, after %j', (reason, words) => {
    const last = { deployment: { outcome: 'failed' }, reason: { message: '', ...reason } };
    const { hint } = deploymentError({ app: 'a', generation: 1 }, { ...last, isImage: true });
    expect(hint).toContain(words);
    expect(hint).toContain('apps.toml');
    expect(hint).not.toMatch(/Procfile|mesh\.json/);
  });
});
