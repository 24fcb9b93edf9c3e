/**
 * The supervision tree of a mesh, as data. Children start from top to bottom and stop in reverse.
 *
 *     mesh                       rest_for_one: each child depends on those above it
 *     ├─ worker-pool             threads for hashing, verifying and packing
 *     ├─ coordinator             the built-in one, or the mesh's own; see coordinator/
 *     ├─ edge
 *     │  ├─ certificate          the edge's own; like @certificates, only with a Coordinator
 *     │  └─ listener             the port and its routes
 *     ├─ agents
 *     │  └─ node-1 …             one supervisor per agent
 *     │     ├─ @certificates     one actor per mesh certificate of an instance
 *     │     ├─ @instances        one actor per OS process
 *     │     ├─ @agent            follows the agent's assignments
 *     │     └─ hello …           one agent/app pair per slot
 *     ├─ background              one_for_one: jobs, alerts, backups and more; see background.ts
 *     ├─ rollouts                one actor per command and per pending deployment
 *     └─ deployment-controller   starts rollouts, expires leases
 */
import type { ChildSpec, SupervisorSpec } from '../../supervisor/index.ts';
import { CERTIFICATES_ID, INSTANCES_ID, ROOT } from '../../actors/workload/paths.ts';

export interface MeshChildren {
  readonly pool: ChildSpec;
  /** Set if the mesh runs a Coordinator itself. */
  readonly coordinator: SupervisorSpec | undefined;
  readonly listener: ChildSpec;
  /** Set if the mesh has a Coordinator, in which case instances get certificates too. */
  readonly edgeCertificate?: ChildSpec;
  readonly agents: readonly { readonly name: string; readonly agent: ChildSpec }[];
  readonly background: SupervisorSpec;
  readonly rollouts: SupervisorSpec;
  readonly controller: ChildSpec;
}

/** The restarts allowed within five seconds among an agent's instances, and among its certificates. */
const AGENT_INTENSITY = 50;

const supervisorOf = (id: string): SupervisorSpec => ({
  id,
  type: 'supervisor',
  intensity: AGENT_INTENSITY,
});

/** The subtree of one agent under `agents`. */
export const agentSubtree = (
  name: string,
  agent: ChildSpec,
  hasCertificates = false,
): SupervisorSpec => ({
  id: name,
  type: 'supervisor',
  // On a full disk, every pair keeps restarting with its own backoff. With enough pairs, any limit
  // would escalate until it stops the mesh and its edge.
  intensity: Infinity,
  children: [
    ...(hasCertificates ? [supervisorOf(CERTIFICATES_ID)] : []),
    supervisorOf(INSTANCES_ID),
    agent,
  ],
});

export const meshTree = ({
  pool,
  coordinator,
  listener,
  edgeCertificate,
  agents,
  background,
  rollouts,
  controller,
}: MeshChildren): SupervisorSpec => ({
  id: ROOT,
  type: 'supervisor',
  strategy: 'rest_for_one',
  intensity: 5,
  children: [
    pool,
    ...(coordinator ? [coordinator] : []),
    {
      id: 'edge',
      type: 'supervisor',
      intensity: 5,
      children: [...(edgeCertificate ? [edgeCertificate] : []), listener],
    },
    {
      id: 'agents',
      type: 'supervisor',
      intensity: 5,
      children: agents.map(({ name, agent }) =>
        agentSubtree(name, agent, edgeCertificate !== undefined),
      ),
    },
    // Before `rollouts`, so that a restart of the deployment controller does not abort background work.
    background,
    rollouts,
    controller,
  ],
});
