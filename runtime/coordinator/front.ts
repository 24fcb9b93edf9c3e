/**
 * A Coordinator's listener and its MeshAPI. NewMeshCert has two steps:
 *
 * 1. `attest` takes the current state, validates the peer's evidence against its manifest, and attaches
 *    that state to the connection.
 * 2. `newMeshCert` issues a certificate from that state, for the attested identity and TLS key.
 *
 * Each step has a deadline. A connection is closed as soon as its state is outdated. Unattested clients
 * can only use UserAPI.
 */
import type { CoordinatorState } from '../../actors/coordinator/state-cell.ts';
import type { ProvenIdentity } from '../../actors/coordinator/ports/attestation.ts';
import type { Front, OpenFront } from '../../actors/coordinator/ports/front.ts';
import type { CoordinatorPorts, RecoverStep } from '../../actors/coordinator/ports/services.ts';
import { serveRecover } from '../../actors/coordinator/serve-requests.ts';
import { messageOf, coordinatorError } from '../../machines/coordinator/errors.ts';
import { policyFor, spiffeIdOf } from '../../machines/coordinator/mesh-manifest.schema.ts';
import type { TimerId } from '../../machines/kernel/clock.ts';
import { CodedError } from '../../machines/kernel/coded-error.ts';
import {
  listenTls,
  type AcceptedConnection,
  type ListenOptions,
  type TlsListener,
  type PlainConnection,
} from './attested-tls/listener.ts';
import { refuse, type AttestedPeer } from './attested-tls/exchange.ts';
import { createTlsIdentity, pemOf } from './attested-tls/tls-identity.ts';
import { authoritiesAt } from './x509/certificate-authority.ts';
import type { IssuedIdentity } from './client/identity-files.ts';
import type { ConnectionFlow, CoordinatorFlows } from './coordinator-flows.ts';
import type { CoordinatorView } from './coordinator-view.ts';
import { createAnswerer } from './rpc/answerer.ts';
import { rpcError } from './rpc/errors.ts';
import { RPC_LIMITS, type RpcLimits } from './rpc/limits.ts';
import {
  createRpcServer,
  type UserApiHandlers,
  type RpcSession,
  type MeshApiHandlers,
} from './rpc/server.ts';

export interface FrontOptions extends Pick<ListenOptions, 'host' | 'port' | 'issuer' | 'limits'> {
  readonly ports: CoordinatorPorts;
  /** This Coordinator's own identity, which selects its policy. */
  readonly proven: ProvenIdentity;
  readonly userApi: UserApiHandlers;
  readonly flows: Pick<CoordinatorFlows, 'accept'>;
  readonly rpcLimits?: Partial<RpcLimits>;
  /** Called for each certificate issued to a peer. Must not throw. */
  readonly onIssued?: (issued: ReturnType<typeof issueMeshCert>, to: ProvenIdentity) => void;
  /** Called for each refused connection or call. Must not throw. */
  readonly onRefused: (what: string, error: unknown) => void;
}

/** The state that attestation attaches to a connection. */
interface Connection {
  readonly state: CoordinatorState;
  readonly session: RpcSession;
  readonly flow: ConnectionFlow;
  /** Aborts with the reason passed to `end`. */
  readonly ended: AbortSignal;
  /** Starts the deadline of the next step. */
  readonly expect: (step: string) => void;
  /**
   * Closes the connection. `reason` is an error code, `slow_STEP`, `state_changed` or `closed`.
   * Later calls are ignored.
   */
  readonly end: (reason: string) => void;
  issued?: IssuedIdentity;
}

/** A front whose port is not open yet. */
export interface CoordinatorFront extends Front {
  /**
   * Issues a certificate to an in-process caller, without a connection. Throws the errors of
   * `issueMeshCert`.
   */
  readonly issue: (state: CoordinatorState, to: ProvenIdentity, key: Uint8Array) => IssuedIdentity;
  counts(): CoordinatorView['connections'];
  /** Closes the port, which stays open if its actor crashed and was not restarted. Idempotent. */
  close(): Promise<void>;
}

/**
 * The timeout for each of the handshake, request and reply. It allows ten round trips and a slow
 * verifier.
 */
const STEP_TIMEOUT_MS = 10_000;
/** The reasons that get their own counter. */
const REASON = /^(?:MESH_ERR_[A-Z0-9_]{1,64}|slow_[a-z]{1,16}|state_changed)$/;

