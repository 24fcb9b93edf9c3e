/** A server of both services behind a real listener, with handlers that a spec may replace. */
import { createHash } from 'node:crypto';
import { SERVER_SPORE, attestedWorld, issuerOf, validator } from './attested-world.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { createAnswerer } from '../../../runtime/coordinator/rpc/answerer.ts';
import {
  createRpcServer,
  type MeshApiHandlers,
  type RpcServerOptions,
  type RpcSession,
  type UserApiHandlers,
} from '../../../runtime/coordinator/rpc/server.ts';
import type { ListenOptions } from '../../../runtime/coordinator/attested-tls/listener.ts';

const sha256 = (data: Uint8Array): Buffer => createHash('sha256').update(data).digest();
const bytes = (length: number, fill: number): Buffer => Buffer.alloc(length, fill);

const meshApi: MeshApiHandlers = {
  newMeshCert: async (_, { peer }) => ({
    meshCaCert: bytes(8, 1),
    certChain: [Buffer.from(peer.attested.publicKey)],
    rootCaCert: Buffer.from(peer.attested.identity),
  }),
  recover: async () => ({
    seed: bytes(64, 1),
    salt: bytes(32, 2),
    meshCaKey: bytes(8, 3),
    transitionHash: bytes(32, 4),
    generation: 7n,
  }),
};
const userApi: UserApiHandlers = {
  setManifest: async ({ manifest }, { peer }) => ({
    rootCaCert: manifest,
    transitionHash: peer.publicKey ? sha256(peer.publicKey) : Buffer.of(),
  }),
  confirmSeedShares: async () => ({}),
  restoreHistory: async () => ({}),
  getManifests: async () => ({ manifests: [bytes(3, 5)] }),
  recover: async () => ({ generation: 9n }),
  getStatus: async () => ({ state: 'ready' }),
};

export type RpcWorld = Awaited<ReturnType<typeof rpcWorld>>;

export async function rpcWorld(
  options: {
    readonly meshApi?: Partial<MeshApiHandlers>;
    readonly userApi?: Partial<UserApiHandlers>;
    readonly limits?: RpcServerOptions['limits'];
    readonly listen?: Partial<ListenOptions>;
  } = {},
) {
  const refused: unknown[] = [];
  const sessions: RpcSession[] = [];
  const server = createRpcServer({
    meshApi: { ...meshApi, ...options.meshApi },
    userApi: { ...userApi, ...options.userApi },
    clock: systemClock,
    ...(options.limits && { limits: options.limits }),
    onRefused: (method, error) => refused.push([method, error]),
  });
  const world = await attestedWorld({
    onConnection: (connection) => {
      connection.attest(validator).then(
        (attested) => sessions.push(server.serve(connection.socket, { attested })),
        (error) => world.outcomes.push(error),
      );
    },
    onPlain: ({ socket, publicKey }) => {
      const own = options.listen?.identity?.publicKey;
      const answerer =
        own && createAnswerer(socket, { issuer: issuerOf(SERVER_SPORE), publicKey: own });
      const peer = { ...(publicKey && { publicKey }), ...(answerer && { answerer }) };
      sessions.push(server.serve(socket, peer));
    },
    ...options.listen,
  });
  return {
    world,
    server,
    sessions,
    /** Calls that were refused: method and code. */
    refused,
    [Symbol.asyncDispose]: async () => {
      server.close();
      await world[Symbol.asyncDispose]();
    },
  };
}
