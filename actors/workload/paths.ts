/** The paths by which workload actors are addressed, watched and displayed. */
import type { Slot } from '../../machines/workload/plan.ts';

export const ROOT = 'mesh';
export const AGENTS = `${ROOT}/agents`;
export const ROLLOUTS = `${ROOT}/rollouts`;
export const BACKGROUND_ID = 'background';
export const JOBS_ID = 'jobs';
export const JOBS = `${ROOT}/${BACKGROUND_ID}/${JOBS_ID}`;
export const EDGE = `${ROOT}/edge`;

export const agentTreePath = (agent: string): string => `${AGENTS}/${agent}`;
/** Ids of an agent's own children start with `@`, which no app name can. */
export const AGENT_ID = '@agent';
export const INSTANCES_ID = '@instances';
/** Returns the path of an agent in `mesh.tree`, for example for `mesh.tree.kill(agentPath('node-1'))`. */
export const agentPath = (node: string): string => `${agentTreePath(node)}/${AGENT_ID}`;

/**
 * The first slot uses the app's name. App names have no dots, so the IDs of other slots cannot
 * collide with one.
 */
export const pairId = ({ app, ordinal }: Pick<Slot, 'app' | 'ordinal'>): string =>
  ordinal === 0 ? app : `${app}.${ordinal}`;
export const pairPath = (slot: Slot): string => `${agentTreePath(slot.node)}/${pairId(slot)}`;

export const instancesPath = (agent: string): string => `${agentTreePath(agent)}/${INSTANCES_ID}`;
export const instancePath = (agent: string, instance: string): string =>
  `${instancesPath(agent)}/${instance}`;

export const CERTIFICATES_ID = '@certificates';
export const certificatesPath = (agent: string): string =>
  `${agentTreePath(agent)}/${CERTIFICATES_ID}`;
export const certificatePath = (agent: string, instance: string): string =>
  `${certificatesPath(agent)}/${instance}`;
/** The proxy's certificate actor, under the edge supervisor. */
export const EDGE_CERTIFICATE_ID = 'certificate';
export const EDGE_CERTIFICATE = `${EDGE}/${EDGE_CERTIFICATE_ID}`;

export const rolloutId = (app: string, generation: number): string => `${app}@${generation}`;
