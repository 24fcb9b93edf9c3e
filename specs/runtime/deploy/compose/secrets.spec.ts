import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { runCli } from '../../../../runtime/cli/program.ts';
import { converted, one } from '../../../support/apps/converted.ts';
import { put, scratch } from '../../../support/scratch.ts';

/** Neither its name nor its value looks like a secret. It is also a valid password hash. */
const MARK = `{SHA}${'marked'.repeat(4)}abc=`;
const LEAK = /marked|\\u0000/i;

const SOURCES = {
  '.env': [{ '.env': `SK=${MARK}` }, {}],
  'the shell': [{}, { SK: MARK }],
  'another variable': [{ '.env': 'SK=${INNER}' }, { INNER: MARK }],
};

const ROUTER = 'traefik.http.routers.a';
const RULE = `${ROUTER}.rule=Host(\`a.com\`)`;
const LOGIN = [
  RULE,
  `${ROUTER}.middlewares=m`,
  'traefik.http.middlewares.m.basicauth.users=a:${SK}',
];

/** Each place, and whether the app must still get the value. */
const PLACES = [
  [{ environment: { A: '${SK}' } }, true],
  [{ environment: ['A=x-$SK-y'] }, true],
  [{ environment: ['SK'] }, true],
  [{ environment: { SK: null } }, true],
  [{ environment: { A: '${NONE:-${SK:?}}' } }, true],
  [{ environment: ['${NONE:-A=${SK}}'] }, true],
  [{ environment: { VIRTUAL_HOST: 'a.com', VIRTUAL_PATH: '/${SK}' } }, false],
  [{ command: 'serve --with=${SK}' }, true],
  [{ command: 'serve ${NONE:---with ${SK}}' }, true],
  [{ entrypoint: '${SK}' }, true],
  [{ command: ['--with', '${SK}'] }, true],
  [{ entrypoint: ['sh', '-c', 'serve ${SK}'] }, true],
  [{ healthcheck: { test: 'check ${SK}' } }, false],
  [{ healthcheck: { test: ['CMD', 'check', '${SK}'] } }, false],
  [{ labels: { backup: '${SK}' } }, false],
  [{ labels: LOGIN }, false],
  [{ labels: [`${RULE} && PathPrefix(\`/\${SK}\`)`] }, false],
  [{ labels: { caddy: 'a.com', 'caddy.basicauth.bob': '${SK}' } }, false],
  [{ build: { context: '.', args: { A: '${SK}' } } }, false],
  [{ build: { context: '.', args: ['A=${SK}'] } }, false],
  [{ build: 'https://${SK}@example.com/a.git' }, false],
  [{ logging: { options: { token: '${SK}' } }, extra_hosts: ['${SK}'] }, false],
];

const KINDS = [{ image: 'a' }, { build: '.' }];

describe.each(Object.entries(SOURCES))('a value from %s', (_, [files, env]) => {
  it.each(PLACES)('stays out of the draft of %j', (service, isNeeded) => {
    for (const kind of KINDS) {
      const { text, json, variables } = one({ ...kind, ...service }, files, env);
      expect(text + json).not.toMatch(LEAK);
      if (isNeeded) expect(Object.values(variables).join()).toContain(MARK);
    }
  });
});

it.each([[[]], [['--json']]])(
  '`mesh convert` with %j prints no value from any source',
  async (options) => {
    using dir = scratch();
    const places = PLACES.map(([service], at) => [`s${at}`, { image: 'a', ...service }]);
    const own = { image: 'a', env_file: 'a.env', environment: ['FROM_SHELL'], secrets: ['key'] };
    const services = { ...Object.fromEntries(places), own };
    put(dir.path, {
      'compose.yaml': JSON.stringify({ name: 'a', services, secrets: { key: { file: 'key' } } }),
      '.env': `SK=${MARK}`,
      'a.env': `A=${MARK}\n${MARK}`,
      key: MARK,
    });
    vi.stubEnv('FROM_SHELL', MARK);
    onTestFinished(() => void vi.unstubAllEnvs());
    using stdout = vi.spyOn(process.stdout, 'write').mockReturnValue(true);
    using stderr = vi.spyOn(process.stderr, 'write').mockReturnValue(true);

    await runCli(['convert', dir.file('compose.yaml'), ...options]);
    const printed = [...stdout.mock.calls, ...stderr.mock.calls].join('');
    expect(printed).toContain('FROM_SHELL');
    expect(printed).not.toMatch(LEAK);
  },
);

