import { describe, expect, it } from 'vitest';
import {
  manifestView,
  parseManifestSource,
  parseSporeManifest,
} from '../../../machines/workload/manifest.schema.ts';
import { limitsOf } from '../../../machines/workload/resource-limits.schema.ts';
import { itChecksFields, recordOf } from '../../support/field-cases.ts';
import { BINARY, keyOf, manifestFor } from '../../support/spore-kit.ts';
import { isAccepted, thrownBy } from '../../support/thrown-code.ts';

const built = manifestFor(BINARY, keyOf(1));

/** The fields that a refusal names. */
function refusedFields(parse: () => unknown): string[] {
  const { code, details } = thrownBy(parse);
  expect(code).toBe('MESH_ERR_SPORE_MANIFEST');
  return details.findings.map((finding) => finding.split(': ')[0]);
}

describe('parseManifestSource', () => {
  it('fills in every default', () => {
    expect(parseManifestSource({ name: 'hello', version: '1.0.0' })).toEqual({
      kind: 'Spore',
      name: 'hello',
      version: '1.0.0',
      runtime: { command: '{binary}', args: [], env: {} },
      health: {
        path: '/health',
        startTimeoutMs: 30_000,
        intervalMs: 1000,
        failuresMax: 3,
        warmupMs: 200,
      },
      drainTimeoutMs: 10_000,
      provides: [],
      nutrients: { cpu_milli: 100, memory_mb: 64 },
      security: { lsm_profile: '', read_only_fs: false },
    });
  });

  it.each([
    [{}, {}],
    [{ memory_mb: 64 }, { memoryMb: 64 }],
    [
      { cpu_milli: 100, memory_mb: 65 },
      { cpuMilli: 100, memoryMb: 65 },
    ],
  ])('derives resource limits only from the fields that the user set: %j', (nutrients, limits) => {
    const source = parseManifestSource({ name: 'a', version: '1.0.0', nutrients });
    expect(limitsOf(source.nutrients)).toEqual(limits);
  });

  it.each([
    [{ command: ['pg_isready'] }, 10_000],
    [{ command: ['pg_isready'], intervalMs: 500 }, 500],
  ])('runs a health command less often unless an interval is set: %j', (health, intervalMs) => {
    const source = parseManifestSource({ name: 'a', version: '1.0.0', health });
    expect(source.health).toMatchObject({ ...health, intervalMs });
  });

  it('keeps the values that the user set', () => {
    const source = {
      kind: 'Spore' as const,
      name: 'a',
      version: '1.2.3-rc.1+build.5',
      runtime: { command: 'node', args: ['{binary}', '--port=1'], env: { GREETING: 'hi' } },
      health: { path: '/', startTimeoutMs: 1, intervalMs: 10, failuresMax: 1, warmupMs: 0 },
      drainTimeoutMs: 0,
      stopSignal: 'SIGINT' as const,
      stopTimeoutMs: 8_000,
      provides: ['http', 'greeting/v1'],
      nutrients: { cpu_milli: 1, memory_mb: 1 },
      slo: { p99_budget_ms: 20 },
      identity: 'required' as const,
      serve: { tls: 'mesh' as const },
      security: { lsm_profile: 'strict', read_only_fs: true },
    };
    expect(parseManifestSource(source)).toEqual(source);
  });

  it.each([
    ['an unknown field', { extra: 1 }, 'the manifest'],
    ['an unknown field inside', { health: { pth: '/' } }, 'health'],
    ['another kind', { kind: 'Pod' }, 'kind'],
    ['a name with a capital', { name: 'Hello' }, 'name'],
    ['a name of 64 characters', { name: 'a'.repeat(64) }, 'name'],
    ['a name that is a path', { name: '../x' }, 'name'],
    ['an invalid version', { version: '1.0' }, 'version'],
    ['a version with leading zeros', { version: '01.0.0' }, 'version'],
    ['a command that is a path', { runtime: { command: '/bin/sh' } }, 'runtime.command'],
    ['a command that is an option', { runtime: { command: '-x' } }, 'runtime.command'],
    ['a program that never gets the binary', { runtime: { command: 'node' } }, 'runtime'],
    ['NUL in an argument', { runtime: { args: ['\0'] } }, 'runtime.args.0'],
    ['too many arguments', { runtime: { args: Array(65).fill('') } }, 'runtime.args'],
    ['an odd variable', { runtime: { env: { 'A=B': '' } } }, 'runtime.env.A=B'],
    ['PORT, which the mesh sets', { runtime: { env: { PORT: '1' } } }, 'runtime.env.PORT'],
    [
      'PORT beside a socket',
      { runtime: { args: ['{socket}'], env: { PORT: '1' } } },
      'runtime.env.PORT',
    ],
    ['keep without a volume', { keep: ['db.sqlite3'] }, 'keep'],
    ['a volume name without data', { dataName: 'shop' }, 'dataName'],
    ['a socket and a port', { port: 81, runtime: { args: ['{socket}'] } }, 'runtime'],
    ['a keep path outside the app directory', { data: true, keep: ['uploads/../../x'] }, 'keep.0'],
    ['a socket for TCP', { type: 'tcp', runtime: { args: ['{socket}'] } }, 'runtime'],
    [
      'a socket with TLS',
      { identity: 'required', serve: { tls: 'mesh' }, runtime: { args: ['{socket}'] } },
      'runtime',
    ],
    [
      'a socket and a health port',
      { health: { port: 81 }, runtime: { env: { PORT: '{socket}' } } },
      'runtime',
    ],
    ['MESH_ variables', { runtime: { env: { MESH_NODE: '' } } }, 'runtime.env.MESH_NODE'],
    ['a relative health path', { health: { path: 'health' } }, 'health.path'],
    ['a health path with a line break', { health: { path: '/\r\nX: 1' } }, 'health.path'],
    ['a health path with a fragment', { health: { path: '/#a' } }, 'health.path'],
    ['a time of zero', { health: { startTimeoutMs: 0 } }, 'health.startTimeoutMs'],
    ['a fraction', { drainTimeoutMs: 0.5 }, 'drainTimeoutMs'],
    ['a negative time', { drainTimeoutMs: -1 }, 'drainTimeoutMs'],
    ['a capability twice', { provides: ['a', 'a'] }, 'provides'],
    ['no memory', { nutrients: { memory_mb: 0 } }, 'nutrients.memory_mb'],
    ['integrity, which packing adds', { integrity: built.integrity }, 'the manifest'],
    ['another identity', { identity: 'perhaps' }, 'identity'],
    ['TLS of another kind', { identity: 'required', serve: { tls: 'own' } }, 'serve.tls'],
    ['TLS with another protocol', { serve: { tls: 'mesh', protocol: 'h2c' } }, 'serve'],
    ['TLS with no certificate for it', { serve: { tls: 'mesh' } }, 'identity'],
    ['TLS that may lack one', { identity: 'optional', serve: { tls: 'mesh' } }, 'identity'],
    ['a profile with a space', { security: { lsm_profile: 'a b' } }, 'security.lsm_profile'],
  ])('refuses %s', (_, change, place) => {
    const source = { name: 'hello', version: '1.0.0', ...change };
    expect(refusedFields(() => parseManifestSource(source))).toContain(place);
  });

  it('reports all invalid fields at once', () => {
    expect(refusedFields(() => parseManifestSource({ name: 'X', version: 'y' }))).toEqual([
      'name',
      'version',
    ]);
  });

  it('refuses {binary} in the manifest of a folder', () => {
    const source = { name: 'a', version: '1.0.0' };
    const runtime = { command: '{dir}/bin/run' };
    expect(parseManifestSource({ ...source, runtime }, 'folder').runtime).toMatchObject(runtime);
    expect(refusedFields(() => parseManifestSource(source, 'folder'))).toEqual(['runtime']);
  });

  const isValid = (source) =>
    isAccepted(() => parseManifestSource(source), 'MESH_ERR_SPORE_MANIFEST');
  const worker = { command: 'node', args: [], env: {} };

  itChecksFields(
    isValid,
    { name: 'a', version: '1.0.0', data: true },
    {
      version: [[], ['1.0.0/x']],
      'runtime.args': [[['{socket}']], []],
      'runtime.env': [[recordOf(128, '')], [recordOf(129, '')]],
      'health.path': [[], ['http://host/a']],
      'health.command': [[['a', 'b']], [[], ['a\0b']]],
      'health.headers': [[recordOf(16, 'a b')], [recordOf(17, ''), { 'a:b': '' }, { a: 'a\r\nb' }]],
      port: [
        [1, 65_535],
        [0, 65_536],
      ],
      ports: [
        [recordOf(8, 'auto'), { admin: 81 }],
        [recordOf(9, 'auto'), { admin: 0 }],
      ],
      processes: [[recordOf(32, worker)], [recordOf(33, worker)]],
      dataName: [['shop'], ['../shop']],
      keep: [[['uploads/', 'db/shop.sqlite']], [[], ['..'], ['a/..'], ['/etc']]],
      needs: [[['DB_URL']], [['1A'], ['A=B'], Array(65).fill('A')]],
      onRenewal: [
        ['none', { signal: 'SIGHUP' }, { command: ['nginx', '-s'] }],
        [{ signal: 'SIGKILL' }, { command: [] }],
      ],
      serve: [[{ protocol: 'h2c' }], [{}]],
      'edge.bodyBytesMax': [[0, 1], [-1]],
      'edge.headBytesMax': [
        [1_024, 1_048_576],
        [1_023, 1_048_577],
      ],
      'edge.fieldsMax': [
        [8, 10_000],
        [7, 10_001],
      ],
      'edge.requestsPerSecond': [
        [1, 1_000_000],
        [0, 1_000_001],
      ],
    },
  );
});

