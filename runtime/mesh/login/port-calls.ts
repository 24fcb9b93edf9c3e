/** Adapts `callsOver` to a message port between two threads. */
import type { MessagePort } from 'node:worker_threads';
import { callsOver, type Remote } from '../../system/process-calls.ts';

type Methods<Api> = { readonly [Name in keyof Api]: (...args: never[]) => unknown };

/**
 * Returns the other thread's methods, which reject once it has exited. `own` holds the methods that
 * it can call.
 */
export function callsOverPort<Other extends Methods<Other>, Own extends Methods<Own>>(
  port: MessagePort,
  own: Own,
): Remote<Other> {
  let connected = true;
  port.once('close', () => (connected = false));
  return callsOver<Other, Own>(
    {
      get connected() {
        return connected;
      },
      send: (message: unknown) => {
        port.postMessage(message, []);
        return true;
      },
      on: (event, listener) => port.on(event, listener),
      once: (_, listener) => port.once('close', listener),
    },
    own,
  );
}
