/** Gracefully stops the instances of all agents before the mesh shuts down. */
import { AGENT_ID, agentPath, agentTreePath } from '../../../actors/workload/paths.ts';
import { withTimeout, type TimerId } from '../../../machines/kernel/clock.ts';
import type { MeshParts } from '../compose.ts';

type Parts = Pick<MeshParts, 'agents' | 'tree' | 'clock'>;

/** A safety net against bugs. Instances, pairs and agents have their own deadlines. */
const RETIRE_TIMEOUT_MS = 7_560_000;
/**
 * Twice an agent's longest backoff. An agent that stays down for longer cannot stop its instances.
 */
export const AGENT_DOWN_MS_MAX = 10_000;

/**
 * Resolves when every agent has retired or stays down, or when the tree has stopped. The caller
 * stops any remaining processes.
 */
export async function retireAgents({ agents, tree, clock }: Parts): Promise<void> {
  const busy = new Set(agents);
  const done = Promise.withResolvers<void>();
  using watches = new DisposableStack();
  const finish = (agent: string): void => {
    busy.delete(agent);
    if (busy.size === 0) done.resolve();
  };
  for (const agent of agents) {
    let timer: TimerId;
    const follow = (state: 'up' | 'down' | 'retired'): void => {
      clock.clearTimeout(timer);
      if (state === 'retired') return finish(agent);
      // A restarted agent knows nothing of the shutdown, even if it had retired before.
      busy.add(agent);
      if (state === 'up') tree.send(agentPath(agent), { type: 'retire' });
      else timer = clock.setTimeout(() => finish(agent), AGENT_DOWN_MS_MAX);
    };
    let isUp = false;
    watches.defer(() => clock.clearTimeout(timer));
    watches.defer(
      tree.watch(agentPath(agent), ({ type, reason }) => {
        // A start that fails does not extend the deadline.
        if (type === 'up') follow('up');
        else if (isUp) follow(reason?.type === 'normal' ? 'retired' : 'down');
        isUp = type === 'up';
      }),
    );
    const child = tree.whichChildren(agentTreePath(agent)).find(({ id }) => id === AGENT_ID);
    isUp = child?.status === 'running';
    follow(isUp ? 'up' : child?.status === 'stopped' ? 'retired' : 'down');
  }
  if (busy.size > 0)
    await withTimeout(clock, RETIRE_TIMEOUT_MS, Promise.race([done.promise, tree.ended]));
}
