import { AsyncLocalStorage, AsyncResource } from 'node:async_hooks';
import type { AsyncAttribution } from '../../supervisor/index.ts';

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
 * While a tree runs, uncaught exceptions come here first; Node then tells no `uncaughtException`
 * listener, so those without an owner are handed on by hand. With nobody to hand them to, the
 * process ends as it would have.
 */
function onException(error: Error): void {
  if (isTaken(error)) return;
  if (process.listenerCount('uncaughtException') > 0) {
    process.emit('uncaughtException', error);
    return;
  }
  process.setUncaughtExceptionCaptureCallback(null);
  throw error;
}

function onRejection(reason: unknown): void {
  if (isTaken(reason) || process.listenerCount('unhandledRejection') > 1) return;
  throw reason;
}

/** A resource puts back the context before it; `owners.run` would make a second one for that. */
const RESOURCE = { requireManualDestroy: true };

function scopeFromHere(owner: object): AsyncResource {
  owners.enterWith(owner);
  return new AsyncResource('Actor', RESOURCE);
}

type Resource = AsyncResource & Record<symbol, unknown>;

/**
 * Node keeps a context in one immutable object, its frame. No public API compares two contexts or makes an empty one, so
 * this finds the field in which a resource stores its frame, and the function that returns the current frame.
 * The result is undefined in a runtime that works differently.
 */
const frames = owners.run({}, () => {
  const resource = new AsyncResource('Actor', RESOURCE) as Resource;
  for (const field of Object.getOwnPropertySymbols(resource)) {
    const frame = resource[field] as { constructor?: { current?: () => unknown } } | undefined;
    const current = frame?.constructor?.current?.bind(frame.constructor);
    if (current && current() === frame) return { field, current };
  }
  return undefined;
});

/** Even this module may be loaded during a request. */
const detached = new AsyncResource('Actor', RESOURCE) as Resource;
if (frames) detached[frames.field] = undefined;

/**
 * Attributes errors by Node's asynchronous context. It hooks the process only while a tree listens,
 * and not at all where another capture callback is set (then such errors stay nobody's).
 */
export const nodeAttribution: Required<AsyncAttribution> = {
  scope: (owner) =>
    new AsyncResource('Actor', RESOURCE).runInAsyncScope(scopeFromHere, undefined, owner),
  // Without frames, every event gets a context of its own, which is slower but correct.
  current: frames?.current ?? (() => ({})),
  capture: () => new AsyncResource('Actor', RESOURCE),
  detached,
  bind: (fn) => {
    const owner = owners.getStore();
    return (...args) => owners.run(owner, fn, ...args);
  },
  onError: (listener) => {
    if (listeners.size === 0) {
      if (!process.hasUncaughtExceptionCaptureCallback())
        process.setUncaughtExceptionCaptureCallback(onException);
      process.prependListener('unhandledRejection', onRejection);
    }
    listeners.add(listener);
    return () => {
      if (!listeners.delete(listener) || listeners.size > 0) return;
      process.setUncaughtExceptionCaptureCallback(null);
      process.removeListener('unhandledRejection', onRejection);
    };
  },
};
