/**
 * A stored event names its sender in extra `type` fields, the last ones before the real one. See
 * `stored-trace.ts`. Every release keeps them when it parks, imports or replays a message.
 */
import type { Cell } from '../delivery/cell.ts';
import type { TreeScope } from '../supervisor.ts';

export interface Sender {
  /** The path of the sending actor, which may be invoked or spawned. */
  readonly source: string;
  /** The supervised actor whose step sent the event. Undefined for a call such as `tree.ask`. */
  readonly from?: string | undefined;
}

/** The key of an internal option of `sendDurably`, for an event that the caller only passes on. */
export const SENDER = Symbol('sender');

export type Relayed = { readonly [SENDER]?: Sender | undefined };

/** A longer event is stored without its sender, which could push it over the size limit. */
const SIGNED_CHARS_MAX = 1_000_000;

export const senderOf = ({ path, top }: Cell): Sender => ({ source: path, from: top.path });

/** The sender's supervisor may have moved since the event was stored. */
export const shownPathOf = (sender: Sender | undefined, { host }: TreeScope): string | undefined =>
  sender && host.formerPaths.toCurrent(sender.source);

const field = (name: keyof Sender, path: string | undefined): string =>
  path === undefined ? '' : `"type":{"${name}":${JSON.stringify(path)}},`;

/** Adds the sender to an event that has no other extra field yet. */
export function withSender(event: string, sender: Sender | undefined): string {
  if (!sender) return event;
  const { from, source } = sender;
  const fields = field('from', from) + (source === from ? '' : field('source', source));
  return event.length + fields.length > SIGNED_CHARS_MAX ? event : `{${fields}${event.slice(1)}`;
}

const PATH = String.raw`("(?:[^"\\\0-\x1f]|\\["\\bfnrt]|\\u[\da-f]{4})*")`;
const EARLIER = String.raw`(?:"type":\[[^\t]*\t[^\]]*\],)?(?:"type":\{"(?:trace|check)":"[^"]*"\},)*`;
const FIELDS = new RegExp(
  String.raw`^\{${EARLIER}(?:"type":\{"from":${PATH}\},)?(?:"type":\{"source":${PATH}\},)?`,
);

/** The event may be corrupt, so the pattern matches only valid JSON strings. */
export function senderIn(event: string): Sender | undefined {
  const [, from, source = from] = FIELDS.exec(event) ?? [];
  if (source === undefined) return undefined;
  return { source: JSON.parse(source) as string, from: from && (JSON.parse(from) as string) };
}
