/** Binds the Coordinator's front machine to its listener, its certificate and the peer register. */
import { fromCallback, fromPromise } from 'xstate';
import {
  coordinatorFrontMachine,
  type FrontAddress,
  type FrontFact,
} from '../../machines/coordinator/coordinator-front.machine.ts';
import { messageOf } from '../../machines/coordinator/errors.ts';
import { serialize } from '../../machines/kernel/serialize.ts';
import { crash } from '../../machines/kernel/unbound.ts';
import { childSpec } from '../../supervisor/index.ts';
import { FRONT_ID } from './paths.ts';
import { ANNOUNCE_EVERY_MS, type Front, type OpenFront, type PeerRegister } from './ports/front.ts';
import type { CoordinatorPorts } from './ports/services.ts';

type Provided = NonNullable<Parameters<typeof coordinatorFrontMachine.provide>[0]>;
type Bindings = Required<NonNullable<Provided['actors']>>;
type Services = Pick<CoordinatorPorts, 'cell' | 'clock' | 'warn'>;

export interface FrontActorPorts extends Services {
  readonly front: Front;
  readonly register: PeerRegister;
}

/**
 * The manifest may not list this Coordinator yet. Retry on the next state change or after this
 * delay.
 */
const RETRY_MS = 60_000;
/** Timers cannot exceed about 25 days, and renewing daily is enough for any lifetime. */
const RENEW_MS_MAX = 24 * 3_600_000;

/** Renews after half of the remaining validity, like every other certificate holder. */
export const renewalDelayMs = (notAfterMs: number, nowMs: number): number =>
  Math.min(RENEW_MS_MAX, Math.max(0, Math.floor((notAfterMs - nowMs) / 2)));

const keepCertified = (ports: FrontActorPorts, opened: () => OpenFront) =>
  fromCallback<FrontFact, Record<string, never>>(({ sendBack }) => {
    const { cell, clock, warn } = ports;
    const front = opened();
    let timer: unknown;
    let certified: unknown;
    const certify = (): void => {
      clock.clearTimeout(timer);
      try {
        const state = cell.take();
        const { spiffeId, notAfterMs } = front.certify(state);
        certified = state;
        sendBack({ type: 'certificate.renewed', certificate: { spiffeId, notAfterMs } });
        timer = clock.setTimeout(certify, renewalDelayMs(notAfterMs, clock.now()));
      } catch (error) {
        // The previous certificate stays in use, and may expire for clients without attestation.
        warn("renewing the Coordinator's certificate", error);
        sendBack({ type: 'certificate.failed', message: messageOf(error) });
        timer = clock.setTimeout(certify, RETRY_MS);
      }
    };
    const check = (): void => {
      if (cell.published.status === 'ready' && cell.current !== certified) certify();
    };
    const stop = cell.onStatus(check);
    check();
    return () => {
      stop();
      clock.clearTimeout(timer);
    };
  });

const keepAnnounced = (
  { cell, clock, warn, register }: FrontActorPorts,
  onWithdrawing: (withdrawn: Promise<void>) => void,
) =>
  fromCallback<FrontFact, FrontAddress>(({ input: { host, port } }) => {
    let timer: unknown;
    let isStopped = false;
    let last: Promise<void> = Promise.resolve();
    const failed = (error: unknown): void => warn('announcing the Coordinator to peers', error);
    const announce = (): void => {
      clock.clearTimeout(timer);
      const { status: state } = cell.published;
      last = last.then(() => register.announce({ host, port, state })).catch(failed);
      timer = clock.setTimeout(announce, ANNOUNCE_EVERY_MS);
    };
    const stop = cell.onStatus(announce);
    announce();
    return () => {
      if (isStopped) return;
      isStopped = true;
      stop();
      clock.clearTimeout(timer);
      // Wait for any announcement in flight, which would otherwise recreate the entry.
      onWithdrawing(last.then(() => register.withdraw()).catch(failed));
    };
  });

export function createCoordinatorFrontLogic(ports: FrontActorPorts) {
  let front: OpenFront | undefined;
  const enqueue = serialize();
  let withdrawn: Promise<void> = Promise.resolve();
  const opened = (): OpenFront => {
    if (front === undefined) throw new Error('The Coordinator listener is not open.');
    return front;
  };
  const actors: Bindings = {
    crash,
    openFront: fromPromise(({ signal }) =>
      enqueue(async () => {
        // A crashed incarnation may have left its port open.
        await front?.drain(0);
        signal.throwIfAborted();
        front = await ports.front.open();
        if (signal.aborted) await front.drain(0);
        const { host, port } = front;
        return { host, port };
      }),
    ),
    watchFront: fromCallback<FrontFact, Record<string, never>>(({ sendBack }) => {
      let isStopped = false;
      void opened().ended.then(() => {
        if (!isStopped) sendBack({ type: 'front.ended' });
      });
      return () => {
        isStopped = true;
      };
    }),
    keepCertified: keepCertified(ports, opened),
    keepAnnounced: keepAnnounced(ports, (withdrawing) => {
      withdrawn = withdrawing;
    }),
    drainFront: fromPromise(async ({ input }) => {
      // Withdraw while draining, so that peers stop sending new calls.
      await Promise.all([withdrawn, front?.drain(input.deadlineMs)]);
    }),
  };
  return coordinatorFrontMachine.provide({ actors });
}

/** Permanent, and ready once the port is open. */
export const coordinatorFrontChildSpec = (logic: ReturnType<typeof createCoordinatorFrontLogic>) =>
  childSpec({
    id: FRONT_ID,
    restart: 'permanent',
    logic,
    ready: (snapshot) => snapshot.matches('listening'),
    shutdown: 10_000,
    backoff: { minMs: 50, maxMs: 5_000, factor: 2, jitter: 0.2, resetAfterMs: 30_000 },
  });
