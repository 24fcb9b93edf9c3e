import type { MeshParts } from '../compose.ts';
import type { ServerCall } from './server-links.ts';

interface Responses<Result> {
  /** The responses by server name, in the order in which the servers joined. */
  readonly responses: ReadonlyMap<string, Result>;
  /** The other servers, which did not respond or were not queried. */
  readonly unreachable: readonly string[];
}

interface BroadcastOptions extends ServerCall {
  /** Also queries servers that are known to be unreachable. Default: false. */
  readonly queriesAll?: boolean;
}

/** The timeout for a simple query to another server. */
export const RESPONSE_MS = 2_000;

/** Queries the other servers in parallel. One that fails or times out does not affect the rest. */
export async function broadcast<Result>(
  { servers, server: here, ports }: Pick<MeshParts, 'servers' | 'server' | 'ports'>,
  path: string,
  { queriesAll = false, timeoutMs = RESPONSE_MS, ...call }: BroadcastOptions = {},
): Promise<Responses<Result>> {
  if (servers === undefined) return { responses: new Map(), unreachable: [] };
  const alive = servers.others();
  const known = servers.view().flatMap(({ name }) => (name === here ? [] : [name]));
  const names = [...new Set([...known, ...alive])];
  const signal = AbortSignal.timeout(timeoutMs);
  const query = async (name: string): Promise<readonly (readonly [string, Result])[]> => {
    try {
      return [[name, await servers.links.json<Result>(name, path, { timeoutMs, signal, ...call })]];
    } catch (error) {
      ports.warn(`${path.slice(1)} of ${name}`, error);
      return [];
    }
  };
  const queried = names.filter((name) => queriesAll || alive.includes(name));
  const responses = new Map((await Promise.all(queried.map(query))).flat());
  return { responses, unreachable: names.filter((name) => !responses.has(name)) };
}
