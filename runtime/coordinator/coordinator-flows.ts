/**
 * Records NewMeshCert and Recover as flows. The client records the messages on the wire, and the Coordinator adds its
 * internal steps. If the client is in another process, or records nothing, the Coordinator records the messages too.
 */
import type { TLSSocket } from 'node:tls';
import { RECOVERY_ID, STATEGUARD_ID } from '../../actors/coordinator/paths.ts';
import type { ProvenIdentity } from '../../actors/coordinator/ports/attestation.ts';
import type { RecoverStep, RecoveryReport } from '../../actors/coordinator/ports/services.ts';
import { CodedError, codeOf } from '../../machines/kernel/coded-error.ts';
import {
  FlowRecord,
  addFlowSource,
  type FlowSource,
  type StepReport,
} from '../library/flows/flow-log.ts';
import type { FlowKind } from '../library/flows/flow.types.ts';
import { peerPublicKeyOf } from './attested-tls/exchange.ts';

/** `client` is the initializer, or the recovery actor of the Coordinator that asks. */
type Lane = 'client' | 'stateguard' | 'meshapi' | 'own-history' | 'own-stateguard';
type Arrow = Omit<StepReport, 'from' | 'to'> & { readonly from: Lane; readonly to: Lane };

const call = (from: Lane, to: Lane, name: string): Arrow => ({ from, to, name });
const reply = (from: Lane, to: Lane, name: string): Arrow => ({ from, to, name, isReply: true });
const work = (lane: Lane, name: string): Arrow => call(lane, lane, name);

const START_HANDSHAKE = call('client', 'stateguard', 'start aTLS handshake');
const CONFIGURE = reply('stateguard', 'meshapi', 'configure handler with state');
const FINISH_HANDSHAKE = reply('stateguard', 'client', 'finish aTLS handshake');
const CERT_REQUEST = call('client', 'meshapi', 'NewMeshCertRequest');
const CREATE_CERT = work('meshapi', 'create cert with CA from state');
const CERT_RESPONSE = reply('meshapi', 'client', 'NewMeshCertResponse');
const RECOVER_REQUEST = call('client', 'meshapi', 'RecoverRequest');
const RECOVER_RESPONSE = reply('meshapi', 'client', 'RecoverResponse');

const RECOVERY_ARROWS: Readonly<Partial<Record<RecoverStep, readonly Arrow[]>>> = {
  reset: [
    call('client', 'own-stateguard', 'ResetState'),
    call('own-stateguard', 'own-history', 'get unverified state'),
  ],
  unverified: [
    reply('own-history', 'own-stateguard', 'unverified state'),
    call('own-stateguard', 'client', 'authorize peer'),
  ],
  connecting: [work('client', 'construct aTLS validator from unverified state'), START_HANDSHAKE],
  attested: [FINISH_HANDSHAKE],
  requested: [RECOVER_REQUEST],
  answered: [RECOVER_RESPONSE],
  engine: [work('client', 'construct seedengine from response')],
  keyed: [
    call('client', 'own-stateguard', 'seedengine + mesh CA key'),
    call('own-stateguard', 'own-history', 'get state with seedengine'),
  ],
  verified: [
    reply('own-history', 'own-stateguard', 'verified state'),
    work('own-stateguard', 'check: verified state == unverified state'),
  ],
  swapped: [
    work('own-stateguard', 'atomically swap internal state'),
    reply('own-stateguard', 'client', 'State'),
  ],
  'serving.requested': [work('meshapi', 'authorize peer by manifest')],
  'serving.answered': [work('meshapi', 'extract seed and mesh key from state')],
};

/** Flows whose client is in this process and still waiting, by the client's TLS public key. */
const waiting = new Map<string, FlowRecord>();
const keyOf = (publicKey: Uint8Array): string => Buffer.from(publicKey).toString('base64');

const serverLanes = (group: string) =>
  (['stateguard', 'meshapi'] as const).map((id) => ({ id, name: id, group }));
const INITIALIZER = { id: 'client', name: 'initializer' };

/** Prefers the code that the other side sent, which wrapping errors carry in their details or as their cause. */
function refusalCode(error: unknown): string | undefined {
  if (!(error instanceof CodedError)) return codeOf(error);
  const code = error.details?.['code'];
  if (typeof code === 'string' && /^MESH_ERR_\w{1,64}$/.test(code)) return code;
  return (
    (error.code === 'MESH_ERR_COORDINATOR_PEER_REFUSED' ? refusalCode(error.cause) : undefined) ??
    error.code
  );
}

