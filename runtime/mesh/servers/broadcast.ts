import type { MeshParts } from '../compose.ts';
import type { MachineCall } from './machine-links.ts';

interface Answers<Answer> {
  /** The responses by server name, in the order in which the servers joined. */
  readonly answers: ReadonlyMap<string, Answer>;
  /** The other servers, which did not respond or were not queried. */
  readonly silent: readonly string[];
}

interface Broadcast extends MachineCall {
  /** Also queries servers that are known to be unreachable. Default: false. */
  readonly asksAll?: boolean;
}

/** The timeout for a simple query to another server. */
export const ANSWER_MS = 2_000;

/** Queries the other servers in parallel. One that fails or times out does not affect the rest. */
export async function broadcast<Answer>(
  { machines, machine: here, ports }: Pick<MeshParts, 'machines' | 'machine' | 'ports'>,
  path: string,
  { asksAll = false, timeoutMs = ANSWER_MS, ...call }: Broadcast = {},
): Promise<Answers<Answer>> {
  if (machines === undefined) return { answers: new Map(), silent: [] };
  const alive = machines.others();
  const known = machines.view().flatMap(({ name }) => (name === here ? [] : [name]));
  const names = [...new Set([...known, ...alive])];
  const signal = AbortSignal.timeout(timeoutMs);
  const ask = async (name: string): Promise<readonly (readonly [string, Answer])[]> => {
    try {
      return [
        [name, await machines.links.json<Answer>(name, path, { timeoutMs, signal, ...call })],
      ];
    } catch (error) {
      ports.warn(`${path.slice(1)} of ${name}`, error);
      return [];
    }
  };
  const asked = names.filter((name) => asksAll || alive.includes(name));
  const answers = new Map((await Promise.all(asked.map(ask))).flat());
  return { answers, silent: names.filter((name) => !answers.has(name)) };
}
