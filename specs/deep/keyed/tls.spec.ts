/**
 * Compares the journal's TLS with psql's, on real servers that accept only TLS or only plain text.
 * The journal refuses every server that psql refuses, and differs only as the manual says.
 */
import { execFileSync } from 'node:child_process';
import { readFileSync, writeFileSync } from 'node:fs';
import { getCACertificates, setDefaultCACertificates } from 'node:tls';
import { execa } from 'execa';
import { afterAll, afterEach, beforeAll, describe, expect, it, vi } from 'vitest';
import { deployFolder } from '../../../runtime/index.ts';
import { connectTo } from '../../../runtime/library/storage/postgres/connections.postgres.ts';
import { meshWorld } from '../../support/mesh/world.ts';
import { needs } from '../../support/needs.ts';
import { psql, startPostgres, unprivileged } from '../../support/postgres.ts';
import { put, scratch } from '../../support/scratch.ts';

/** The certificate of each server. Node trusts the CA `public`, and the user configures `private`. */
const CERTIFICATES = {
  good: { issuer: 'private', name: 'IP:127.0.0.1' },
  misnamed: { issuer: 'private', name: 'DNS:db.test' },
  revoked: { issuer: 'private', name: 'IP:127.0.0.1' },
  expired: { issuer: 'private', name: 'IP:127.0.0.1', end: '20200102000000Z' },
  wellKnown: { issuer: 'public', name: 'IP:127.0.0.1' },
  impostor: { issuer: 'impostor', name: 'IP:127.0.0.1' },
};
type Server = keyof typeof CERTIFICATES | 'plain';
const SERVERS = [...Object.keys(CERTIFICATES), 'plain'] as Server[];

const OPENSSL_CONFIG = `[ca]\ndefault_ca = own\n[own]\ndatabase = index\nserial = serial
new_certs_dir = .\ndefault_md = sha256\npolicy = any\ncopy_extensions = copy\ndefault_crl_days = 9
[any]\ncommonName = supplied\n`;

/** File names are relative to the spec's folder, and `home` is the value of `HOME`. */
interface Setup {
  readonly url?: string;
  readonly env?: Readonly<Record<string, string>>;
  readonly home?: string;
}

