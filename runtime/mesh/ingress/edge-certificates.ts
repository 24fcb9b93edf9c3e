/**
 * Shares HTTPS certificates between servers: one requests a certificate, and all answer its
 * challenges and serve it.
 */
import { pause, type Clock, type TimerId } from '../../../machines/kernel/clock.ts';
import type { OrderPeers, OrdersReport } from '../../edge/tls/acme.ts';
import type { Certificates, Challenge } from '../../edge/tls/certificates.ts';
import type { Https } from '../../edge/tls/https.ts';
import type { Secrets } from '../../workload/secrets.fs.ts';
import { serverError } from '../servers/errors.ts';
import type { Servers } from '../servers/servers.ts';

export interface SharingParts {
  readonly servers: Pick<Servers, 'identity' | 'links' | 'route' | 'view'>;
  readonly https: Pick<Https, 'certificates' | 'orders'> | undefined;
  /** Whether the edge listens publicly, so that the CA's validation requests may arrive here. */
  readonly isPublic: boolean;
  /** Encrypts with the key that all servers share. */
  readonly secrets: Secrets;
  readonly clock: Clock;
}

type SharingRequest =
  | { readonly kind: 'report' | 'announce' }
  | { readonly kind: 'kept'; readonly host: string | null }
  | { readonly kind: 'answer'; readonly challenge: Challenge };

interface Sharing extends SharingParts {
  /** Timers that withdraw challenge responses, by token or host. */
  readonly ends: Map<string, TimerId>;
  /** Aborted when the mesh closes. */
  readonly signal: AbortSignal;
}

const ROUTE = 'https';
const RESPONSE_MS = 5_000;
/**
 * How long to wait for a live but slow server. Without its report, both servers might request the
 * same certificate.
 */
const REPORTS_TIMEOUT_MS = 30_000;
const RETRY_MS = 1_000;
/**
 * Longer than a certificate request takes. The requesting server may never withdraw its challenge.
 */
const CHALLENGE_MS = 600_000;

/** Disposing of the result cancels all timers, which would otherwise keep the process alive. */
export function shareCertificates(parts: SharingParts): Disposable {
  const closing = new AbortController();
  const sharing: Sharing = { ...parts, ends: new Map(), signal: closing.signal };
  parts.servers.route(ROUTE, ({ body }) => replyTo(sharing, body as SharingRequest));
  if (parts.https?.orders) parts.https.orders.peers = peersOf(sharing);
  return {
    [Symbol.dispose]() {
      closing.abort();
      for (const timer of sharing.ends.values()) parts.clock.clearTimeout(timer);
    },
  };
}

async function replyTo(sharing: Sharing, request: SharingRequest) {
  const { https, isPublic, secrets } = sharing;
  if (request.kind === 'answer') {
    if (https) serveChallenge(sharing, https.certificates, request.challenge);
    return { isDeaf: isPublic && https === undefined };
  }
  if (request.kind === 'kept') {
    const text = https?.orders?.storedPem(request.host);
    if (text !== undefined) return secrets.seal(text);
    throw serverError('MESH_ERR_MACHINE_REFUSED', 'This server does not have that key.');
  }
  if (request.kind === 'report') return https?.orders?.report() ?? null;
  https?.orders?.announced();
  return null;
}

function serveChallenge(sharing: Sharing, certificates: Certificates, challenge: Challenge): void {
  const { clock, ends, signal } = sharing;
  const isHttp = 'token' in challenge;
  const key = isHttp ? challenge.token : challenge.host;
  clock.clearTimeout(ends.get(key));
  ends.delete(key);
  certificates.apply(challenge);
  if (signal.aborted || (isHttp ? challenge.answer : challenge.proof) === null) return;
  const end = isHttp ? { token: key, answer: null } : { host: key, proof: null };
  ends.set(
    key,
    clock.setTimeout(() => serveChallenge(sharing, certificates, end), CHALLENGE_MS),
  );
}

function peersOf({ servers, https, secrets, clock, signal }: Sharing): OrderPeers {
  const call = <Result>(server: string, body: SharingRequest): Promise<Result> =>
    servers.links.json(server, `/${ROUTE}`, {
      method: 'POST',
      body,
      timeoutMs: RESPONSE_MS,
      signal: AbortSignal.timeout(RESPONSE_MS),
    });
  /**
   * Queries all other servers, even those that etcd reports as down, because etcd itself may be
   * unavailable. Servers that fail are omitted.
   */
  const callAll = async <Result>(request: SharingRequest): Promise<[string, Result][]> => {
    const others = servers.view().filter(({ isHere }) => !isHere);
    const results = await Promise.allSettled(
      others.map(async ({ name }): Promise<[string, Result]> => [name, await call(name, request)]),
    );
    return results.flatMap((one) => (one.status === 'fulfilled' ? [one.value] : []));
  };
  /** Whether every live server has reported on each host that is due for a certificate here. */
  const isComplete = (reports: ReadonlyMap<string, OrdersReport | null>): boolean => {
    const due = Object.entries(https?.orders?.report().hosts ?? {}).filter(([, one]) => one.isDue);
    const knows = (name: string, host: string): boolean =>
      reports.get(name) === null || reports.get(name)?.hosts[host] !== undefined;
    return servers
      .view()
      .filter(({ isHere, state }) => !isHere && state === 'alive')
      .every(({ name }) => due.every(([host]) => knows(name, host)));
  };
  return {
    get name() {
      return servers.identity.settings.name;
    },
    async reports() {
      const untilMs = clock.monotonicNow() + REPORTS_TIMEOUT_MS;
      for (;;) {
        const all = await callAll<OrdersReport | null>({ kind: 'report' });
        if (isComplete(new Map(all)) || signal.aborted || clock.monotonicNow() > untilMs)
          return new Map(all.flatMap(([server, report]) => (report ? [[server, report]] : [])));
        await pause(clock, RETRY_MS, signal);
      }
    },
    fetch: async (server, host) => secrets.open(await call(server, { kind: 'kept', host })),
    async publishChallenge(challenge) {
      const all = await callAll<{ readonly isDeaf: boolean }>({ kind: 'answer', challenge });
      return all.filter(([, { isDeaf }]) => isDeaf).map(([server]) => server);
    },
    announce: () => void callAll({ kind: 'announce' }),
  };
}