const isRefusal = (code: string): boolean =>
  /_ATTEST_|_NOT_AUTHORISED|_NOT_SEED_OWNER|_REFUSED/.test(code);

/** One party's part of a flow. */
class Party {
  readonly #flow: FlowRecord;
  readonly #source: FlowSource;
  readonly #actorsOf: (arrow: Arrow) => readonly string[];
  /** The participant that was called last, from which a failure is drawn. */
  #busy: Lane = 'client';

  constructor(flow: FlowRecord, source: FlowSource, actorsOf: (arrow: Arrow) => readonly string[]) {
    [this.#flow, this.#source, this.#actorsOf] = [flow, source, actorsOf];
  }

  record(...arrows: readonly Arrow[]): void {
    for (const arrow of arrows) {
      this.#busy = arrow.to;
      this.#flow.step(this.#source, { ...arrow, actors: this.#actorsOf(arrow) });
    }
  }

  succeed(...arrows: readonly Arrow[]): void {
    this.record(...arrows);
    this.#flow.setOutcome('succeeded');
  }

  fail(error: unknown, from = this.#busy): void {
    const code = refusalCode(error);
    const isRefused = code !== undefined && isRefusal(code);
    const arrow = reply(from, 'client', isRefused ? 'Refused' : 'Failed');
    this.record({ ...arrow, isFailure: true, ...(code && { detail: code }) });
    this.#flow.setOutcome(isRefused ? 'refused' : 'failed', code);
  }
}

/** Who requests a certificate, for the flow's statecharts. */
export interface Initializer {
  readonly source: FlowSource;
  /** Paths of its actors. */
  readonly actors: readonly string[];
}

const openCertificate = (holder: string, coordinator: string): FlowRecord =>
  new FlowRecord()
    .open('certificate', `NewMeshCert for ${holder}`)
    .declare(INITIALIZER, ...serverLanes(coordinator));

/** Records one NewMeshCert on the client's side. `ask` calls `onAttested` between the handshake and the request. */
export async function recordCertificateRequest<Issued>(
  { source, actors }: Initializer,
  request: {
    readonly holder: string;
    readonly coordinator: string;
    readonly publicKey: Uint8Array;
  },
  ask: (onAttested: () => void) => Promise<Issued>,
): Promise<Issued> {
  const flow = openCertificate(request.holder, `Coordinator ${request.coordinator}`);
  const party = new Party(flow, source, () => actors);
  const key = keyOf(request.publicKey);
  waiting.set(key, flow);
  party.record(START_HANDSHAKE);
  try {
    const issued = await ask(() => party.record(FINISH_HANDSHAKE, CERT_REQUEST));
    party.succeed(CERT_RESPONSE);
    return issued;
  } catch (error) {
    party.fail(error);
    throw error;
  } finally {
    if (waiting.get(key) === flow) waiting.delete(key);
  }
}

/** The steps of one connection to a Coordinator. */
export interface ConnectionFlow {
  configured(): void;
  attested(peer: ProvenIdentity): void;
  handshakeFailed(error: unknown): void;
  newMeshCert<Response>(respond: () => Response): Response;
  recover<Response>(respond: (trace: (step: RecoverStep) => void) => Response): Response;
}

/** The flows of one Coordinator. */
export class CoordinatorFlows {
  readonly #name: string;
  readonly #source: FlowSource;
  readonly #guard: string;
  readonly #recovery: string;