describe('draftProject', () => {
  it.each(['a.env', [{ path: 'a.env', format: 'raw' }]].map((file) => [file]))(
    'makes secrets of the variables in the env_file %j',
    (env_file) => {
      const { app, text, json, variables } = one(
        { image: 'a', env_file },
        { 'a.env': `SK=${MARK}\nNONE=` },
      );
      expect(text + json).not.toMatch(LEAK);
      expect([app.secrets, variables]).toEqual([['SK'], { SK: MARK, NONE: '' }]);
    },
  );

  it('writes the values that cannot be secrets, and those of the compose file', () => {
    const service = {
      image: 'a:${TAG}',
      user: '${ID}',
      environment: ['MODE=${NONE:-live}', 'PORT=${INNER}', 'VERSION=v${TAG}'],
      ports: ['${OUTER}:${INNER}'],
      volumes: ['${DATA}:/data'],
      healthcheck: { test: 'true', interval: '${EVERY}' },
      labels: ['traefik.http.routers.${NAME}.rule=Host(`${DOMAIN}`)'],
    };
    const values = 'TAG=7 ID=9 NAME=a OUTER=80 INNER=3000 DATA=./data EVERY=5s DOMAIN=a.com';
    const { app, unconverted } = one(service, { '.env': values.replaceAll(' ', '\n') });
    expect(app).toMatchObject({
      source: 'docker://a:7',
      user: '9',
      env: { MODE: 'live', VERSION: 'v7' },
      port: 3_000,
      volumes: ['/data'],
      health: { intervalMs: 5_000 },
      hosts: ['a.com'],
      secrets: [],
    });
    expect(unconverted).toBe('');
  });

  it('splits a value in a command into words, and gives the app no variable that would affect it', () => {
    const files = { '.env': 'ARGS=-a "b c"\nDEBUG=1' };
    const { app, variables } = one({ image: 'a', command: 'run $ARGS $DEBUG' }, files);
    const words = app.command.split(' ').map((word) => variables[/:(\w+)/.exec(word)?.[1]] ?? word);
    expect(words).toEqual(['run', '-a', 'b c', '1']);
    expect(variables).not.toHaveProperty('DEBUG');
  });

  const CONTENT = `${MARK} db:5432\n`;
  const withSecret = (a, files = {}) =>
    converted(
      JSON.stringify({
        services: { a: { secrets: ['key'], ...a }, db: { image: 'postgres' } },
        secrets: { key: { file: 'private/key' }, other: { environment: 'SK' } },
      }),
      { 'private/key': CONTENT, 'code/a.js': '', ...files },
      { SK: CONTENT },
    );

  it.each([
    [{ image: 'a' }, 'key_FILE', ''],
    [{ image: 'a', secrets: ['other'] }, 'other_FILE', ''],
    [{ image: 'a', secrets: [{ source: 'key', target: '/k' }], environment: ['A=/k'] }, 'A', ''],
    [{ image: 'a', secrets: [], volumes: ['./private/key:/k'], environment: ['A=/k'] }, 'A', ''],
    [{ image: 'a', environment: ['key_FILE=b'] }, 'KEY_FILE', '$KEY_FILE'],
    [{ build: 'code', environment: ['A=/run/secrets/key'] }, 'A', ''],
    [{ build: 'code' }, 'KEY_FILE', '$KEY_FILE'],
  ])('gives %j its secret file as %s', (service, name, entry) => {
    const { apps, text, json, secrets, unconverted } = withSecret(service);
    expect(text + json).not.toMatch(LEAK);
    expect([apps.a.secretFiles, apps.a.files, apps.a.env[name]]).toEqual([
      [name],
      undefined,
      undefined,
    ]);
    expect(secrets.get('a').get(name)).toBe(CONTENT);
    expect(unconverted).toEqual(entry && expect.stringContaining(entry));
  });

  it.each([
    [{ build: '.' }, {}, true],
    [{ build: '.' }, { '.meshignore': '/private/key' }, false],
    [{ image: 'a', volumes: ['./private:/private:ro'] }, {}, true],
  ])('finds that %j with %j would pack the secret file: %s', (service, files, isPacked) => {
    expect(withSecret(service, files).unconverted.includes('private/key would be')).toBe(isPacked);
  });
});
