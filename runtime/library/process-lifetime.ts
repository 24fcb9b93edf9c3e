/**
 * Ties a process to its trees: it stays alive while they run, and stops them gracefully on a
 * signal.
 */
import type { Tree } from '../../supervisor/index.ts';

const SIGNALS = ['SIGINT', 'SIGTERM'] as const;
/**
 * A second signal within this time is a duplicate. npm forwards a Ctrl-C that both processes
 * received.
 */
const ECHO_MS = 500;
/** How long the program has to exit on its own after its trees have stopped. */
const EXIT_MS = 5000;

/** The real timer functions, even if a test fakes timers. */
const real = { setInterval, clearInterval };
const trees = new Set<Promise<Tree>>();
let signalledAtMs: number | undefined;

/** Keeps the process alive until `ended` resolves. Actors that only wait for events would not. */
export function stayAliveUntil(ended: Promise<unknown>): void {
  const timer = real.setInterval(() => {}, 2 ** 30);
  void ended.then(() => real.clearInterval(timer));
}

/**
 * Implements the `stopOnSignals` option of `startTree`. A tree that is still starting is stopped
 * once it has started.
 */
export async function stopAtSignals(starting: Promise<Tree>): Promise<Tree> {
  for (const signal of SIGNALS)
    if (!process.listeners(signal).includes(onSignal)) process.on(signal, onSignal);
  trees.add(starting);
  const forget = (): void => {
    trees.delete(starting);
    if (trees.size === 0 && signalledAtMs === undefined) unlisten();
  };
  const tree = await starting.catch((error: unknown) => {
    forget();
    throw error;
  });
  const { ended } = tree;
  void ended.then(forget);
  // Keep the process alive only if the program reads `ended`.
  return Object.defineProperty(tree, 'ended', {
    get: () => {
      stayAliveUntil(ended);
      Object.defineProperty(tree, 'ended', { value: ended });
      return ended;
    },
  });
}

function onSignal(signal: NodeJS.Signals): void {
  if (signalledAtMs === undefined) void stopAll(signal);
  else if (performance.now() - signalledAtMs > ECHO_MS) reraise(signal);
}

async function stopAll(signal: NodeJS.Signals): Promise<void> {
  signalledAtMs = performance.now();
  // A failed start is reported to the caller that started the tree.
  await Promise.allSettled([...trees].map(async (tree) => (await tree).stop()));
  setTimeout(reraise, EXIT_MS, signal).unref();
}

/** Re-raises the signal so that it has its default effect, unless the program handles it. */
function reraise(signal: NodeJS.Signals): void {
  signalledAtMs = undefined;
  const isHandled = process.listeners(signal).some((listener) => listener !== onSignal);
  if (!isHandled || trees.size === 0) unlisten();
  if (!isHandled) process.kill(process.pid, signal);
}

function unlisten(): void {
  for (const signal of SIGNALS) process.off(signal, onSignal);
}
