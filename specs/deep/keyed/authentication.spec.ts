/** Client certificates and `require_auth`, on a real server with one role for each method. */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from 'vitest';
import { connectTo } from '../../../runtime/library/storage/postgres/connections.postgres.ts';
import { needs } from '../../support/needs.ts';
import { psql, startPostgres, unprivileged } from '../../support/postgres.ts';
import { put, scratch } from '../../support/scratch.ts';

const METHOD_BY_ROLE = { mesh: 'trust', plain: 'password', old: 'md5', scram: 'scram-sha-256' };

describe('authentication to PostgreSQL', needs('postgres', 'openssl'), () => {
  const stack = new AsyncDisposableStack();
  let folder;
  let server;

  beforeAll(async () => {
    folder = stack.use(scratch());
    const openssl = (line: string) => {
      const [program, ...args] = [...unprivileged(folder.path), 'openssl', ...line.split(' ')];
      execFileSync(program, args, { cwd: folder.path, stdio: 'pipe' });
    };
    for (const name of ['server', 'holder'])
      openssl(
        `req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${name} -addext subjectAltName=IP:127.0.0.1 -keyout ${name}.key -out ${name}.pem`,
      );
    openssl('pkey -in holder.key -aes256 -passout pass:open -out locked.key');

    const rules = Object.entries({ ...METHOD_BY_ROLE, holder: 'cert' });
    put(folder.path, {
      hba: rules
        .map(([role, how]) => `${how === 'cert' ? 'hostssl' : 'host'} all ${role} all ${how}\n`)
        .join(''),
      'home/.postgresql/postgresql.crt': readFileSync(folder.file('holder.pem')),
      'home/.postgresql/postgresql.key': readFileSync(folder.file('holder.key')),
    });
    const settings = {
      ssl: 'on',
      ssl_cert_file: folder.file('server.pem'),
      ssl_key_file: folder.file('server.key'),
      ssl_ca_file: folder.file('holder.pem'),
      hba_file: folder.file('hba'),
    };
    server = stack.use(await startPostgres({ settings }));
    const roles = `CREATE USER holder; CREATE USER plain PASSWORD 'secret'; CREATE USER scram PASSWORD 'secret';
      SET password_encryption = md5; CREATE USER old PASSWORD 'secret'`;
    execFileSync(psql, ['-Xc', roles, server.url]);
  });
  afterEach(() => void vi.unstubAllEnvs());
  afterAll(() => stack.disposeAsync());

  /** Resolves with `connected`, or with the error's message. */
  async function login(role: string, search: string, env = {}, password = 'secret') {
    const inFolder = (text: string) => text.replaceAll('./', `${folder.path}/`);
    for (const [name, value] of Object.entries({ HOME: './', ...env }))
      vi.stubEnv(name, inFolder(value));
    const url = `${server.url.replace('mesh@', `${role}:${password}@`)}?${inFolder(search)}`;
    const opened = await connectTo(url, 'mesh');
    return opened
      .query('SELECT')
      .then(() => 'connected', String)
      .finally(() => opened.close());
  }

  const VERIFIED = 'sslmode=require&sslrootcert=./server.pem';
  const IDENTITY = { PGSSLCERT: './holder.pem', PGSSLKEY: './holder.key' };

  it.each([
    [VERIFIED, IDENTITY],
    ['sslmode=no-verify', IDENTITY],
    ['', { ...IDENTITY, PGSSLROOTCERT: './server.pem' }],
    [VERIFIED, { HOME: './home' }],
    [`${VERIFIED}&sslcert=./holder.pem`, { ...IDENTITY, PGSSLCERT: './server.pem' }],
    [`${VERIFIED}&sslpassword=open`, { ...IDENTITY, PGSSLKEY: './locked.key' }],
  ])('presents a client certificate for %j and %j', async (search, env) => {
    expect(await login('holder', search, env)).toBe('connected');
  });

  it.each([
    [{}, /requires a valid client certificate/],
    [{ ...IDENTITY, PGSSLCERTMODE: 'disable' }, /requires a valid client certificate/],
    [{ ...IDENTITY, PGSSLCERT: './missing' }, /ENOENT/],
    [{ PGSSLCERT: './holder.pem' }, /PGSSLKEY/],
    [{ ...IDENTITY, PGSSLKEY: './locked.key' }, /decrypt/],
  ])('says why %j gives no client certificate', async (env, message) => {
    expect(await login('holder', VERIFIED, env)).toMatch(message);
  });

  // https://www.postgresql.org/docs/16/libpq-connect.html#LIBPQ-CONNECT-REQUIRE-AUTH
  it.each([
    ['scram-sha-256', ['scram']],
    ['md5,password', ['plain', 'old']],
    ['none', ['mesh']],
    ['!none', ['plain', 'old', 'scram']],
    ['!password,!md5', ['mesh', 'scram']],
    ['!password,md5', []],
    ['scram', []],
  ])('accepts for require_auth=%s only the roles %j', async (methods, roles: string[]) => {
    for (const role of Object.keys(METHOD_BY_ROLE)) {
      const expected = roles.includes(role) ? /^connected$/ : /require_auth/;
      expect(await login(role, `require_auth=${methods}`), role).toMatch(expected);
      expect(await login(role, VERIFIED, { PGREQUIREAUTH: methods }), role).toMatch(expected);
    }
  });

  it('sends no password for a method that require_auth excludes', async () => {
    const failures = () => server.log().match(/password authentication failed/g)?.length ?? 0;
    await login('plain', 'require_auth=md5', {}, 'wrong');
    await login('plain', 'require_auth=password', {}, 'wrong');
    expect(failures()).toBe(1);
  });
});
