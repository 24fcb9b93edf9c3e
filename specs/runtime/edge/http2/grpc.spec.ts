import {
  Server,
  credentials,
  status,
  Client,
  Metadata,
  ServerCredentials,
  type ServiceError,
  type StatusObject,
  type ServiceDefinition,
  type UntypedServiceImplementation,
} from '@grpc/grpc-js';
import { describe, expect, it } from 'vitest';
import { needs } from '../../../support/needs.ts';
import { until } from '../../../support/until.ts';
import { startPublic } from '../public-edge.ts';

// A gRPC service with one method of each kind; messages are bytes.

/** Messages as they are. */
const same = (bytes: Buffer): Buffer => bytes;
const method = (name: string, requestStream: boolean, responseStream: boolean) => ({
  path: `/echo.Echo/${name}`,
  requestStream,
  responseStream,
  requestSerialize: same,
  requestDeserialize: same,
  responseSerialize: same,
  responseDeserialize: same,
});

const ECHO = {
  unary: method('Unary', false, false),
  fails: method('Fails', false, false),
  metadata: method('Metadata', false, false),
  counts: method('Counts', false, true),
  both: method('Both', true, true),
} satisfies ServiceDefinition;

const ECHO_SERVICE: UntypedServiceImplementation = {
  unary: (call: { request: Buffer }, done: (error: null, reply: Buffer) => void) =>
    done(null, call.request),
  fails: (_: unknown, done: (error: object) => void) =>
    done({ code: status.NOT_FOUND, details: 'no such thing' }),
  metadata: (call: { metadata: Metadata }, done: (error: null, reply: Buffer) => void) =>
    done(null, Buffer.from(JSON.stringify(call.metadata.getMap()))),
  counts: (call: { write(one: Buffer): void; end(): void }) => {
    for (let count = 1; count <= 3; count++) call.write(Buffer.from(String(count)));
    call.end();
  },
  both: (call: NodeJS.ReadWriteStream) => {
    call.on('data', (one: Buffer) => call.write(one));
    call.on('end', () => call.end());
  },
};

/** Resolves with its port on 127.0.0.1. */
function startEcho(server: Server): Promise<number> {
  server.addService(ECHO, ECHO_SERVICE);
  return new Promise((resolve, reject) => {
    server.bindAsync('127.0.0.1:0', ServerCredentials.createInsecure(), (error, port) => {
      if (error) reject(error);
      else resolve(port);
    });
  });
}

async function start() {
  const world = await startPublic();
  const server = new Server();
  const port = await startEcho(server);
  const target = { instance: 'echo-1', app: 'app', host: '127.0.0.1', port } as const;
  const hosts = [{ host: 'a.test', path: '/' }];
  world.routes.publish('app', [{ ...target, protocol: 'h2c' }], { hosts, streamsRequests: true });
  const client = new Client(
    `127.0.0.1:${world.port}`,
    credentials.createSsl(Buffer.from(world.root)),
    { 'grpc.ssl_target_name_override': 'a.test', 'grpc.default_authority': 'a.test' },
  );
  return {
    ...world,
    client,
    server,
    call: (path: string, message: Buffer, metadata = new Metadata()) =>
      new Promise<Buffer>((resolve, reject) => {
        client.makeUnaryRequest(path, same, same, message, metadata, (error, reply) => {
          if (error) reject(error);
          else resolve(reply as Buffer);
        });
      }),
    async [Symbol.asyncDispose]() {
      client.close();
      server.forceShutdown();
      await world[Symbol.asyncDispose]();
    },
  };
}

describe('a gRPC service behind the edge', needs('openssl'), () => {
  it('serves consecutive calls, including large ones, over one connection', async () => {
    await using world = await start();
    for (const size of [0, 5, 1_000_000]) {
      const message = Buffer.alloc(size, 'x');
      expect((await world.call(ECHO.unary.path, message)).equals(message)).toBe(true);
    }
    const [route] = world.routes.snapshot();
    expect(route?.targets[0]).toMatchObject({ inFlight: 0, idleConnections: 1 });
  });

  it("reports a failed call's status in trailers", async () => {
    await using world = await start();
    await expect(world.call(ECHO.fails.path, Buffer.from('x'))).rejects.toMatchObject({
      code: status.NOT_FOUND,
      details: 'no such thing',
    });
    await expect(world.call('/no.Such/Call', Buffer.from('x'))).rejects.toMatchObject({
      code: status.UNIMPLEMENTED,
    });
  });

  it('receives metadata with underscores, unless it imitates another header', async () => {
    await using world = await start();
    const metadata = Metadata.fromHttp2Headers({
      tenant_id: '7',
      'remote-user': 'ann',
      remote_user: 'forged',
      x_forwarded_for: 'forged',
      remote_groups: 'forged',
      x_auth_request_user: 'forged',
    });
    const reply = String(await world.call(ECHO.metadata.path, Buffer.alloc(0), metadata));
    expect(reply).toContain('"tenant_id":"7"');
    expect(reply).not.toContain('forged');
  });

  it('sends and receives at the same time', async () => {
    await using world = await start();
    const call = world.client.makeBidiStreamRequest(ECHO.both.path, same, same);
    const received: string[] = [];
    call.write(Buffer.from('1'));
    call.on('data', (message: Buffer) => {
      received.push(message.toString());
      if (received.length < 3) call.write(Buffer.from(String(received.length + 1)));
      else call.end();
    });
    const end = await new Promise<StatusObject>((resolve) => void call.on('status', resolve));
    expect([received, end.code]).toEqual([['1', '2', '3'], status.OK]);
  });

  it("sees a client's cancellation, and the client sees the service's shutdown", async () => {
    await using world = await start();
    const open = () => {
      const call = world.client.makeBidiStreamRequest(ECHO.both.path, same, same);
      call.write(Buffer.from('1'));
      const ended = new Promise<ServiceError>((resolve) => void call.on('error', resolve));
      return { call, ended, begun: new Promise((resolve) => void call.once('data', resolve)) };
    };
    const first = open();
    await first.begun;
    first.call.cancel();
    await until(
      () => world.routes.inFlight('echo-1') === 0,
      'the end of the cancelled call at the instance',
    );
    const second = open();
    await second.begun;
    world.server.forceShutdown();
    expect((await second.ended).code).toBe(status.UNAVAILABLE);
  });
});
