/** @module-tag slow */
import { createHash, generateKeyPairSync } from 'node:crypto';
import { once } from 'node:events';
import http2 from 'node:http2';
import { create, toBinary } from '@bufbuild/protobuf';
import { describe, expect, it } from 'vitest';
import { coordinatorError } from '../../../../machines/coordinator/errors.ts';
import { createTlsIdentity } from '../../../../runtime/coordinator/attested-tls/tls-identity.ts';
import { createChallenge } from '../../../../runtime/coordinator/rpc/answerer.ts';
import { connectMeshApi, connectUserApi } from '../../../../runtime/coordinator/rpc/client.ts';
import { SetManifestRequestSchema } from '../../../../runtime/coordinator/rpc/generated/user-api.ts';
import {
  RequestMemory,
  guardedBody,
  hasFewFields,
} from '../../../../runtime/coordinator/rpc/server.ts';
import { fromStatus } from '../../../../runtime/coordinator/rpc/status.ts';
import { systemClock } from '../../../../runtime/system/clock.system.ts';
import {
  CLIENT_SPORE,
  SERVER_SPORE,
  clientIdentity,
  issuerOf,
  validator,
} from '../../../support/attest/attested-world.ts';
import { rpcWorld, type RpcWorld } from '../../../support/attest/rpc-world.ts';
import { errorWith } from '../../../support/thrown-code.ts';
import { until } from '../../../support/until.ts';

const otherRoot = createTlsIdentity(Date.now()).certificates;
const { signal } = new AbortController();
const coded = (code: string) => expect.objectContaining({ code });
const meshClient = ({ world: { listener } }: RpcWorld) =>
  connectMeshApi({
    host: listener.host,
    port: listener.port,
    identity: clientIdentity,
    issuer: issuerOf(CLIENT_SPORE),
    validator,
    clock: systemClock,
  });
const userClient = ({ world: { listener } }: RpcWorld, own = {}) =>
  connectUserApi({ host: listener.host, port: listener.port, clock: systemClock, ...own });