/** Creates the front without opening its port. The TLS key is generated now and certified later. */
export function createFront(options: FrontOptions): CoordinatorFront {
  const { ports, issuer, userApi, proven } = options;
  const { cell, clock, validators } = ports;
  const limits = { ...RPC_LIMITS, ...options.rpcLimits };
  const identity = createTlsIdentity(clock.now());
  const own = { issuer, publicKey: identity.publicKey };
  const connections = new WeakMap<AttestedPeer, Connection>();
  const plain = new Set<RpcSession>();
  const refusals: Record<string, number> = {};
  let [issued, refused] = [0, 0];
  let listener: TlsListener | undefined;
  const meshApi: MeshApiHandlers = {
    newMeshCert: async (_, { peer }) =>
      connectionOf(peer.attested).flow.newMeshCert(() => newMeshCert(peer.attested)),
    recover: async (_, { peer }) =>
      connectionOf(peer.attested).flow.recover((onStep) => recover(peer.attested, onStep)),
  };
  const server = createRpcServer({ meshApi, userApi, clock, limits, onRefused });

  async function open(): Promise<OpenFront> {
    const opened = await listenTls({
      ...options,
      // A reopened front keeps the port that it was assigned.
      port: listener?.port ?? options.port,
      identity,
      clock,
      onConnection: (accepted) => void attest(accepted),
      onPlain: servePlain,
      onRefused: (error) => onRefused('connection', error),
    });
    listener = opened;
    return {
      host: opened.host,
      port: opened.port,
      ended: opened.closed,
      certify: (state) => {
        const { chain, spiffeId, notAfterMs } = issueMeshCert(state, proven, identity.publicKey);
        opened.renew({ ...identity, certificates: chain.map(pemOf).join('') });
        return { spiffeId, notAfterMs };
      },
      drain: async (deadlineMs) => {
        opened.retire();
        server.drain();
        const timer = clock.setTimeout(() => void opened.close(), deadlineMs);
        await opened.closed;
        clock.clearTimeout(timer);
      },
    };
  }

  /** Never rejects. A refused peer receives the error code. */
  async function attest(accepted: AcceptedConnection): Promise<void> {
    const { socket } = accepted;
    const closed = new AbortController();
    const stops: (() => void)[] = [];
    let session: RpcSession | undefined;
    let timer: TimerId;
    const end = (reason: string): void => {
      if (closed.signal.aborted) return;
      closed.abort(new Error(reason));
      clock.clearTimeout(timer);
      for (const stop of stops) stop();
      session?.close();
      const name = REASON.test(reason) ? reason : 'other';
      if (reason !== 'closed') refusals[name] = (refusals[name] ?? 0) + 1;
    };
    const expect = (step: string): void => {
      closed.signal.throwIfAborted();
      clock.clearTimeout(timer);
      timer = clock.setTimeout(() => end(`slow_${step}`), STEP_TIMEOUT_MS);
    };
    socket.once('close', () => end('closed'));
    const flow = options.flows.accept(socket);
    try {
      const state = cell.take();
      const check = (): void => {
        if (cell.current !== state || cell.published.status !== 'ready') end('state_changed');
      };
      stops.push(cell.onStatus(check), cell.onFact(check));
      expect('handshake');
      const validator = validators.validatorFor(state.manifest.referenceValues);
      flow.configured();
      const attested = await accepted.attest(validator, closed.signal);
      flow.attested(attested);
      const answerer = createAnswerer(socket, own);
      session = server.serve(socket, { attested, publicKey: attested.publicKey, answerer });
      connections.set(attested, { state, session, flow, ended: closed.signal, expect, end });
      expect('request');
    } catch (error) {
      flow.handshakeFailed(error);
      end(reasonOf(error));
      if (session) session.close();
      else refuse(socket, refusalOf(error));
    }
  }

  function connectionOf(peer: AttestedPeer): Connection {
    const connection = connections.get(peer);
    if (connection === undefined) throw new Error('An attested call has no connection.');
    return connection;
  }

  /** Each connection gets one certificate, and is closed once that is sent. */
  function newMeshCert(peer: AttestedPeer) {
    const connection = connectionOf(peer);
    const { state, session, ended, expect, end } = connection;
    try {
      ended.throwIfAborted();
      if (connection.issued === undefined) {
        connection.issued = issue(state, peer, peer.publicKey);
        expect('reply');
        session.close();
      }
    } catch (error) {
      end(reasonOf(error));
      throw refusalOf(error);
    }
    const { chain, meshAuthority, root, otherRoots = [], secret } = connection.issued;
    return {
      certChain: [...chain],
      meshCaCert: meshAuthority,
      rootCaCert: root,
      otherRootCaCerts: [...otherRoots],
      ...(secret && { workloadSecret: secret }),
    };
  }

  function issue(state: CoordinatorState, to: ProvenIdentity, key: Uint8Array): IssuedIdentity {
    const [authority = state.authority, ...others] = authoritiesAt(state, clock.now());
    const leaf = issueMeshCert({ ...state, authority }, to, key);
    options.onIssued?.(leaf, to);
    issued++;
    return {
      chain: leaf.chain,
      meshAuthority: authority.meshCertificate,
      root: authority.rootCertificate,
      otherRoots: others.map(({ rootCertificate }) => rootCertificate),
      secret: leaf.secret?.reveal(),
    };
  }

  /** The peer closes the connection after it receives the response. */
  function recover(peer: AttestedPeer, onStep: (step: RecoverStep) => void) {
    const trace: CoordinatorPorts['trace'] = (step, found) => {
      ports.trace?.(step, found);
      onStep(step);
    };
    const { seed, salt, meshKey, transition, generation } = serveRecover({ cell, trace }, peer);
    return {
      seed: seed.reveal(),
      salt: salt.reveal(),
      meshCaKey: meshKey.reveal(),
      transitionHash: Buffer.from(transition, 'hex'),
      generation: BigInt(generation),
    };
  }

  /**
   * Anyone can open unattested connections, so they have a separate limit and only evict each
   * other.
   */
  function servePlain({ socket, publicKey }: PlainConnection): void {
    const all = plain.size < limits.plainConnectionsMax ? [] : [...plain];
    const oldest = all.find(({ calls }) => calls === 0) ?? all[0];
    if (oldest && plain.delete(oldest)) oldest.destroy();
    const answerer = createAnswerer(socket, own);
    const session = server.serve(socket, { answerer, ...(publicKey && { publicKey }) });
    plain.add(session);
    socket.once('close', () => plain.delete(session));
  }

  function onRefused(what: string, error: unknown): void {
    refused++;
    options.onRefused(what, error);
  }

  return {
    open,
    issue,
    close: async () => listener?.close(),
    counts: () => ({
      pending: 0,
      open: 0,
      ...listener?.counts,
      refused,
      issued,
      refusals: { ...refusals },
    }),
  };
}

