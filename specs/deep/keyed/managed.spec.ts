/** What a managed PostgreSQL service needs: its own certificate, and quiet connections. */
import { execa } from 'execa';
import pg from 'pg';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import { postgresJournal, startTree } from '../../../runtime/index.ts';
import { itemsOf, shopOf } from '../../support/keyed/shop.ts';
import { needs } from '../../support/needs.ts';
import { startPostgres, unprivileged } from '../../support/postgres.ts';
import { scratch } from '../../support/scratch.ts';
import { until } from '../../support/until.ts';

describe('a server with a self-signed certificate', needs('postgres', 'openssl'), () => {
  const stack = new AsyncDisposableStack();
  let server;
  let folder;
  const start = (url, idleMs?, logger = () => {}) =>
    startTree(shopOf({ keyed: { sleepAfterMs: 0 } }), {
      journal: postgresJournal({ url, idleMs }),
      logger,
    });

  beforeAll(async () => {
    folder = stack.use(scratch());
    for (const name of ['own', 'other']) {
      const request = `openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=${name} -keyout ${name}.key -out ${name}.pem`;
      const [program, ...args] = [...unprivileged(folder.path), ...request.split(' ')];
      await execa(program, args, { cwd: folder.path });
    }
    const settings = {
      ssl: 'on',
      ssl_cert_file: folder.file('own.pem'),
      ssl_key_file: folder.file('own.key'),
    };
    server = stack.use(await startPostgres({ settings }));
  });
  afterAll(() => stack.disposeAsync());

  it('encrypts with sslmode=no-verify, and loses all connections of an idle process', async () => {
    using emitWarning = vi.spyOn(process, 'emitWarning');
    const logger = vi.fn();
    const admin = stack.adopt(new pg.Pool({ connectionString: server.url }), () => admin.end());
    const sql = `SELECT DISTINCT ssl FROM pg_stat_ssl JOIN pg_stat_activity USING (pid) WHERE application_name = 'mycelium'`;
    const tree = stack.adopt(await start(`${server.url}?sslmode=no-verify`, 500, logger), () =>
      tree.stop(),
    );
    await itemsOf(tree, 'shop/order/1');
    expect((await admin.query(sql)).rows).toEqual([{ ssl: true }]);

    await until(async () => (await admin.query(sql)).rows.length === 0);
    expect(await itemsOf(tree, 'shop/order/1')).toEqual([]);
    const warnings = logger.mock.calls.flat().filter(({ level }) => level === 'warn');
    expect(warnings).toEqual([]);
    expect(emitWarning).not.toHaveBeenCalled();
  });

  it.each([
    ['sslrootcert', (url) => `${url}?sslmode=require`],
    ['sslmode=no-verify', (url) => `${url}?sslmode=require`],
    ['require_auth', (url) => `${url}?require_auth=scram-sha-256`],
    ['PGSSLKEY', (url) => `${url}?sslcert=${folder.file('own.pem')}`],
    ['sslrootcert', (url) => `${url}?sslmode=verify-full`],
    ['sslrootcert', (url) => `${url}?sslmode=require&sslrootcert=${folder.file('other.pem')}`],
    ['host name', (url) => `${url}?sslmode=verify-full&sslrootcert=${folder.file('own.pem')}`],
    ['sslcrl', (url) => `${url}?sslmode=verify-full&sslcrl=${folder.file('own.pem')}`],
    ['Create the database', (url) => `${url}2`],
    ['role exists', (url) => url.replace('mesh@', 'nobody@')],
  ])('refuses a wrong URL with a hint that mentions: %s', async (term, change) => {
    using _ = vi.spyOn(process, 'emitWarning').mockReturnValue();
    await expect(start(change(server.url))).rejects.toMatchObject({
      code: 'MESH_ERR_CLUSTER_UNAVAILABLE',
      hint: expect.stringContaining(term),
    });
  });
});