describe('connectMeshApi', () => {
  it('calls both services on an attested connection', async () => {
    await using rpc = await rpcWorld();
    await using client = await meshClient(rpc);
    expect(client.peer.identity).toBe(SERVER_SPORE);
    const response = await client.meshApi.newMeshCert({});
    expect(Buffer.from(response.rootCaCert).toString()).toBe(CLIENT_SPORE);
    expect(response.certChain).toEqual([new Uint8Array(clientIdentity.publicKey)]);
    expect(response.workloadSecret).toBeUndefined();
    expect((await client.meshApi.recover({})).generation).toBe(7n);
    expect((await client.userApi.getManifests({})).manifests).toEqual([new Uint8Array(3).fill(5)]);
  });

  it("rejects with the server's error, including its code, hint and retry fields", async () => {
    await using rpc = await rpcWorld({
      meshApi: {
        newMeshCert: async () => {
          throw coordinatorError('MESH_ERR_COORDINATOR_NEEDS_RECOVERY', 'Asking: it is stale.', {
            retryAfterMs: 15_000,
          });
        },
      },
    });
    await using client = await meshClient(rpc);
    await expect(client.meshApi.newMeshCert({})).rejects.toMatchObject({
      code: 'MESH_ERR_COORDINATOR_NEEDS_RECOVERY',
      message: 'Asking: it is stale.',
      hint: coordinatorError('MESH_ERR_COORDINATOR_NEEDS_RECOVERY', '').hint,
      retryable: true,
      retryAfterMs: 15_000,
    });
  });

  it('hides the details of a server error that has no code', async () => {
    await using rpc = await rpcWorld({
      meshApi: {
        recover: async () => {
          throw new Error('a secret in a stack trace');
        },
      },
    });
    await using client = await meshClient(rpc);
    const failure = client.meshApi.recover({});
    await expect(failure).rejects.toEqual(coded('MESH_ERR_RPC_INTERNAL'));
    await expect(failure).rejects.not.toThrow(/secret/);
    expect(rpc.refused).toEqual([['meshapi.MeshAPI/Recover', expect.any(Error)]]);
  });

  it("cancels a call at the client's deadline, at the server's deadline, or on abort", async () => {
    const signals: AbortSignal[] = [];
    const never = async (_: unknown, { signal }: { signal: AbortSignal }): Promise<never> => {
      signals.push(signal);
      await once(signal, 'abort');
      throw signal.reason;
    };
    await using rpc = await rpcWorld({
      meshApi: { recover: never },
      limits: { callTimeoutMs: 150 },
    });
    await using client = await meshClient(rpc);
    const { recover } = client.meshApi;
    await expect(recover({}, { timeoutMs: 40 })).rejects.toEqual(coded('MESH_ERR_RPC_DEADLINE'));
    await expect(recover({})).rejects.toEqual(coded('MESH_ERR_RPC_DEADLINE'));
    const given = new AbortController();
    const calling = recover({}, { signal: given.signal });
    given.abort();
    await expect(calling).rejects.toEqual(coded('MESH_ERR_RPC_UNAVAILABLE'));
    await until(() => signals.every(({ aborted }) => aborted));
  });

  it('rejects with MESH_ERR_RPC_UNAVAILABLE after the connection closes', async () => {
    await using rpc = await rpcWorld();
    await using client = await meshClient(rpc);
    await client.meshApi.newMeshCert({});
    rpc.sessions[0]?.destroy();
    await until(() => rpc.server.sessions === 0);
    await expect(client.meshApi.newMeshCert({})).rejects.toEqual(coded('MESH_ERR_RPC_UNAVAILABLE'));
  });

  it('queues calls beyond concurrentCallsMax', async () => {
    let running = 0;
    let most = 0;
    const gate = Promise.withResolvers<void>();
    await using rpc = await rpcWorld({
      limits: { concurrentCallsMax: 4 },
      meshApi: {
        recover: async () => {
          most = Math.max(most, ++running);
          await gate.promise;
          running--;
          return {};
        },
      },
    });
    await using client = await meshClient(rpc);
    await client.meshApi.newMeshCert({});
    const calls = Array.from({ length: 20 }, () => client.meshApi.recover({}));
    await until(() => running === 4);
    gate.resolve();
    await Promise.all(calls);
    expect(most).toBe(4);
  });
});

