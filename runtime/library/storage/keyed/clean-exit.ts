/** Tells a deliberate end of this process from a crash. */
import { watchSignals } from '../../signals.ts';

/**
 * Calls `listener` on SIGINT and SIGTERM, and on an exit with code 0 or after such a signal. The
 * signals keep their effect. Returns a function that stops watching.
 */
export function watchExit(listener: () => void): () => void {
  let isSignalled = false;
  const onExit = (code: number): void => {
    if (code === 0 || isSignalled) listener();
  };
  process.on('exit', onExit);
  const unwatch = watchSignals(() => {
    isSignalled = true;
    listener();
    return undefined;
  });
  return () => {
    process.off('exit', onExit);
    unwatch();
  };
}
