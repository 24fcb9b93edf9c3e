/** Estimates from its JSON how much of the heap a value takes. The figures are V8's, on 64 bits. */
import type { ActorRow } from './store.ts';

interface Stored extends Pick<ActorRow, 'split'> {
  readonly record: ActorRow['record'] | undefined;
}

/** What a parsed value takes for a character of its JSON: an object, an array, a slot, half a string. */
const SYNTAX_BYTES = new Uint8Array(128);
for (const [char, bytes] of Object.entries({ '{': 56, '[': 48, ',': 16, '"': 4 }))
  SYNTAX_BYTES[char.charCodeAt(0)] = bytes;

/** An estimate is based on at most this many characters. */
const SAMPLES = 256;
/** At most one in this many characters is sampled. */
const SPACING = 8;
/** Its multiples spread evenly, and never fall in step with the items of a list. */
const GOLDEN_RATIO = (Math.sqrt(5) - 1) / 2;

/** One such character doubles a string's size. V8 answers at once for a string that cannot have one. */
const WIDE = /[^\0-\xff]/;

export const textBytes = (text: string): number =>
  text.length > SAMPLES && WIDE.test(text) ? 2 * text.length : text.length;

function parsedBytes(json: string): number {
  const { length } = json;
  const samples = Math.min(SAMPLES, Math.ceil(length / SPACING));
  let syntax = 0;
  for (let sample = 0; sample < samples; sample++)
    syntax += SYNTAX_BYTES[json.charCodeAt(((sample * GOLDEN_RATIO) % 1) * length)] ?? 0;
  return textBytes(json) + Math.round((syntax * length) / (samples || 1));
}

/** The size of the value in a record. Reading a record that is in parts would copy it. */
export function valueBytes({ record, split }: Stored): number {
  if (!split) return parsedBytes(record ?? '');
  let bytes = parsedBytes(split.head);
  for (const { text } of split.parts.values()) bytes += parsedBytes(text);
  return bytes;
}

/** The size of a record's text. */
export const recordBytes = ({ record, split }: Stored): number =>
  split ? 2 * (record?.length ?? 0) : textBytes(record ?? '');
