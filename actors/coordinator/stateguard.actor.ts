/** Binds the guard to the state in memory and to the history. */
import { fromCallback, fromPromise } from 'xstate';
import {
  stateguardMachine,
  type StateguardContext,
  type StateguardFact,
  type StateguardInput,
} from '../../machines/coordinator/stateguard.machine.ts';
import { childSpec } from '../../supervisor/index.ts';
import { STATEGUARD_ID } from './paths.ts';
import type { CoordinatorPorts } from './ports/services.ts';
import { checkHistory } from './read-history.ts';

type Provided = NonNullable<Parameters<typeof stateguardMachine.provide>[0]>;
type Bindings = Required<NonNullable<Provided['actors']>>;
type Ports = Pick<CoordinatorPorts, 'cell' | 'history' | 'minimum' | 'keys'>;

export function createStateguardLogic(ports: Ports) {
  const { cell } = ports;
  const actors: Bindings = {
    readHistory: fromPromise(async () => {
      await checkHistory(ports);
      return cell.view();
    }),
    watchCell: fromCallback<StateguardFact, Record<string, never>>(({ sendBack }) => {
      const stop = cell.onFact(sendBack);
      // After a restart, replay the cell's last observation.
      if (cell.observed !== undefined) sendBack({ type: 'history.observed', view: cell.view() });
      return stop;
    }),
  };
  return stateguardMachine.provide({
    actors,
    actions: { publishStatus: (_, published) => cell.publish(published) },
  });
}

/**
 * Permanent, because nothing is served without it. It never resumes as `ready`, since the in-memory
 * state dies with the process. It restarts from scratch and remembers only which state was last
 * served.
 */
export const stateguardChildSpec = (logic: ReturnType<typeof createStateguardLogic>) =>
  childSpec({
    id: STATEGUARD_ID,
    restart: 'permanent',
    logic,
    resume: {
      from: 'snapshot',
      remember: false,
      durability: { everyMs: 1_000, everyEvents: 100 },
      failuresMax: 3,
      beginAnew: ({ snapshot }): StateguardInput => ({
        served: (snapshot as { readonly context: StateguardContext }).context.served,
      }),
    },
    backoff: { minMs: 10, maxMs: 5_000, factor: 2, jitter: 0.2, resetAfterMs: 30_000 },
  });
