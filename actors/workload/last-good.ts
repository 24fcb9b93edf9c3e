/**
 * A blue/green deployment relies on the old instances to serve until the new ones are healthy. They
 * do not survive a shutdown or a reboot, so their slots must start them again.
 */
import type { Goal } from '../../machines/workload/agent-app.machine.ts';
import type { InstanceRecord } from '../../machines/workload/instance-record.ts';
import { isSameRevision, type Deployment, type Slot } from '../../machines/workload/plan.ts';
import type { Fabric } from './ports/fabric.ts';

/** The deployment that the app was running when the pending one began, unless it was stopped. */
function runningBefore(history: readonly Deployment[]): Deployment | undefined {
  const settled = history.find(({ outcome }) => !['pending', 'superseded'].includes(outcome));
  const wasRunning = settled?.outcome === 'succeeded' || settled?.outcome === 'reverted';
  return wasRunning ? history.find(({ outcome }) => outcome === 'succeeded') : undefined;
}

/**
 * The revision that a slot starts before its candidate, if none of its `found` instances can be
 * adopted. Null unless a blue/green deployment has been pending since before `agentStartedAtMs`.
 */
export async function lastGoodOf(
  fabric: Fabric,
  slot: Slot,
  found: readonly InstanceRecord[],
  agentStartedAtMs: number,
): Promise<Goal | null> {
  const history = await fabric.history(slot.app);
  const [pending] = history;
  if (pending?.outcome !== 'pending' || pending.strategy !== 'blue_green') return null;
  const good = runningBefore(history);
  if (pending.startedAtMs >= agentStartedAtMs || !good || isSameRevision(good, pending))
    return null;

  const { digest, restart, generation, version } = good;
  const goal = { digest, restart, generation, version, mayServe: true };
  if (found.some((one) => one.role === 'active' && isSameRevision(one, good))) return goal;

  // A shutdown leaves no records, so the slots that the deployment added look like the others. The
  // old version gets no more slots than it was allowed, and none while another slot is serving.
  const allowed = (await fabric.assignments(slot.app)).slice(0, good.max);
  if (!allowed.some((one) => one.node === slot.node && one.ordinal === slot.ordinal)) return null;
  const hadServed = found.some(({ role }) => role === 'active');
  return hadServed || (await fabric.endpoints(slot.app)).length === 0 ? goal : null;
}
