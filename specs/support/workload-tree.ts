/** Agents, rollouts and deployment controller in a tree, over whatever ports a spec or a bench gives them. */
import { agentChildSpec, createAgentLogic } from '../../actors/workload/agent.actor.ts';
import { createInstanceLogic } from '../../actors/workload/instance.actor.ts';
import { ROOT } from '../../actors/workload/paths.ts';
import type { WorkloadPorts } from '../../actors/workload/ports/instance.ts';
import {
  createDeploymentController,
  createRolloutLogic,
  deploymentControllerChildSpec,
  rolloutsSpec,
} from '../../actors/workload/rollout.actor.ts';
import { DEFAULT_SETTINGS } from '../../machines/workload/instance-rules.ts';
import { agentSubtree } from '../../runtime/mesh/tree.ts';
import { createTreeReference } from '../../runtime/system/tree-reference.ts';
import { createFabric } from '../../runtime/workload/fabric/fabric.sqlite.ts';
import { createTree, type Tree } from '../../supervisor/index.ts';
import { FakeHost } from './fake-processes.ts';
import { seededRandom } from './supervised.ts';
import { VirtualClock } from './virtual-clock.ts';

export type PortsOfTree = Omit<WorkloadPorts, 'tree'>;

/** A tree of `nodes` that is not started yet. */
export function workloadTree(given: PortsOfTree, nodes: readonly string[]): Tree {
  const { supervision, fill } = createTreeReference();
  const ports: WorkloadPorts = { ...given, tree: supervision };
  const instance = createInstanceLogic(ports);
  const agentOf = (node: string) =>
    agentChildSpec(createAgentLogic(ports, node, instance), { node, cpuMilli: 0, memoryMb: 0 });
  const tree = createTree(
    {
      id: ROOT,
      type: 'supervisor',
      children: [
        {
          id: 'agents',
          type: 'supervisor',
          children: nodes.map((node) =>
            agentSubtree(node, agentOf(node), ports.certificates !== undefined),
          ),
        },
        rolloutsSpec(createRolloutLogic(ports)),
        deploymentControllerChildSpec(createDeploymentController(ports)),
      ],
    },
    {
      clock: ports.clock,
      random: ports.random,
      defer: (slice) => {
        setImmediate(slice);
      },
    },
  );
  fill(tree);
  return tree;
}

export type PlayedWorkload = Awaited<ReturnType<typeof playedWorkload>>;

/** The files of an app with these settings, whose instances get the variables of `envOf`. */
export function playedFiles(changes = {}, envOf = (_instance: string) => ({})) {
  const settings = { ...DEFAULT_SETTINGS, ...changes };
  const program = { settings, command: '/srv/app', args: [], folder: '/srv' };
  return {
    prepare: async ({ instance }) => ({ ...program, env: envOf(instance) }),
    settings: async () => settings,
    discard: async () => {},
  };
}

/** Played processes and files, a real fabric in memory, virtual time. The tree has started. */
export async function playedWorkload(
  nodes: readonly string[],
  over: Partial<PortsOfTree> = {},
  clock = new VirtualClock(),
) {
  const host = new FakeHost(clock);
  const warnings: string[] = [];
  /** What `prune` was told, in order. */
  const pruned = [];
  const ports: PortsOfTree = {
    fabric: createFabric({ path: ':memory:', clock }),
    processes: host.processes(),
    ports: host.portPicker(),
    health: host.healthProbe(),
    logs: {
      prepare: async () => '/srv/log',
      tail: async () => [],
      note: async () => {},
      limit: () => () => {},
      prune: async (app, keep) => void pruned.push({ app, keep: [...keep].toSorted() }),
      discard: async () => {},
    },
    files: playedFiles(),
    requests: { drain: async () => ({ cancelled: 0 }), setAvailable: () => undefined },
    clock,
    random: seededRandom(1),
    warn: (about, error) => void warnings.push(`${about}: ${String(error)}`),
    variables: { of: () => Promise.resolve({}) },
    homeId: 'home',
    onRuntimeDeath: 'keep',
    ...over,
  };
  const tree = workloadTree(ports, nodes);
  await finish(clock, tree.start());
  return {
    clock,
    machine: host,
    ports,
    tree,
    /** What no caller waited for and went wrong. */
    warnings,
    pruned,
    [Symbol.asyncDispose]: async () => {
      await finish(clock, tree.stop());
      await ports.fabric.close();
    },
  };
}

/** Moves time on until `work` is done. */
async function finish<Result>(clock: VirtualClock, work: Promise<Result>): Promise<Result> {
  let isDone = false;
  const done = work.finally(() => {
    isDone = true;
  });
  while (!isDone) await clock.advance(10);
  return done;
}
