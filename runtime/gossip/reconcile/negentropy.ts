/**
 * Range-based set reconciliation (negentropy version 1). The only state between frames is the set
 * itself.
 *
 * The npm implementation (`nostr-tools`) is not usable here: it implements only the requesting
 * side, stores times in 32 bits, and does not export the module. Specs check that both produce the
 * same frames.
 */
import { FrameReader, FrameWriter, MODE, PROTOCOL_VERSION, malformed } from './frame.ts';
import { FINGERPRINT_BYTES, ID_BYTES, INFINITE, type Bound, type SealedSet } from './sealed-set.ts';

/** How ranges are split; each side may choose its own. */
export interface Splitting {
  /** The number of subranges that a differing range is split into. */
  readonly buckets: number;
  /** A range with at most this many messages is sent as a list of IDs. */
  readonly idsMax: number;
  readonly frameBytesMax: number;
}

/** The differences that the requester learned from a frame. */
export interface Difference {
  /** Ids (hex) that only this side has. */
  readonly have: string[];
  /** Ids (hex) that only the other side has. */
  readonly need: string[];
}

/** Only the requester learns the differences. */
export type Role = 'requester' | 'responder';

/** Space reserved for ending a full frame with a skip and a fingerprint of the remainder. */
const TAIL_BYTES = 128;

interface WriteContext {
  readonly set: SealedSet;
  readonly splitting: Splitting;
  readonly out: FrameWriter;
}

/** An index range in the local set, and its upper bound as sent to the other side. */
interface Range {
  readonly lower: number;
  readonly upper: number;
  readonly end: Bound;
}

/** Returns the requester's first frame. */
export function initiate(set: SealedSet, splitting: Splitting): Uint8Array {
  const out = new FrameWriter();
  split({ set, splitting, out }, { lower: 0, upper: set.size, end: INFINITE });
  return out.toBytes();
}

/**
 * Returns the response to a frame. For the requester, returns null when reconciliation is complete,
 * and adds the differences to `found`. Throws MESH_ERR_RECONCILE_FRAME if the frame is malformed,
 * too long or out of order.
 */
export function reconcile(
  set: SealedSet,
  frame: Uint8Array,
  options: Splitting & { readonly role: Role; readonly found?: Difference },
): Uint8Array | null {
  if (frame.length > options.frameBytesMax)
    throw malformed(`it has ${frame.length} bytes, at most ${options.frameBytesMax} are allowed`);
  const out = new FrameWriter();
  // Respond with just the supported version, so that the other side can retry with it (see
  // "Message" in the protocol).
  if (options.role === 'responder' && frame.length > 0 && frame[0] !== PROTOCOL_VERSION)
    return out.toBytes();
  const input = new FrameReader(frame);
  const context: WriteContext = { set, splitting: options, out };
  let [lower, isSkipping] = [0, false];
  let start: Bound = { time: 0, prefix: new Uint8Array(0) };
  while (!input.isAtEnd) {
    const end = laterBound(input, start);
    const range = { lower, upper: set.indexOf(end, lower), end };
    const mark = out.mark();
    if (isSkipping) out.bound(start).varint(MODE.skip);
    const isWritten = respondToRange(context, input, range, options);
    if (!isWritten) out.reset(mark);
    else if (out.length > options.frameBytesMax - TAIL_BYTES) {
      out.reset(mark);
      endFull(context, { lower, start, isSkipping });
      return out.toBytes();
    }
    isSkipping = !isWritten;
    [start, lower] = [end, range.upper];
  }
  return options.role === 'requester' && out.length === 1 ? null : out.toBytes();
}

function laterBound(input: FrameReader, start: Bound): Bound {
  const end = input.bound();
  const isLater =
    end.time === Infinity ||
    end.time > start.time ||
    (end.time === start.time && Buffer.compare(end.prefix, start.prefix) >= 0);
  // Equal bounds are allowed, because the reference implementation ends an exactly full frame with
  // an empty range.
  if (!isLater) throw malformed('its ranges are out of order');
  return end;
}

/** Writes the response for one range. Returns false if the range can be skipped. */
function respondToRange(
  context: WriteContext,
  input: FrameReader,
  range: Range,
  { role, found }: { readonly role: Role; readonly found?: Difference },
): boolean {
  const { set } = context;
  const mode = input.varint();
  switch (mode) {
    case MODE.skip:
      return false;
    case MODE.fingerprint: {
      const theirs = input.bytes(FINGERPRINT_BYTES);
      if (Buffer.compare(theirs, set.fingerprint(range.lower, range.upper)) === 0) return false;
      split(context, range);
      return true;
    }
    case MODE.ids: {
      const theirs = readIds(input);
      if (role === 'responder') return writeIds(context, range);
      compare(set, range, theirs, found);
      return false;
    }
    default:
      throw malformed(`it has a range of mode ${mode}`);
  }
}

function readIds(input: FrameReader): Set<string> {
  const count = input.varint();
  const bytes = Buffer.from(input.bytes(count * ID_BYTES));
  const ids = new Set<string>();
  for (let at = 0; at < bytes.length; at += ID_BYTES)
    ids.add(bytes.toString('hex', at, at + ID_BYTES));
  return ids;
}

function compare(set: SealedSet, range: Range, theirs: Set<string>, found?: Difference): void {
  for (let index = range.lower; index < range.upper; index++) {
    const id = Buffer.from(set.idAt(index)).toString('hex');
    if (!theirs.delete(id)) found?.have.push(id);
  }
  found?.need.push(...theirs);
}

/**
 * Answers a list of IDs with the responder's own list, as far as it fits in the frame. The
 * remainder is sent as one fingerprint, which the requester then queries again.
 */
function writeIds({ set, splitting, out }: WriteContext, { lower, upper, end }: Range): true {
  const room = splitting.frameBytesMax - 2 * TAIL_BYTES - out.length;
  const count = Math.min(upper - lower, Math.max(0, Math.floor(room / ID_BYTES)));
  const last = lower + count;
  if (count > 0 || lower === upper) {
    out
      .bound(last < upper ? set.boundBefore(last) : end)
      .varint(MODE.ids)
      .varint(count);
    for (let index = lower; index < last; index++) out.bytes(set.idAt(index));
  }
  if (last < upper) out.bound(end).varint(MODE.fingerprint).bytes(set.fingerprint(last, upper));
  return true;
}

/** Writes a small range as IDs, and a large one as fingerprints of its subranges. */
function split({ set, splitting, out }: WriteContext, { lower, upper, end }: Range): void {
  const count = upper - lower;
  if (count <= splitting.idsMax) {
    out.bound(end).varint(MODE.ids).varint(count);
    for (let index = lower; index < upper; index++) out.bytes(set.idAt(index));
    return;
  }
  let first = lower;
  for (let bucket = 0; bucket < splitting.buckets; bucket++) {
    const size = Math.floor(count / splitting.buckets);
    const next = first + size + (bucket < count % splitting.buckets ? 1 : 0);
    out
      .bound(next === upper ? end : set.boundBefore(next))
      .varint(MODE.fingerprint)
      .bytes(set.fingerprint(first, next));
    first = next;
  }
}

/** Ends a full frame with one fingerprint for the remainder. */
function endFull(
  { set, out }: WriteContext,
  rest: { readonly lower: number; readonly start: Bound; readonly isSkipping: boolean },
): void {
  if (rest.isSkipping) out.bound(rest.start).varint(MODE.skip);
  out.bound(INFINITE).varint(MODE.fingerprint).bytes(set.fingerprint(rest.lower, set.size));
}