describe('connectUserApi', () => {
  it('attests the Coordinator with evidence that is bound to this TLS session', async () => {
    const identity = createTlsIdentity(Date.now());
    await using rpc = await rpcWorld({ listen: { identity } });
    await using client = await userClient(rpc);
    expect(await client.attest(validator)).toMatchObject({ identity: SERVER_SPORE });
    const short = client.userApi.getEvidence({ nonce: new Uint8Array(31) });
    await expect(short).rejects.toEqual(coded('MESH_ERR_TRANSPORT_NONCE'));
    await using other = await userClient(rpc);
    const relayed = other.attest(validator);
    // What was made on one session proves nothing on another.
    const { type, evidence, nonce } = await client.userApi.getEvidence({
      nonce: new Uint8Array(32),
    });
    await relayed;
    const socket = await rpc.world.tls({ ALPNProtocols: ['h2'] });
    const challenge = createChallenge(socket, identity.publicKey);
    const replay = challenge.appraise({ type, bytes: evidence, nonce }, validator, signal);
    await expect(replay).rejects.toEqual(coded('MESH_ERR_ATTEST_REPORT_DATA'));
  });

  it("authenticates with a seed share owner's RSA key, but only if it has the private key", async () => {
    await using rpc = await rpcWorld();
    const owner = generateKeyPairSync('rsa', { modulusLength: 2048 });
    const identity = createTlsIdentity(Date.now(), owner.privateKey);
    await using client = await userClient(rpc, { identity });
    const { transitionHash } = await client.userApi.setManifest({ manifest: Buffer.from('{}') });
    expect(Buffer.from(transitionHash)).toEqual(
      createHash('sha256').update(identity.publicKey).digest(),
    );
    const stranger = generateKeyPairSync('rsa', { modulusLength: 2048 });
    // TLS itself refuses a certificate whose key is another one of its kind, …
    await expect(
      userClient(rpc, { identity: { ...identity, privateKey: stranger.privateKey } }),
    ).rejects.toMatchObject({ code: 'ERR_OSSL_X509_KEY_VALUES_MISMATCH' });
    // … and leaves out one that it has no key for, so that the caller is nobody.
    const { privateKey } = createTlsIdentity(Date.now());
    await using anonymous = await userClient(rpc, { identity: { ...identity, privateKey } });
    const response = await anonymous.userApi.setManifest({ manifest: Buffer.from('{}') });
    expect(response.transitionHash).toHaveLength(0);
  });

  it('is identified by the key of its client certificate', async () => {
    await using rpc = await rpcWorld();
    await using client = await userClient(rpc, { identity: clientIdentity });
    const { transitionHash } = await client.userApi.setManifest({ manifest: Buffer.from('{}') });
    const digest = createHash('sha256').update(clientIdentity.publicKey).digest();
    expect(Buffer.from(transitionHash)).toEqual(digest);
    await using anonymous = await userClient(rpc);
    const response = await anonymous.userApi.setManifest({ manifest: Buffer.from('{}') });
    expect(response.transitionHash).toHaveLength(0);
  });

  it('rejects an oversized request or response', async () => {
    await using rpc = await rpcWorld({
      limits: { messageBytesMax: 1000 },
      userApi: { getManifests: async () => ({ manifests: [Buffer.alloc(2000)] }) },
    });
    await using client = await userClient(rpc);
    const large = client.userApi.setManifest({ manifest: Buffer.alloc(2000) });
    await expect(large).rejects.toEqual(coded('MESH_ERR_RPC_TOO_LARGE'));
    const response = client.userApi.getManifests({});
    await expect(response).rejects.toEqual(coded('MESH_ERR_RPC_TOO_LARGE'));
    await expect(client.userApi.setManifest({})).resolves.toHaveProperty('transitionHash');
  });

  it.each([
    ['many empty fields', 'SetManifest', Buffer.alloc(1024 * 1024, Buffer.of(0x12, 0))],
    ['more bytes than its method may have', 'GetStatus', Buffer.alloc(64 * 1024)],
  ])('refuses a request of %s before it is decoded, and ends its upload', async (_, name, body) => {
    await using rpc = await rpcWorld();
    const socket = await rpc.world.tls({ ALPNProtocols: ['h2'] });
    const session = http2.connect('https://mesh', { createConnection: () => socket });
    const stream = session.request({
      ':method': 'POST',
      ':path': `/userapi.UserAPI/${name}`,
      'content-type': 'application/grpc',
      te: 'trailers',
    });
    const prefix = Buffer.alloc(5);
    prefix.writeUInt32BE(body.length, 1);
    stream.on('error', () => undefined).resume();
    stream.end(Buffer.concat([prefix, body]));
    const [trailers] = await once(stream, 'trailers');
    expect(trailers).toMatchObject({ 'grpc-status': '8' });
    await until(() => stream.closed);
    session.destroy();
  });

  it.each(['recover', 'restoreHistory'])(
    'sends no seed with %s until the server is attested',
    async (name) => {
      const seeds = [];
      await using rpc = await rpcWorld({
        listen: { identity: createTlsIdentity(Date.now()) },
        userApi: { [name]: async ({ seed }) => (seeds.push(...seed), {}) },
      });
      await using client = await userClient(rpc);
      const send = (byte: number) => client.userApi[name]({ seed: Uint8Array.of(byte) });
      await expect(send(1)).rejects.toEqual(coded('MESH_ERR_RPC_UNATTESTED'));

      const distrusting = { ...validator, validate: () => Promise.reject(new Error('distrusted')) };
      await expect(client.attest(distrusting)).rejects.toThrow('distrusted');
      await expect(send(2)).rejects.toEqual(coded('MESH_ERR_RPC_UNATTESTED'));

      await client.attest(validator);
      await send(3);
      expect(seeds).toEqual([3]);
    },
  );

  it('trusts only the given roots', async () => {
    await using rpc = await rpcWorld({ listen: { identity: clientIdentity } });
    await expect(userClient(rpc, { roots: otherRoot })).rejects.toEqual(
      coded('MESH_ERR_TRANSPORT_TLS'),
    );
    await expect(userClient(rpc, { port: 1 })).rejects.toEqual(coded('MESH_ERR_TRANSPORT_CONNECT'));
  });

  it('fails with MESH_ERR_RPC_PROTOCOL if the server does not speak gRPC', async () => {
    const http = http2.createServer((_, response) => response.end('hello'));
    await using rpc = await rpcWorld({
      listen: { onPlain: ({ socket }) => void http.emit('connection', socket) },
    });
    await using client = await userClient(rpc);
    await expect(client.userApi.getStatus({})).rejects.toEqual(coded('MESH_ERR_RPC_PROTOCOL'));
  });

  it('resets a call whose request never ends', async () => {
    await using rpc = await rpcWorld({ limits: { callTimeoutMs: 50 } });
    const socket = await rpc.world.tls({ ALPNProtocols: ['h2'] });
    const session = http2.connect('https://mesh', { createConnection: () => socket });
    const stream = session.request({
      ':method': 'POST',
      ':path': '/userapi.UserAPI/SetManifest',
      'content-type': 'application/grpc',
      te: 'trailers',
    });
    stream.on('error', () => undefined).write(Buffer.of(0, 0, 0, 1, 0));
    await until(() => stream.closed);
    expect(stream.rstCode).toBe(http2.constants.NGHTTP2_CANCEL);
    session.destroy();
  });

  it('closes an idle connection', async () => {
    await using rpc = await rpcWorld({ limits: { idleTimeoutMs: 50 } });
    const socket = await rpc.world.tls({ ALPNProtocols: ['h2'] });
    const session = http2.connect('https://mesh', { createConnection: () => socket });
    await once(session, 'close');
    await until(() => rpc.server.sessions === 0);
  });
});

