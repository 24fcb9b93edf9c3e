import { execFileSync } from 'node:child_process';
import { hash, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect } from 'node:http2';
import { buffer, text } from 'node:stream/consumers';
import { describe, expect, it } from 'vitest';
import { WebSocket, WebSocketServer } from 'ws';
import { gateFields } from '../../../../machines/workload/gate.schema.ts';
import { Gate } from '../../../../runtime/edge/gate/gate.ts';
import { run } from '../../../../runtime/edge/gate/htpasswd.worker.ts';
import { addressList } from '../../../../runtime/edge/origin.ts';
import { needs } from '../../../support/needs.ts';
import { until } from '../../../support/until.ts';
import { codeIn, getAt, startEdgeFor, statusesOf } from '../edge-world.ts';

const basicAuth = [`ann:{SHA}${hash('sha1', 'open:sesame', 'base64')}`];
const authorization = `Basic ${btoa('ann:open:sesame')}`;
const as = (login = 'ann:open:sesame') => `Authorization: Basic ${btoa(login)}\r\n`;
const hashBody = (request, response) =>
  void buffer(request).then((body) => response.end(hash('sha256', body)));
const gated = (settings = {}) => startEdgeFor(hashBody, {}, { gate: { basicAuth }, ...settings });

describe('password hashes', () => {
  it.each(['$apr1', '$1$salt', '$5$salt', '$6$rounds=1001$salt', `$2y$04$${'.'.repeat(22)}`])(
    'match those of other programs for %s',
    needs('openssl'),
    (salt) => {
      for (const password of ['a', 'größe'.repeat(10)]) {
        const [file, ...args] =
          salt === '$apr1'
            ? ['openssl', 'passwd', '-apr1', password]
            : ['perl', '-e', 'print crypt(shift, shift)', password, salt];
        const stored = execFileSync(file, args, { encoding: 'utf8' }).trim();
        expect(gateFields.basicAuth.safeParse([`ann:${stored}`]).success).toBe(true);
        expect([run({ password, stored }), run({ password: 'b', stored })]).toEqual([true, false]);
      }
    },
  );

  it.each([[[]], [['ann:swordfish']], [[`ann:$2y$31$${'a'.repeat(53)}`]], [true]])(
    'are refused as %j, without repeating them',
    (value) => expect(gateFields.basicAuth.safeParse(value).error.message).not.toContain('ann:'),
  );
});

describe('Gate', () => {
  it('throttles new guesses from one network, but not repeated ones or other clients', async () => {
    const gate = new Gate({ basicAuth });
    for (let count = 0; count < 20; count++)
      expect(await gate.check('2001:db8::1', as('ann:old'), 0)).toBe('password');
    for (let count = 1; count < 10; count++)
      expect(await gate.check(`2001:db8::${count}`, as(`ann:${count}`), 0)).toBe('password');

    expect(await gate.check('192.0.2.1', as(), 0)).toBe('admitted');
    expect(gate.check('2001:db8::1', as(), 1_999)).toBe('throttled');
    expect(gate.check('2001:db8::1', as(), 2_000)).toBe('admitted');
  });

  it('keeps admitting a user whose address guesses the passwords of others', async () => {
    const gate = new Gate({ basicAuth });
    expect(await gate.check('192.0.2.2', as(), 0)).toBe('admitted');
    for (let count = 0; count < 10; count++) await gate.check('192.0.2.2', as(`root:${count}`), 0);
    expect(gate.check('192.0.2.2', as('root:10'), 0)).toBe('throttled');
    expect(gate.check('192.0.2.2', as(), 0)).toBe('admitted');

    // Guesses that are refused without hashing still count against their user.
    for (let count = 0; count < 10; count++)
      expect(gate.check('192.0.2.2', as(`ann:${count}`), 0)).toBe('throttled');
    expect(gate.check('192.0.2.2', as(), 0)).toBe('throttled');
  });

  it('does not count valid passwords, so that a whole office can sign in', async () => {
    const users = Array.from({ length: 20 }, (_, at) => `user${at}`);
    const gate = new Gate({ basicAuth: users.map((user) => basicAuth[0].replace('ann', user)) });
    for (const user of users)
      expect(await gate.check('192.0.2.3', as(`${user}:open:sesame`), 0)).toBe('admitted');
  });

  it.each([
    ['IPv4 addresses', (at) => `198.51.100.${at % 20}`],
    ['the networks of an IPv6 site', (at) => `2001:db8:1:${at}::1`],
  ])('checks a first login ahead of guesses from %s, at any app', async (_, addressOf) => {
    const [attacked, other] = [new Gate({ basicAuth }), new Gate({ basicAuth })];
    const order = [];
    const check = async (gate, address, login) => order.push(await gate.check(address, login, 0));
    await Promise.all([
      ...Array.from({ length: 60 }, (_, at) => check(attacked, addressOf(at), as(`ann:${at}`))),
      check(attacked, '192.0.2.4', as()),
      check(other, '192.0.2.5', as()),
    ]);

    // One guess was already on the thread, and 32 checks may wait.
    const hashed = order.filter((verdict) => verdict !== 'throttled');
    expect(hashed.slice(0, 3)).toEqual(['password', 'admitted', 'admitted']);
    expect(hashed).toHaveLength(33);
  });
});

