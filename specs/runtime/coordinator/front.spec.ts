/** @module-tag slow */
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import http2 from 'node:http2';
import { describe, expect, it } from 'vitest';
import { Secret } from '../../../actors/coordinator/secret.ts';
import { attestedConnect } from '../../../runtime/coordinator/attested-tls/connect.ts';
import { createFront } from '../../../runtime/coordinator/front.ts';
import {
  connectMeshApi,
  connectUserApi,
  createRecoveryTransport,
} from '../../../runtime/coordinator/rpc/client.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import {
  CLIENT_SPORE,
  SERVER_SPORE,
  clientIdentity,
  issuerOf,
  validator,
} from '../../support/attest/attested-world.ts';
import { rpcWorld } from '../../support/attest/rpc-world.ts';
import {
  CoordinatorWorld,
  WORKLOAD_IDENTITY,
  provenAs,
  COORDINATOR_IDENTITY,
} from '../../support/coordinator/coordinator-world.ts';
import { until } from '../../support/until.ts';
import { CoordinatorFlows } from '../../../runtime/coordinator/coordinator-flows.ts';

const { signal } = new AbortController();
const coded = (code) => ({ code: `MESH_ERR_${code}` });
const own = { identity: clientIdentity, clock: systemClock };
/** Evidence is checked for real; it then counts as that of the node which the manifest names. */
const validate = async (...given) => provenAs((await validator.validate(...given)).identity);
const validators = { validatorFor: () => ({ validate }) };

/** A Coordinator under a virtual clock, behind a real port. */
async function front({ isSet = true, ...options } = {}) {
  const world = new CoordinatorWorld();
  const member = await world.add({ wrap: (ports) => ({ ...ports, validators }) });
  const previous = isSet ? (await world.until(member.set())).transition : null;
  const { open, counts } = createFront({
    host: '127.0.0.1',
    port: 0,
    ports: member.ports,
    issuer: issuerOf(SERVER_SPORE),
    userApi: {},
    flows: new CoordinatorFlows('front', { snapshotOf: () => undefined }, 'coordinator'),
    limits: { handshakeTimeoutMs: 60_000 },
    onRefused: () => undefined,
    ...options,
  });
  const { host, port, drain } = await open();
  const as = (identity = WORKLOAD_IDENTITY) => ({
    ...own,
    host,
    port,
    validator,
    issuer: issuerOf(identity),
  });
  return {
    world,
    member,
    previous,
    counts,
    drain,
    as,
    user: () => connectUserApi({ ...own, host, port }),
    [Symbol.asyncDispose]: async () => {
      const drained = drain(0);
      await world.advance(0);
      await drained;
      await world[Symbol.asyncDispose]();
    },
  };
}

/** Begins a call by hand. `finish` sends its empty request; the answer is held back while `window` is 0. */
async function begin(at, window = 65_535) {
  const { socket } = await attestedConnect(at.as());
  const settings = { initialWindowSize: window };
  const session = http2.connect('https://mesh', { createConnection: () => socket, settings });
  await once(
    session.on('error', () => undefined),
    'localSettings',
  );
  const stream = session.request({
    ':method': 'POST',
    ':path': '/meshapi.MeshAPI/NewMeshCert',
    'content-type': 'application/grpc',
  });
  stream.on('error', () => undefined).resume();
  // A ping may overtake the headers; the second one cannot.
  for (let ping = 0; ping < 2; ping++) await new Promise((resolve) => session.ping(resolve));
  return { finish: () => stream.end(Buffer.alloc(5)) };
}

/** Clients that stop in that step. */
const STALLS = {
  handshake: (at) =>
    new Promise((asked) => {
      const issue = () => new Promise(() => asked());
      void attestedConnect({ ...at.as(), issuer: { issue } });
    }),
  request: (at) => begin(at),
  reply: async (at) => once((await begin(at, 0)).finish(), 'response'),
};

