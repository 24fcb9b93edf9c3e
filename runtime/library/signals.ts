/**
 * The library's one listener for SIGINT and SIGTERM. It runs first, and steps aside for a program that handles the
 * signal, whose listeners then see what they would see without the library.
 */
import { constants } from 'node:os';

const SIGNALS = ['SIGINT', 'SIGTERM'] as const;
/** Marks the listener in each copy of this package, so that two copies do not compete for the first place. */
const OWN = Symbol.for('mycelium.signalListener');

/**
 * `isFatal` says whether the signal would have ended the process. A watcher that returns `holds` delays that until it
 * calls `raise`.
 */
type Watcher = (signal: NodeJS.Signals, isFatal: boolean) => 'holds' | undefined;

const watchers = new Set<Watcher>();

/** Returns a function that stops watching. */
export function watchSignals(watcher: Watcher): () => void {
  watchers.add(watcher);
  if (watchers.size === 1) listen();
  return () => {
    if (watchers.delete(watcher) && watchers.size === 0) unlisten();
  };
}

/** Gives the signal the effect that it has without this listener. */
export function raise(signal: NodeJS.Signals): void {
  process.off(signal, onSignal);
  process.emit(signal, signal);
  if (process.listenerCount(signal) > 0) return process.nextTick(listen);
  // The kernel does not let a signal end the first process of a container.
  if (process.pid === 1) process.exit(128 + constants.signals[signal]);
  process.kill(process.pid, signal);
}

function onSignal(signal: NodeJS.Signals): void {
  const others = process.listeners(signal).filter((listener) => listener !== onSignal);
  const isFatal = others.length <= signalExitListeners();
  if ([...watchers].map((watcher) => watcher(signal, isFatal)).includes('holds')) return;
  if (isFatal) return raise(signal);

  process.off(signal, onSignal);
  process.nextTick(listen);
}
Object.assign(onSignal, { [OWN]: true });

/**
 * Many packages load `signal-exit`, whose listeners end the process unless it has other listeners. Versions 3 and 4
 * publish their number, in order to recognize each other.
 */
function signalExitListeners(): number {
  const emitters = [
    Reflect.get(process, '__signal_exit_emitter__'),
    Reflect.get(globalThis, Symbol.for('signal-exit emitter')),
  ] as ({ readonly count: number } | undefined)[];
  return emitters.reduce((sum, emitter) => sum + (emitter?.count ?? 0), 0);
}

/** Adds the listener, or moves it to the front. */
function listen(): void {
  if (watchers.size === 0) return;
  for (const signal of SIGNALS)
    if (process.listeners(signal)[0] !== onSignal)
      process.off(signal, onSignal).prependListener(signal, onSignal);
  process.off('newListener', stayFirst).on('newListener', stayFirst);
}

/** A `once` listener that ran earlier would be gone when the others are counted. */
function stayFirst(event: string | symbol, listener: object): void {
  if (SIGNALS.some((signal) => signal === event) && !(OWN in listener)) process.nextTick(listen);
}

function unlisten(): void {
  for (const signal of SIGNALS) process.off(signal, onSignal);
  process.off('newListener', stayFirst);
}
