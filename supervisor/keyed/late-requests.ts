/** Looks up the recipients of requests that are about to time out, so that their errors can say why. */
import type { Asks, Explanation } from '../delivery/asks.ts';
import { actorPathOf } from '../child-path.ts';
import { PAUSED, type ActorHealth, type Gauges } from './admin/operations-store.ts';
import { crashIn } from './admin/last-crash.ts';
import { Loop, type ClusterScope } from './loop.ts';
import { BATCH_MAX, RECEIPT_SUFFIX, SLOTS } from './store.ts';

function explanationOf(
  { code, reason, crash }: ActorHealth,
  askedAtMs: number,
): Explanation | undefined {
  if (code === PAUSED)
    return {
      message: 'The actor is paused.',
      hint: 'Resume the actor with `mesh cluster resume PATH JOURNAL`.',
    };

  const hint = 'Run `mesh cluster show --why PATH JOURNAL` for the actor, and fix the cause.';
  if (code !== null) return { message: `The actor is suspended (${code}): ${reason}`, hint };

  const last = crashIn(crash);
  const isRecent = last && last.nextTryAtMs >= askedAtMs;
  return isRecent ? { message: `The actor keeps crashing: ${last.error}`, hint } : undefined;
}

/** Explains why a healthy actor may not have received a request. */
function delayOf(gauges: Gauges, path: string, waitedMs: number): Explanation | undefined {
  const hint = 'Run `mesh cluster ls JOURNAL` to see the processes and the queued messages.';
  const supervisor = gauges.supervisors.find((one) => path.startsWith(`${one.path}/`));
  if (supervisor?.unowned === SLOTS)
    return { message: `No process runs the actors of ${supervisor.path}.`, hint };

  const isBehind = gauges.waiting >= BATCH_MAX && gauges.unparkedMs >= waitedMs;
  return isBehind ? { message: `At least ${BATCH_MAX} messages are queued.`, hint } : undefined;
}

export function explainLateRequests(
  scope: ClusterScope,
  asks: Asks,
  isKeyed: (path: string) => boolean,
): Loop {
  const { store, clock } = scope;
  const late: { path: string; address: string; askedAtMs: number }[] = [];

  const loop: Loop = new Loop(scope, 'late request', async () => {
    const requests = late.splice(0).filter(({ address }) => asks.isPending(address));
    if (requests.length === 0) return Infinity;

    const byPath = Map.groupBy(requests, ({ path }) => path);
    const nowMs = clock.now();
    const [actors, gauges] = await Promise.all([
      store.health([...byPath.keys()]).catch(() => []),
      // The other loops report an outage, and a retry would come too late.
      store.gauges(BATCH_MAX).catch(() => undefined),
    ]);
    for (const health of actors)
      for (const { address, askedAtMs } of byPath.get(health.path) ?? []) {
        const explanation =
          explanationOf(health, askedAtMs) ??
          (gauges && delayOf(gauges, health.path, nowMs - askedAtMs));
        if (explanation) asks.explain(address, explanation);
      }
    return Infinity;
  });

  asks.onLate = (recipient, address, waitedMs) => {
    const path = actorPathOf(recipient);
    // Beyond the limit, a request only lacks its explanation.
    if (!isKeyed(path) || address.endsWith(RECEIPT_SUFFIX) || late.length >= BATCH_MAX) return;
    late.push({ path, address, askedAtMs: clock.now() - waitedMs });
    loop.wake();
  };
  return loop;
}
