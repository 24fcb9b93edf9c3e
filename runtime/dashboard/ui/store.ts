/** The dashboard's state, besides that of the inspector. */
import { signal } from '@preact/signals';
import { hashOf } from '../../library/inspector/ui/route.ts';
import { route } from '../../library/inspector/ui/store.ts';
import type { ServerList, Views } from './views.types.ts';

/** Null for a single-server mesh, and undefined until loaded. */
export const serverList = signal<ServerList | null | undefined>(undefined);

export const views = signal<Partial<Views>>({});

/** The last action that this tab requested for an app. */
export interface LastChange {
  readonly app: string;
  readonly what: 'restart' | 'rollback' | 'scale' | 'stop';
  /** The resulting deployment's generation, or null until the mesh responds. */
  readonly generation: number | null;
  /** The error message, if the action was refused. */
  readonly fault: string | null;
}

export const lastChange = signal<LastChange | null>(null);

/** Returns a link to an actor on the server that runs `agent`. */
export function linkToActor(path: string, agent: string): string {
  const { here, machines: all = [] } = serverList.value ?? {};
  const server = all.find(
    ({ name, nodes: agents }) => name !== here && agents.includes(agent),
  )?.name;
  return hashOf({ ...route.value, page: 'actors', subject: path, at: null, filter: '', server });
}
