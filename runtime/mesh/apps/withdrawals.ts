/** Lets a shutdown stop some apps earlier than others. */
import type { WorkloadPorts } from '../../../actors/workload/ports/instance.ts';

/**
 * Returns ports for the agents, and `withdraw`, which hides the assignments of apps from these
 * agents. The agents then stop those apps, while the stored plans stay unchanged.
 */
export function withdrawable(ports: WorkloadPorts): {
  readonly ports: WorkloadPorts;
  readonly withdraw: (apps: readonly string[]) => void;
} {
  const withdrawn = new Set<string>();
  const watches = new Set<() => void>();
  const watchAssignments: WorkloadPorts['fabric']['watchAssignments'] = (agent, listener) => {
    let last: Parameters<typeof listener>[0] | undefined;
    const notify = (): void => last && listener(last.filter(({ app }) => !withdrawn.has(app)));
    watches.add(notify);
    const unwatch = ports.fabric.watchAssignments(agent, (assignments) => {
      last = assignments;
      notify();
    });
    return () => {
      watches.delete(notify);
      unwatch();
    };
  };
  return {
    ports: { ...ports, fabric: { ...ports.fabric, watchAssignments } },
    withdraw: (apps: readonly string[]): void => {
      for (const app of apps) withdrawn.add(app);
      for (const notify of watches) notify();
    },
  };
}
