import { setTimeout as wait } from 'node:timers/promises';
import { until } from '../until.ts';

/** Each look is work for three machines. */
const POLL_MS = 700;
/** For whatever takes several starts of apps, one after the other. */
const TIMEOUT_MS = 180_000;

/** As `until`, with pauses. A look that throws does not hold. */
export async function pollUntil(holds: () => Promise<boolean>, what: string): Promise<void> {
  let thrown = '';
  await until(
    async () => {
      try {
        if (await holds()) return true;
      } catch (error) {
        thrown = `: ${error.message}`;
      }
      return wait(POLL_MS, false);
    },
    () => what + thrown,
    TIMEOUT_MS,
  );
}