const message = toBinary(
  SetManifestRequestSchema,
  create(SetManifestRequestSchema, {
    manifest: new Uint8Array(70_000),
    policies: [new Uint8Array(3), new Uint8Array()],
    idempotencyKey: 'ab',
  }),
);

describe('hasFewFields', () => {
  it('counts the fields of a message', () => {
    expect([3, 4, 5].map((most) => hasFewFields(message, most))).toEqual([false, true, true]);
    expect(hasFewFields(new Uint8Array(), 0)).toBe(true);
  });

  it.each([
    ['a length beyond the end', [0x12, 5, 0]],
    ['a length that does not end', [0x12, 0xff, 0xff]],
    ['a group, which nests', [0x0b, 0x0b]],
    ['half of a fixed number', [0x0d, 1, 2]],
  ])('refuses %s', (_, bytes) => {
    expect(hasFewFields(Uint8Array.from(bytes), 100)).toBe(false);
  });
});

describe('guardedBody', () => {
  async function* pieces(...sizes: readonly number[]) {
    for (const size of sizes) yield new Uint8Array(size);
  }
  const read = async (body: AsyncIterable<Uint8Array>): Promise<number> => {
    let bytes = 0;
    for await (const piece of body) bytes += piece.length;
    return bytes;
  };
  const limits = { bytesMax: 10, fieldsMax: 10 };

  it('frees its memory whether the request is read or rejected', async () => {
    const memory = new RequestMemory(20);
    expect(await read(guardedBody(pieces(5), limits, memory))).toBe(5);
    const refusal = (body) =>
      read(guardedBody(body, limits, memory)).catch((error) => fromStatus(error, ''));
    expect(await refusal(pieces(5, 5, 6))).toEqual(errorWith('MESH_ERR_RPC_TOO_LARGE', '10 bytes'));
    expect(memory.take(20)).toBe(true);
    expect(await refusal(pieces(5))).toEqual(coded('MESH_ERR_RPC_UNAVAILABLE'));
    memory.free(20);
    expect(await read(guardedBody(pieces(5), limits, memory))).toBe(5);
  });
});