  /** `path` is that of the Coordinator's supervisor. */
  constructor(name: string, source: FlowSource, path: string) {
    [this.#name, this.#source] = [name, source];
    [this.#guard, this.#recovery] = [`${path}/${STATEGUARD_ID}`, `${path}/${RECOVERY_ID}`];
    addFlowSource(source);
  }

  /** Records a recovery of this Coordinator: from `peer`, or from an owner's seed share if `peer` is null. */
  recovery(peer: string | null, publicKey: Uint8Array): RecoveryReport {
    const group = `Coordinator ${this.#name}`;
    const flow = new FlowRecord()
      .open('recovery', `Recover ${this.#name} from ${peer ?? 'a seed share'}`)
      .declare(
        { id: 'own-history', name: 'history', group },
        { id: 'own-stateguard', name: 'stateguard', group },
        peer === null
          ? { id: 'client', name: 'seed share owner' }
          : { id: 'client', name: 'recovery', group },
        ...(peer === null ? [] : serverLanes(`Coordinator ${peer}`)),
      );
    const [guard, recovery] = [this.#guard, this.#recovery];
    const party = new Party(flow, this.#source, ({ from, to }) =>
      from.startsWith('own-') || to.startsWith('own-') ? [guard, recovery] : [recovery, guard],
    );
    if (peer !== null) {
      waiting.set(keyOf(publicKey), flow);
      party.record(work('client', 'observe stale state'));
    }
    return {
      step: (step) => {
        const arrows = RECOVERY_ARROWS[step] ?? [];
        // The stateguard actor handles the swap in its next turn.
        party.record(...arrows.map((arrow) => ({ ...arrow, isInAction: step === 'swapped' })));
      },
      end: (failure) => {
        if (waiting.get(keyOf(publicKey)) === flow) waiting.delete(keyOf(publicKey));
        if (failure) party.fail(failure.error);
        else party.succeed();
      },
    };
  }

  /** Records a certificate of the built-in Coordinator, which is called directly and needs no handshake. */
  issueInProcess<Issued>(holder: string, actors: readonly string[], issue: () => Issued): Issued {
    const flow = openCertificate(holder, 'built-in Coordinator');
    const party = new Party(flow, this.#source, ({ from, to }) =>
      from === 'client' || to === 'client' ? [...actors, this.#guard] : [this.#guard],
    );
    party.record({ ...CERT_REQUEST, detail: 'in-process, no aTLS' }, CONFIGURE);
    try {
      const issued = issue();
      party.succeed(CREATE_CERT, CERT_RESPONSE);
      return issued;
    } catch (error) {
      party.fail(error);
      throw error;
    }
  }

  /** A connection that only calls the UserAPI never appears in the log. */
  accept(socket: TLSSocket): ConnectionFlow {
    const joined = waiting.size === 0 ? undefined : waiting.get(clientKeyOf(socket));
    const flow = joined ?? new FlowRecord().declare(INITIALIZER);
    flow.declare(...serverLanes(`Coordinator ${this.#name}`));
    const party = new Party(flow, this.#source, () => [this.#guard]);
    /** Undefined if the client records the messages and the outcome. */
    const wire = joined ? undefined : party;
    let client = socket.remoteAddress ?? 'a client';
    const open = (kind: FlowKind, title: string): void => {
      if (!flow.isOpened) flow.open(kind, title);
    };
    const serve = <Response>(
      request: Arrow,
      response: Arrow,
      respond: () => Response,
    ): Response => {
      wire?.record(request);
      try {
        const result = respond();
        wire?.succeed(response);
        return result;
      } catch (error) {
        wire?.fail(error, 'meshapi');
        throw error;
      }
    };
    wire?.record(START_HANDSHAKE);
    return {
      configured: () => party.record(CONFIGURE),
      attested: ({ attested, identity }) => {
        client = attested?.kind === 'process' ? attested.claims.instance : identity.slice(0, 12);
        wire?.record(FINISH_HANDSHAKE);
      },
      handshakeFailed: (error) => {
        open('certificate', `aTLS handshake with ${client}`);
        wire?.fail(error, 'stateguard');
      },
      newMeshCert: (respond) => {
        open('certificate', `NewMeshCert for ${client}`);
        return serve(CERT_REQUEST, CERT_RESPONSE, () => {
          const response = respond();
          party.record(CREATE_CERT);
          return response;
        });
      },
      recover: (respond) => {
        open('recovery', `Recover ${client} from ${this.#name}`);
        if (wire) flow.declare({ id: 'client', name: 'recovery', group: `Coordinator ${client}` });
        const trace = (step: RecoverStep): void => party.record(...(RECOVERY_ARROWS[step] ?? []));
        return serve(RECOVER_REQUEST, RECOVER_RESPONSE, () => respond(trace));
      },
    };
  }
}

function clientKeyOf(socket: TLSSocket): string {
  try {
    return keyOf(peerPublicKeyOf(socket));
  } catch {
    // The handshake refuses a client without a usable key.
    return '';
  }
}
