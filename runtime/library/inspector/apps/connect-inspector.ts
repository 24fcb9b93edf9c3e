/** The app's side of `inspect listen`. This module and its imports need only `WebSocket`. */
import type { InspectionEvent } from 'xstate';
import { checkOptions } from '../../../system/check-options.ts';
import { APPS_PORT, LOOPBACK } from './frames.types.ts';
import { Reporter } from './reporter.ts';

export interface ConnectInspectorOptions {
  /** The address at which the inspector listens for apps. Default: `ws://127.0.0.1:7357`. */
  readonly url?: string | undefined;
  /** The app's name in the inspector. Default: `app`. */
  readonly name?: string | undefined;
  /** Whether an inspector that allows sending may send events to this app's actors. Default: false. */
  readonly allowSend?: boolean | undefined;
}

/** A component or a hot reload repeats the call, which must not add an app. */
const observers = new Map<string, (seen: InspectionEvent) => void>();

/**
 * Returns a value for XState's `inspect` option that shows the actor and its children in the page of
 * `mycelium-actors inspect listen`. Contexts and events are shortened, and fields with names such as
 * `token` are redacted, before they leave the app. An absent or slow inspector does not affect the app.
 *
 * Without `url`, it does nothing on a web page whose host is not `localhost` or a loopback address.
 *
 * @example
 * const inspect = connectInspector({ name: 'shop' });
 * createActor(cartMachine, { inspect }).start();
 */
export function connectInspector(
  options: ConnectInspectorOptions = {},
): (event: InspectionEvent) => void {
  checkOptions('connectInspector', options, { url: true, name: true, allowSend: true });
  const { url = `ws://127.0.0.1:${APPS_PORT}`, name = 'app', allowSend = false } = options;
  if (!/^wss?:\/\/[^/]/.test(url))
    throw new TypeError(`The url of connectInspector must look like ws://127.0.0.1:${APPS_PORT}.`);

  const { location } = globalThis as { location?: { hostname: string } };
  if (options.url === undefined && location && !LOOPBACK.test(location.hostname)) return () => {};

  const key = JSON.stringify([url, name, allowSend]);
  const observer = observers.get(key) ?? new Reporter(url, { name, allowSend }).observe;
  observers.set(key, observer);
  return observer;
}