describe('NewMeshCert', () => {
  it('returns the leaf, chain, roots and secret for the attested identity and TLS key', async () => {
    await using at = await front();
    await using client = await connectMeshApi(at.as());
    const response = await client.meshApi.newMeshCert({});
    const { authority, engine } = at.member.ports.cell.take();
    const leaf = new X509Certificate(response.certChain[0]);
    expect(leaf.checkPrivateKey(clientIdentity.privateKey)).toBe(true);
    expect(leaf.subjectAltName).toBe(
      'DNS:hello.mesh.local, IP Address:127.0.0.1, URI:spiffe://mesh.local/workload/hello',
    );
    expect(response).toMatchObject({
      certChain: [expect.anything(), authority.intermediateCertificate],
      rootCaCert: authority.rootCertificate,
      meshCaCert: authority.meshCertificate,
      workloadSecret: new Uint8Array(engine.workloadSecret('hello').reveal()),
    });
    await until(() => at.counts().open === 0);
    expect([at.counts().issued, at.counts().refusals]).toEqual([1, {}]);
  });

  it('is refused before the handshake by a Coordinator that has no state', async () => {
    await using at = await front({ isSet: false });
    await expect(connectMeshApi(at.as())).rejects.toMatchObject({
      ...coded('TRANSPORT_PEER_REFUSED'),
      details: coded('COORDINATOR_NO_MANIFEST'),
    });
  });

  it('refuses bad evidence and an identity without a policy, each with its code', async () => {
    await using at = await front();
    const issuer = { issue: async () => ({ type: '1.2', bytes: Buffer.of(1) }) };
    const unproven = connectMeshApi({ ...at.as(), issuer });
    await expect(unproven).rejects.toMatchObject({ details: coded('ATTEST_TYPE') });
    await using client = await connectMeshApi(at.as('ee'.repeat(32)));
    const asked = client.meshApi.newMeshCert({});
    await expect(asked).rejects.toMatchObject(coded('COORDINATOR_NOT_AUTHORISED'));
    await until(() => at.counts().open === 0);
    expect(at.counts().refusals).toEqual({
      MESH_ERR_ATTEST_TYPE: 1,
      MESH_ERR_COORDINATOR_NOT_AUTHORISED: 1,
    });
  });

  it.each(Object.keys(STALLS))('times out a slow %s after ten seconds', async (step) => {
    await using at = await front();
    await STALLS[step](at);
    await at.world.advance(9_999);
    expect(at.counts().refusals).toEqual({});
    await at.world.advance(1);
    expect(at.counts().refusals).toEqual({ [`slow_${step}`]: 1 });
  });

  it.each(['replaced', 'stale'])('issues no certificate if the state is %s', async (how) => {
    await using at = await front();
    const setter = how === 'stale' ? await at.world.add() : at.member;
    await at.world.advance(20_000);
    await STALLS.handshake(at);
    const { finish } = await STALLS.request(at);
    await at.world.until(setter.set({ previous: at.previous }));
    const [trailers] = await once(finish(), 'trailers');
    expect(trailers['grpc-status']).toBe('14');
    await until(() => at.counts().open === 0);
    expect(at.counts()).toMatchObject({ issued: 0, refusals: { state_changed: 2 } });
  });
});

describe('Recover', () => {
  const recover = (from, authorise = () => undefined, aborted = signal) =>
    createRecoveryTransport({ ...from, addressOf: () => from }).recover(
      'peer',
      { validator, authorise },
      aborted,
    );

  it('sends the state only to another Coordinator', async () => {
    await using at = await front();
    const seen = [];
    const given = await recover(at.as(COORDINATOR_IDENTITY), ({ identity }) => seen.push(identity));
    expect([seen, given.transition, given.generation]).toEqual([[SERVER_SPORE], at.previous, 1]);
    expect(given.seed).toBeInstanceOf(Secret);
    expect([...given.seed.reveal()]).toEqual([...at.member.ports.cell.take().engine.seed.reveal()]);
    await expect(recover(at.as())).rejects.toMatchObject(coded('COORDINATOR_NOT_AUTHORISED'));
    // Who hangs up is not refused.
    await until(() => at.counts().open === 0);
    expect(at.counts().refusals).toEqual({});
  });

  it('sends no request to an unauthorized peer, and rejects an invalid state', async () => {
    let asked = 0;
    await using rpc = await rpcWorld({ meshApi: { recover: async () => (asked++, {}) } });
    const from = { ...own, ...rpc.world.listener, issuer: issuerOf(CLIENT_SPORE) };
    await expect(recover(from, () => expect.fail('no such role'))).rejects.toThrow('no such role');
    const enough = AbortSignal.abort(new Error('enough'));
    await expect(recover(from, undefined, enough)).rejects.toThrow('enough');
    expect(asked).toBe(0);
    await expect(recover(from)).rejects.toMatchObject(coded('RPC_PROTOCOL'));
  });
});

describe('a front with a call in flight', () => {
  async function calling(rpcLimits = {}) {
    const [asked, response] = [Promise.withResolvers(), Promise.withResolvers()];
    const getStatus = () => (asked.resolve(), response.promise);
    const at = await front({ userApi: { getStatus }, rpcLimits });
    const outcome = (await at.user()).userApi.getStatus({}).catch((error) => error);
    await asked.promise;
    return { ...at, outcome, answer: () => response.resolve({ state: 'ready' }) };
  }

  it('evicts idle unattested connections for new ones, but never one with an active call', async () => {
    await using at = await calling({ plainConnectionsMax: 2 });
    for (let idle = 0; idle < 5; idle++) await at.user();
    await until(() => at.counts().open === 2);
    await using agent = await connectMeshApi(at.as());
    expect(agent.peer.identity).toBe(SERVER_SPORE);
    at.answer();
    expect(await at.outcome).toMatchObject({ state: 'ready' });
  });

  it('finishes the call during a drain, and accepts no new connections', async () => {
    await using at = await calling();
    const drained = at.drain(10_000);
    await expect(at.user()).rejects.toMatchObject(coded('TRANSPORT_CONNECT'));
    at.answer();
    expect(await at.outcome).toMatchObject({ state: 'ready' });
    await drained;
  });

  it('cancels the call at the drain deadline', async () => {
    await using at = await calling();
    await Promise.all([at.drain(50), at.world.advance(50)]);
    expect(await at.outcome).toMatchObject(coded('RPC_UNAVAILABLE'));
  });
});
