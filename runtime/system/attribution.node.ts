import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks';
import type { AsyncAttribution, AsyncScope } from '../../supervisor/index.ts';

type Listener = (owner: object, error: unknown) => boolean;

const owners = new AsyncLocalStorage<object | undefined>();
const listeners = new Set<Listener>();

const isTaken = (error: unknown): boolean => {
  const owner = owners.getStore();
  if (owner === undefined) return false;
  for (const listener of listeners) if (listener(owner, error)) return true;
  return false;
};

/**
 * Receives uncaught exceptions while a tree runs. Node then skips the `uncaughtException`
 * listeners, so this function forwards errors that no actor owns. If there are no listeners, the
 * process crashes as it normally would.
 */
function onException(error: unknown): void {
  if (isTaken(error)) return;
  if (process.listenerCount('uncaughtException') > 0) {
    process.emit('uncaughtException', error as Error);
    return;
  }
  process.setUncaughtExceptionCaptureCallback(null);
  throw error;
}

/** Node emits `uncaughtException` next. For an actor's error, that one call only reports success. */
function onMonitoredException(error: Error): void {
  if (process.hasUncaughtExceptionCaptureCallback() || !isTaken(error)) return;

  const emitter: { emit: (name: never, ...args: never[]) => unknown } = process;
  const { emit } = emitter;
  emitter.emit = (name, ...args) => {
    if (name !== 'uncaughtException') return emit.call(process, name, ...args);
    emitter.emit = emit;
    return true;
  };
}

/** Bun and Deno report exceptions in their own ways, and Jest's sandbox has a copy of `process`. */
const isNodeProcess =
  !('Bun' in globalThis || 'Deno' in globalThis) &&
  Object.getPrototypeOf(AsyncResource) === Function.prototype;

/**
 * Returns a function that ends the interception. A capture callback is the second choice, because
 * it cannot coexist with `node:domain`, which ts-node and `node:repl` load.
 */
function interceptExceptions(): (() => void) | undefined {
  if (isNodeProcess) {
    process.on('uncaughtExceptionMonitor', onMonitoredException);
    return () => void process.off('uncaughtExceptionMonitor', onMonitoredException);
  }

  try {
    process.setUncaughtExceptionCaptureCallback(onException);
    return () => process.setUncaughtExceptionCaptureCallback(null);
  } catch {
    // The program or `node:domain` has claimed uncaught exceptions.
    return undefined;
  }
}

let stopIntercepting: (() => void) | undefined;

function onRejection(reason: unknown): void {
  if (isTaken(reason) || process.listenerCount('unhandledRejection') > 1) return;
  throw reason;
}

/**
 * An AsyncResource restores the previous context itself. `owners.run` would allocate a second
 * context to do that.
 */
const RESOURCE = { requireManualDestroy: true };

function captureScope(owner: object): AsyncResource {
  owners.enterWith(owner);
  return new AsyncResource('Actor', RESOURCE);
}

/** Node's internal class of frames. A frame is the immutable object that holds one asynchronous context. */
interface Frames {
  current(): unknown;
  set(frame: unknown): void;
}

/**
 * No public API compares two contexts or creates an empty one, so this finds the class through the
 * frame that a resource stores. The result is undefined in a runtime that works differently.
 */
const frames = owners.run({}, (): Frames | undefined => {
  const resource = new AsyncResource('Actor', RESOURCE) as AsyncResource &
    Record<symbol, object | undefined>;
  for (const field of Object.getOwnPropertySymbols(resource)) {
    const found = resource[field]?.constructor as Partial<Frames> | undefined;
    if (found?.set && found.current?.() === resource[field]) return found as Frames;
  }
  return undefined;
});

type Contexts = Required<Pick<AsyncAttribution, 'scope' | 'current' | 'capture' | 'detached'>>;

function contextsByFrames(of: Frames): Contexts {
  class FrameScope implements AsyncScope {
    readonly #frame: unknown;

    constructor(frame: unknown) {
      this.#frame = frame;
    }

    runInAsyncScope<This, Args extends unknown[], Result>(
      fn: (this: This, ...args: Args) => Result,
      thisArg?: This,
      ...args: Args
    ): Result {
      const before = of.current();
      of.set(this.#frame);
      try {
        return fn.apply(thisArg as This, args);
      } finally {
        of.set(before);
      }
    }
  }
  return {
    scope: (owner) => {
      const before = of.current();
      owners.enterWith(owner);
      const scope = new FrameScope(of.current());
      of.set(before);
      return scope;
    },
    current: () => of.current(),
    capture: () => new FrameScope(of.current()),
    detached: new FrameScope(undefined),
  };
}

/** The fallback: every event gets its own context, which is slower but correct. */
const contextsByResources = (): Contexts => ({
  scope: (owner) =>
    new AsyncResource('Actor', RESOURCE).runInAsyncScope(captureScope, undefined, owner),
  current: () => ({}),
  capture: () => new AsyncResource('Actor', RESOURCE),
  detached: new AsyncResource('Actor', RESOURCE),
});

/**
 * Attributes errors to actors through Node's asynchronous context. The process hooks are installed
 * only while a tree is listening. If another capture callback is already set, uncaught exceptions
 * are not attributed.
 */
export const nodeAttribution: Required<AsyncAttribution> = {
  ...(frames ? contextsByFrames(frames) : contextsByResources()),
  owner: () => owners.getStore(),
  bind: (fn) => {
    const owner = owners.getStore();
    return (...args) => owners.run(owner, fn, ...args);
  },
  onError: (listener) => {
    if (listeners.size === 0) {
      stopIntercepting = interceptExceptions();
      process.prependListener('unhandledRejection', onRejection);
    }
    listeners.add(listener);
    return () => {
      if (!listeners.delete(listener) || listeners.size > 0) return;
      stopIntercepting?.();
      process.removeListener('unhandledRejection', onRejection);
    };
  },
};
