/** Gracefully stops the instances of all agents before the mesh shuts down. */
import { AGENT_ID, agentPath, nodePath } from '../../../actors/workload/paths.ts';
import { withTimeout, type TimerId } from '../../../machines/kernel/clock.ts';
import type { MeshParts } from '../compose.ts';

type Parts = Pick<MeshParts, 'nodes' | 'tree' | 'clock'>;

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
export async function retireAgents({ nodes, tree, clock }: Parts): Promise<void> {
  const busy = new Set(nodes);
  const done = Promise.withResolvers<void>();
  using watches = new DisposableStack();
  const finish = (node: string): void => {
    busy.delete(node);
    if (busy.size === 0) done.resolve();
  };
  for (const node of nodes) {
    let timer: TimerId;
    const follow = (state: 'up' | 'down' | 'retired'): void => {
      clock.clearTimeout(timer);
      if (state === 'retired') return finish(node);
      // A restarted agent knows nothing of the shutdown, even if it had retired before.
      busy.add(node);
      if (state === 'up') tree.send(agentPath(node), { type: 'retire' });
      else timer = clock.setTimeout(() => finish(node), AGENT_DOWN_MS_MAX);
    };
    let isUp = false;
    watches.defer(() => clock.clearTimeout(timer));
    watches.defer(
      tree.watch(agentPath(node), ({ type, reason }) => {
        // A start that fails does not extend the deadline.
        if (type === 'up') follow('up');
        else if (isUp) follow(reason?.type === 'normal' ? 'retired' : 'down');
        isUp = type === 'up';
      }),
    );
    const agent = tree.whichChildren(nodePath(node)).find(({ id }) => id === AGENT_ID);
    isUp = agent?.status === 'running';
    follow(isUp ? 'up' : agent?.status === 'stopped' ? 'retired' : 'down');
  }
  if (busy.size > 0)
    await withTimeout(clock, RETIRE_TIMEOUT_MS, Promise.race([done.promise, tree.ended]));
}