/**
 * Issues a leaf for an attested peer's TLS key. Throws MESH_ERR_COORDINATOR_NOT_AUTHORISED or
 * _CERTIFICATE_REFUSED.
 */
export function issueMeshCert(
  { manifest, authority, engine }: CoordinatorState,
  proven: ProvenIdentity,
  publicKey: Uint8Array,
) {
  const policy = policyFor(manifest, proven);
  const { identity, isHardware } = proven;
  if (policy === undefined || (!isHardware && manifest.referenceValues.hardware === 'required'))
    throw coordinatorError(
      'MESH_ERR_COORDINATOR_NOT_AUTHORISED',
      policy
        ? `Cannot issue a certificate to ${identity}: it presented software evidence, but the manifest requires hardware.`
        : `Cannot issue a certificate to ${identity}: the manifest has no policy for it.`,
    );
  const spiffeId = spiffeIdOf(manifest, policy);
  const leaf = authority.issue({ publicKey, commonName: policy.name, san: policy.san, spiffeId });
  const secretId = policy.workloadSecretId;
  return {
    spiffeId,
    serialNumber: leaf.serialNumber,
    notAfterMs: leaf.notAfterMs,
    chain: [leaf.certificate, authority.intermediateCertificate],
    secret: secretId === undefined ? undefined : engine.workloadSecret(secretId),
  };
}

const reasonOf = (error: unknown): string =>
  error instanceof CodedError ? error.code : messageOf(error);

/** Builds the error for the peer. It includes the reason but no details of the manifest. */
function refusalOf(error: unknown): CodedError {
  const reason = reasonOf(error);
  const message = `The Coordinator did not issue a certificate: ${reason}.`;
  return reason.startsWith('MESH_ERR_')
    ? CodedError.fromJSON({ code: reason, message, hint: '' })
    : rpcError('MESH_ERR_RPC_UNAVAILABLE', message);
}