describe('parseSporeManifest', () => {
  it('accepts a built manifest unchanged', () => {
    expect(parseSporeManifest(built)).toEqual(built);
  });

  it('also requires an identity for mesh TLS in a built manifest', () => {
    const serve = { tls: 'mesh' };
    expect(refusedFields(() => parseSporeManifest({ ...built, serve }))).toEqual(['identity']);
    const certified = { ...built, identity: 'required', serve };
    expect(parseSporeManifest(certified)).toEqual(certified);
  });

  it('adds no defaults, because a missing field was not signed', () => {
    for (const field of Object.keys(built)) {
      const { [field]: _, ...rest } = built as unknown as Record<string, unknown>;
      expect(refusedFields(() => parseSporeManifest(rest))).toEqual([field]);
    }
  });

  it.each([
    ['binary_sha256', 'A'.repeat(64)],
    ...['binary_sha256', 'public_key', 'signature'].flatMap((field) => [
      [field, `a${built.integrity[field]}`],
      [field, `${built.integrity[field]}a`],
    ]),
    ['binary_size', 0],
    ['binary_size', 2 ** 32],
    ['created_at', '2026-02-30T00:00:00Z'],
    ['created_at', '2026-01-01T00:00:00.000Z'],
    ['created_at', '2026-01-01T00:00:00+00:00'],
    ['public_key', `${'A'.repeat(42)}B=`],
    ['signature', `${'A'.repeat(85)}B==`],
    ['signature', 'A'.repeat(88)],
  ])('refuses integrity.%s %s', (field, value) => {
    const integrity = { ...built.integrity, [field]: value };
    expect(refusedFields(() => parseSporeManifest({ ...built, integrity }))).toContain(
      `integrity.${field}`,
    );
  });
});

describe('manifestView', () => {
  it('hides the arguments and variables of every process', () => {
    const runtime = { command: 'node', args: ['pw'], env: { KEY: 'pw' } };
    const hidden = { command: 'node', args: ['(secret)'], env: { KEY: '(secret)' } };
    expect(manifestView({ ...built, runtime, processes: { mails: runtime } })).toEqual({
      ...built,
      runtime: hidden,
      processes: { mails: hidden },
    });
  });
});
