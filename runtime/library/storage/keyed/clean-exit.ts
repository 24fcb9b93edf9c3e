/** Tells a deliberate end of this process from a crash. */
const SIGNALS = ['SIGINT', 'SIGTERM'] as const;

/**
 * Calls `listener` on SIGINT and SIGTERM, and on an exit with code 0 or after such a signal. The
 * signals keep their effect. Returns a function that stops watching.
 */
export function watchExit(listener: () => void): () => void {
  let isSignalled = false;
  const onExit = (code: number): void => {
    if (code === 0 || isSignalled) listener();
  };
  const onSignal = (signal: NodeJS.Signals): void => {
    isSignalled = true;
    listener();
    if (process.listenerCount(signal) === 0) process.kill(process.pid, signal);
  };
  process.on('exit', onExit);
  // It runs first and is removed before it runs, so other listeners that count listeners never see it.
  for (const signal of SIGNALS) process.prependOnceListener(signal, onSignal);
  return () => {
    process.off('exit', onExit);
    for (const signal of SIGNALS) process.off(signal, onSignal);
  };
}