describe('an app with a gate', () => {
  it('asks for the password on each route, and for each request of a connection', async () => {
    await using world = await gated({ hosts: [{ host: 'app.example', path: '/' }] });
    for (const host of ['app.example', 'app.localhost', 'a.test']) {
      const refused = await world.ask(getAt(host, '/app/'));
      expect(codeIn(refused)).toBe('MESH_ERR_EDGE_PASSWORD_REQUIRED');
      expect(refused).toContain('WWW-Authenticate: Basic ');
    }

    const requests = [as('ann:no'), as(), '', as('bob:open:sesame'), as()].map(
      (line) => `POST / HTTP/1.1\r\nHost: app.example\r\n${line}Content-Length: 2\r\n\r\nhi`,
    );
    const replies = await world.ask(requests.join('') + getAt('app.example'));
    expect(statusesOf(replies)).toEqual([401, 200, 401, 401, 200, 401]);
    expect(replies.split(hash('sha256', 'hi'))).toHaveLength(3);
  });

  it.each([false, true])(
    'holds an upload during the check (streamed: %s)',
    async (streamsRequests) => {
      const body = randomBytes(2e6);
      await using first = await gated({ streamsRequests });
      const upload = {
        method: 'POST',
        headers: { authorization },
        body: new Blob([body]).stream(),
        duplex: 'half',
      };
      const response = await fetch(`http://127.0.0.1:${first.port}/app/`, upload);
      expect(await response.text()).toBe(hash('sha256', body));

      await using second = await gated({ streamsRequests });
      const session = connect(`http://127.0.0.1:${second.port}`);
      const streams = [{ authorization }, {}].map((headers) =>
        text(
          session
            .request({ ':method': 'POST', ':path': '/app/', ...headers })
            .end(headers.authorization && body),
        ),
      );
      const [admitted, refused] = await Promise.all(streams).finally(() => session.destroy());
      expect([admitted, codeIn(refused)]).toEqual([
        hash('sha256', body),
        'MESH_ERR_EDGE_PASSWORD_REQUIRED',
      ]);
    },
  );

  it('opens a WebSocket only with the password', async () => {
    await using world = await gated();
    new WebSocketServer({ server: world.upstream.server }).on('connection', (peer) =>
      peer.send('in'),
    );
    const url = `ws://127.0.0.1:${world.port}/app/`;
    await expect(once(new WebSocket(url), 'open')).rejects.toThrow('401');
    const socket = new WebSocket(url, { headers: { authorization } });
    expect(String((await once(socket, 'message'))[0])).toBe('in');
    socket.terminate();
  });

  it('requires a listed address too, which only a trusted proxy can report', async () => {
    const gate = { basicAuth, allowFrom: ['127.0.0.2', '2001:db8::/32'] };
    await using world = await startEdgeFor(
      hashBody,
      {},
      { gate, hosts: [{ host: 'a.test', path: '/' }] },
      { trustedProxies: addressList(['127.0.0.1']) },
    );
    const from = (address, lines) =>
      world
        .client(address)
        .send(getAt('a.test', '/', lines))
        .closed();
    const forwarded = `${as()}X-Forwarded-For: 2001:db8::7\r\n`;

    expect(codeIn(await from('127.0.0.3', forwarded))).toBe('MESH_ERR_EDGE_ADDRESS_DENIED');
    const replies = [
      from('127.0.0.1', forwarded),
      from('127.0.0.1', as()),
      from('127.0.0.2', as()),
      from('127.0.0.2', ''),
    ];
    expect((await Promise.all(replies)).flatMap(statusesOf)).toEqual([200, 403, 200, 401]);
  });

  it('gets no request that was already waiting when the gate became known', async () => {
    await using world = await gated();
    world.routes.publish('app', [], { waitMs: 60_000 });
    const reply = world.ask(getAt('app.localhost'));
    await until(() => world.routes.routeOf('app').counters.inFlight === 1);
    world.routes.publish('app', [world.upstream.target], { gate: { basicAuth }, waitMs: 60_000 });
    expect(statusesOf(await reply)).toEqual([503]);
  });
});
