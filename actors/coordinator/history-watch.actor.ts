import { fromCallback, type EventObject } from 'xstate';
import { messageOf } from '../../machines/coordinator/errors.ts';
import { childSpec } from '../../supervisor/index.ts';
import { HISTORY_WATCH_ID } from './paths.ts';
import { isRaised } from './ports/history.ts';
import type { CoordinatorPorts } from './ports/services.ts';
import { minimumOf, checkHistory } from './read-history.ts';

type Ports = Pick<CoordinatorPorts, 'cell' | 'history' | 'minimum' | 'keys' | 'clock' | 'warn'>;

/** Polling makes up for lost history events and restarts a failed watch. */
const POLL_MS = 5_000;

/**
 * Reads the history, and raises the minimum generation to the held state in case an earlier attempt
 * failed.
 */
async function refresh(ports: Ports): Promise<void> {
  await checkHistory(ports);
  const { current } = ports.cell;
  if (current !== null && isRaised(await ports.minimum.read(), minimumOf(current)))
    await ports.minimum.raise(minimumOf(current));
}

/** Reads the history's latest transition whenever it changes, and every five seconds. */
export function createHistoryWatchLogic(ports: Ports) {
  const { cell, clock, history, warn } = ports;
  return fromCallback<EventObject>(() => {
    let stopWatching: (() => void) | undefined;
    let timer: unknown;
    let isRefreshing = false;
    let isDue = false;
    let isStopped = false;

    const fail = (message: string): void => {
      if (isStopped) return;
      cell.historyFailure = message;
      stopWatching?.();
      stopWatching = undefined;
      wait();
    };
    const wait = (): void => {
      clock.clearTimeout(timer);
      timer = clock.setTimeout(resume, POLL_MS);
    };
    const resume = (): void => {
      try {
        stopWatching ??= history.watch((event) => {
          if (event.type === 'failed') fail(event.message);
          else void run();
        });
        void run();
      } catch (error) {
        fail(messageOf(error));
      }
    };
    // Any number of events during a read trigger just one more read.
    const run = async (): Promise<void> => {
      isDue = true;
      if (isRefreshing) return;
      isRefreshing = true;
      while (isDue && !isStopped) {
        isDue = false;
        await refreshOnce();
      }
      isRefreshing = false;
    };
    const refreshOnce = async (): Promise<void> => {
      try {
        await refresh(ports);
        if (isStopped || stopWatching === undefined) return;
        cell.historyFailure = '';
        wait();
      } catch (error) {
        const message = messageOf(error);
        // Corruption persists until it is repaired, so log it only once.
        if (message !== cell.historyFailure) warn('reading the history', error);
        fail(message);
      }
    };

    resume();
    return () => {
      isStopped = true;
      clock.clearTimeout(timer);
      stopWatching?.();
    };
  });
}

export const historyWatchChildSpec = (logic: ReturnType<typeof createHistoryWatchLogic>) =>
  childSpec({ id: HISTORY_WATCH_ID, restart: 'permanent', logic });