describe('TLS to PostgreSQL', needs('postgres', 'openssl'), () => {
  const stack = new AsyncDisposableStack();
  const urls = {} as Record<Server, string>;
  let folder;

  function issueCertificates() {
    const openssl = (line: string) => {
      const [program, ...args] = [...unprivileged(folder.path), 'openssl', ...line.split(' ')];
      return execFileSync(program, args, { cwd: folder.path, stdio: 'pipe', encoding: 'utf8' });
    };
    const request = (name: string) =>
      `req -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${name} -keyout ${name}.key`;
    const as = (issuer: string) =>
      `ca -batch -config cnf -cert ${issuer}.pem -keyfile ${issuer}.key`;
    const read = (name: string) => readFileSync(folder.file(name), 'utf8');

    put(folder.path, { cnf: OPENSSL_CONFIG, index: '', serial: '01' });
    for (const name of ['private', 'public']) openssl(`${request(name)} -x509 -out ${name}.pem`);
    for (const [server, { issuer, name, end }] of Object.entries(CERTIFICATES)) {
      const own = `${request(server)} -addext subjectAltName=${name}`;
      const dates = `-startdate 20200101000000Z -enddate ${end ?? '20990101000000Z'}`;
      openssl(issuer === server ? `${own} -x509 -out ${server}.pem` : `${own} -out csr`);
      if (issuer !== server) openssl(`${as(issuer)} ${dates} -in csr -out ${server}.pem`);
    }

    const [unrelated, outdated] = ['public', 'private'].map((ca) => openssl(`${as(ca)} -gencrl`));
    openssl(`${as('private')} -revoke revoked.pem`);
    openssl(`${as('private')} -gencrl -out private.crl`);
    const [ca, crl] = [read('private.pem'), read('private.crl')];
    put(folder.path, {
      empty: '',
      'both.pem': read('public.pem') + ca,
      'both.crl': unrelated + crl,
      'outdated.crl': outdated,
      [`crls/${openssl('crl -hash -noout -in private.crl').trim()}.r0`]: crl,
      'no-crls/readme': '',
      'ca/.postgresql/root.crt': ca,
      'crl/.postgresql/root.crt': ca,
      'crl/.postgresql/root.crl': crl,
      'public/.postgresql/root.crt': read('public.pem'),
    });
  }

  beforeAll(async () => {
    folder = stack.use(scratch());
    issueCertificates();
    const defaults = getCACertificates();
    setDefaultCACertificates([readFileSync(folder.file('public.pem'), 'utf8')]);
    stack.defer(() => setDefaultCACertificates(defaults));

    // Without `hostssl`, psql falls back to plain text after it has refused a certificate.
    put(folder.path, { hba: 'hostssl all all 127.0.0.1/32 trust\n' });
    const plain = stack.use(await startPostgres());
    urls.plain = plain.url;
    for (const name of Object.keys(CERTIFICATES)) {
      const settings = {
        ssl: 'on',
        ssl_cert_file: folder.file(`${name}.pem`),
        ssl_key_file: folder.file(`${name}.key`),
        hba_file: folder.file('hba'),
      };
      // A standby starts much faster than a new database.
      const standby = await startPostgres({ settings, standbyOf: `${plain.url}?sslmode=disable` });
      urls[name] = stack.use(standby).url;
    }
  });
  afterEach(() => void vi.unstubAllEnvs());
  afterAll(() => stack.disposeAsync());

  const inFolder = (text: string) => text.replaceAll('./', `${folder.path}/`);
  const envOf = ({ env = {}, home = 'none' }: Setup) => ({
    HOME: folder.file(home),
    ...Object.fromEntries(Object.entries(env).map(([name, value]) => [name, inFolder(value)])),
  });
  const urlOf = (server: Server, { url }: Setup) =>
    inFolder(`${urls[server]}?application_name=spec${url ? `&${url}` : ''}`);

  async function serversThat(accepts: (server: Server) => Promise<boolean>) {
    const verdicts = await Promise.all(SERVERS.map(accepts));
    return SERVERS.filter((_, at) => verdicts[at]);
  }

  const ofPsql = (setup: Setup) =>
    serversThat(async (server) => {
      const options = { env: envOf(setup), extendEnv: false, reject: false };
      return !(await execa(psql, ['-Xc', 'SELECT', urlOf(server, setup)], options)).failed;
    });

  async function connects(url: string) {
    let opened;
    try {
      opened = await connectTo(url, 'mesh', { acceptsStandby: true });
      return await opened.query('SELECT').then(() => true);
    } catch (error) {
      // Any other error is a fault of the code.
      if (error instanceof TypeError) throw error;
      return false;
    } finally {
      await opened?.close();
    }
  }

  function ofJournal(setup: Setup) {
    vi.unstubAllEnvs();
    for (const [name, value] of Object.entries(envOf(setup))) vi.stubEnv(name, value);
    return serversThat((server) => connects(urlOf(server, setup)));
  }

  const CA = { PGSSLROOTCERT: './private.pem' };
  const REQUIRE = 'sslmode=require';
  const FULL = 'sslmode=verify-full';

  it.each<Setup>([
    { url: `${REQUIRE}&uselibpqcompat=true` },
    { url: `${REQUIRE}&uselibpqcompat=true`, env: CA },
    { url: 'sslmode=prefer&uselibpqcompat=true', home: 'ca', env: { PGSSLMODE: 'require' } },
    { url: 'sslmode=verify-full', env: CA },
    { url: 'sslmode=verify-full', env: { ...CA, NODE_TLS_REJECT_UNAUTHORIZED: '0' } },
    { url: 'sslmode=verify-full', env: { PGSSLROOTCERT: './missing' } },
    { url: 'sslmode=verify-full&sslrootcert=./public.pem', env: CA },
    { url: 'sslmode=verify-full&sslrootcert=./empty' },
    { url: 'sslmode=verify-full&sslrootcert=', home: 'ca', env: { PGSSLROOTCERT: './both.pem' } },
    { url: 'sslmode=disable&sslmode=verify-full', home: 'ca' },
    { url: 'sslmode=disable', env: { PGSSLROOTCERT: './missing', PGSSLMODE: 'require' } },
    { env: { ...CA, PGSSLMODE: 'verify-full' } },
    { env: { PGSSLMODE: 'verify_full' } },
    { url: 'sslmode=required' },
    { url: 'sslmode=' },
    { url: 'sslmode=REQUIRE' },
    { url: 'sslMode=require' },
    { url: 'sslmode=require\r' },
    { url: 'sslmode="require"' },
    { url: 'sslmode%3Drequire' },
    { url: 'sslmode=require;application_name=shop' },
    { url: 'sslmode=requir%65&sslrootcert=./public.pem' },
    { env: { PGSSLMODE: 'require ' } },
    { url: 'ssl-mode=REQUIRED' },
    { url: 'amp;sslmode=verify-full', env: CA },
    { url: 'schema=public?sslmode=require' },
    { url: 'channel_binding=require' },
    { url: 'sslmode=verify-full&sslrootcert=./private.pem&sslcrl=./private.crl' },
  ])('accepts the same servers as psql for %j', async (setup) => {
    // Only `pg` knows this parameter, and it never falls back to plain text.
    const url = setup.url?.replace('&uselibpqcompat=true', '').replace('prefer', 'require');
    expect(await ofJournal(setup)).toEqual(await ofPsql({ ...setup, url }));
  });

  it.each<Setup>([
    { env: CA },
    { home: 'ca' },
    { home: 'ca', env: { PGSSLROOTCERT: '' } },
    { home: 'public', env: CA },
    { env: { PGSSLROOTCERT: './both.pem' } },
    { env: { PGSSLROOTCERT: './impostor.pem' } },
    { env: { PGSSLROOTCERT: './empty' } },
    { env: { PGSSLROOTCERT: './crls' } },
    { env: { ...CA, PGSSLMODE: 'disable' } },
    { url: '&ssl_min_protocol_version=TLSv1.3', env: CA },
    { home: 'crl' },
    { env: { ...CA, PGSSLCRL: './private.crl' } },
    { env: { PGSSLROOTCERT: './both.pem', PGSSLCRL: './both.crl' } },
    { env: { PGSSLROOTCERT: './both.pem', PGSSLCRL: './private.crl' } },
    { env: { ...CA, PGSSLCRLDIR: './crls' } },
    { url: '&sslcrldir=./no-crls', env: CA },
    { url: '&sslcrl=./outdated.crl', home: 'crl' },
  ])('treats require as psql treats verify-full for %j', async ({ url = '', ...setup }) => {
    expect(await ofJournal({ ...setup, url: REQUIRE + url })).toEqual(
      await ofPsql({ ...setup, url: FULL + url }),
    );
  });

  const WITH_PUBLIC = { url: FULL, home: 'public' };
  const NONE = { url: 'sslmode=unknown' };

  // The manual lists these differences. Each row has the psql settings that give the same result.
  it.each<[string, Setup, Setup]>([
    ['uses no TLS by default', { env: CA }, { url: 'sslmode=disable' }],
    ['checks the host name', { url: 'sslmode=verify-ca', env: CA }, { url: FULL, env: CA }],
    ['checks the host name', { url: 'sslmode=prefer', home: 'ca' }, { url: FULL, env: CA }],
    ['checks the host name', { url: 'sslmode=allow', home: 'ca' }, { url: FULL, env: CA }],
    ['checks the host name', { url: 'ssl=true', home: 'ca' }, { url: FULL, env: CA }],
    ['checks the host name', { url: 'requiressl=1', home: 'ca' }, { url: FULL, env: CA }],
    ['checks the host name', { env: { ...CA, PGREQUIRESSL: '1' } }, { url: FULL, env: CA }],
    ['checks the host name', { env: { ...CA, PGSSLMODE: 'require' } }, { url: FULL, env: CA }],
    [
      'checks the host name',
      { url: `${REQUIRE}&sslrootcert=./private.pem` },
      { url: FULL, env: CA },
    ],
    ["defaults to Node's CAs", { url: FULL }, WITH_PUBLIC],
    ["defaults to Node's CAs", { url: REQUIRE }, WITH_PUBLIC],
    ['verifies fully', { url: REQUIRE, env: { NODE_TLS_REJECT_UNAUTHORIZED: '0' } }, WITH_PUBLIC],
    ["defaults to Node's CAs", { env: { PGSSLMODE: 'require' } }, WITH_PUBLIC],
    ['verifies fully', { url: `${REQUIRE}&sslrootcert=system`, home: 'crl', env: CA }, WITH_PUBLIC],
    ["defaults to Node's CAs", { url: `${REQUIRE}&sslRootCert=./private.pem` }, WITH_PUBLIC],
    ['verifies fully', { url: `${REQUIRE}&channel_binding=require` }, WITH_PUBLIC],
    ['verifies fully', { url: REQUIRE, env: { PGCHANNELBINDING: 'require' } }, WITH_PUBLIC],
    ["defaults to Node's CAs", { url: 'ssl=require' }, WITH_PUBLIC],
    ["defaults to Node's CAs", { url: `${FULL}&ssl=no-verify` }, WITH_PUBLIC],
    ['uses no TLS', { url: 'sslMode=disable' }, { url: 'sslmode=disable' }],
    ['verifies fully', { url: REQUIRE, env: { PGSSLROOTCERT: 'system' } }, WITH_PUBLIC],
    ['verifies fully', { env: { PGSSLROOTCERT: 'system' } }, WITH_PUBLIC],
    ['verifies nothing', { url: 'sslmode=no-verify', home: 'crl' }, { url: REQUIRE }],
    [
      'verifies nothing',
      { url: 'ssl=no-verify', env: { ...CA, PGSSLMODE: 'verify-ca' } },
      { url: REQUIRE },
    ],
    [
      'uses no TLS',
      { url: 'sslmode=disable', env: { PGSSLROOTCERT: 'system' } },
      { url: 'sslmode=disable' },
    ],
    ['uses no TLS', { url: 'ssl=0', env: { PGSSLMODE: 'require' } }, { url: 'sslmode=disable' }],
    ['needs the file', { url: REQUIRE, env: { PGSSLROOTCERT: './missing' } }, NONE],
    ['needs the file', { url: `${REQUIRE}&sslrootcert=./missing` }, NONE],
    ['needs the file', { url: `${REQUIRE}&sslcrl=./missing`, env: CA }, NONE],
    ['needs the file', { url: `${REQUIRE}&sslcrl=./empty`, env: CA }, NONE],
  ])('unlike psql, %s for %j', async (_, setup, equivalent) => {
    expect(await ofJournal(setup)).toEqual(await ofPsql(equivalent));
  });

  it('has servers that psql tells apart', async () => {
    expect(await ofPsql({ url: REQUIRE })).toEqual(Object.keys(CERTIFICATES));
    expect(await ofPsql({ url: REQUIRE, env: CA })).toEqual(['good', 'misnamed', 'revoked']);
    expect(await ofPsql({ url: FULL, home: 'crl' })).toEqual(['good']);
    expect(await ofPsql(WITH_PUBLIC)).toEqual(['wellKnown']);
  });

  it('reads the CRL again for each connection', async () => {
    const crl = folder.file('changing.crl');
    writeFileSync(crl, readFileSync(folder.file('outdated.crl')));
    const url = urlOf('revoked', { url: `${FULL}&sslrootcert=./private.pem&sslcrl=${crl}` });
    const opened = await connectTo(url, 'mesh', { acceptsStandby: true });
    stack.defer(() => opened.close());
    await opened.query('SELECT');

    writeFileSync(crl, readFileSync(folder.file('private.crl')));
    opened.reconnect();
    await expect(opened.query('SELECT')).rejects.toMatchObject({ code: 'CERT_REVOKED' });
  });

  it("applies an app's variables when the mesh reads its journal", async () => {
    await using world = await meshWorld();
    const mesh = await world.start({ nodes: 1 });
    put(folder.file('app'), {
      'server.js':
        "require('node:http').createServer((_, response) => response.end()).listen(process.env.PORT);",
      'mesh.json': '{ "health": { "stableMs": 0 } }',
      'certs/ca.pem': readFileSync(folder.file('private.pem')),
    });
    await deployFolder(mesh, { app: 'hello', folder: folder.file('app') });
    const failureWith = async (env) => {
      await mesh.configure({ app: 'hello', env });
      return mesh.actors({ app: 'hello', method: 'overview', args: [] }).catch(String);
    };

    expect(await failureWith({ DATABASE_URL: `${urls.impostor}?${REQUIRE}` })).toMatch(
      /self-signed/,
    );
    expect(await failureWith({ PGSSLROOTCERT: 'ca.pem' })).toMatch(/ENOENT/);

    expect(await failureWith({ PGSSLROOTCERT: 'certs/ca.pem' })).toMatch(/self-signed/);
    // The reader gets as far as the tables, which do not exist.
    expect(await failureWith({ DATABASE_URL: `${urls.good}?${FULL}` })).toMatch(
      /no keyed actor tables/,
    );
  });
});
