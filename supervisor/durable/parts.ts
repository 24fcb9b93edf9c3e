/**
 * The stored form of a record with `resume.parts`: a small head in format 2, and immutable parts.
 *
 * The head is the record of format 1 with two differences. It starts with `{"format":2,"chars":N,`,
 * where N is the length of the whole record. And consecutive parts are replaced by a run, which is a
 * string with their type and IDs:
 *
 * - `"\/items ID ID"` stands for items of an array or a `Set`.
 * - `["\/entries ID ID",0]` stands for entries of a `Map`.
 * - `"mesh$$partN":"\/fields ID ID"` stands for fields of an object.
 * - `"\/text ID ID"` stands for a string.
 *
 * `JSON.stringify` never writes `\/`, so no data looks like a run. A part is JSON without the outer
 * brackets or quotes, and its ID is a hash of that text.
 */

export interface Part {
  readonly id: string;
  readonly text: string;
}

export type Parts = ReadonlyMap<string, Part>;

/** Accompanies a whole record. That is a concatenation, which costs nothing until it is read. */
export interface Split {
  readonly head: string;
  readonly parts: Parts;
}

export type RunType = 'items' | 'entries' | 'fields' | 'text';

export const NO_PARTS: Parts = new Map();
export const RUN_KEY = 'mesh$$part';

const WHOLE = '{"format":1,';
const HEAD = /^\{"format":2,"chars":\d+,/;
const RUN =
  /"mesh\$\$part\d+":"\\\/(fields) ([\w -]+)"|\["\\\/(entries) ([\w -]+)",0\]|"\\\/(items|text) ([\w -]+)"/g;

export const isHead = (record: unknown): record is string =>
  typeof record === 'string' && HEAD.test(record);

export const asHead = (record: string, chars: number): string =>
  `{"format":2,"chars":${chars},${record.slice(WHOLE.length)}`;

export const inFormatOne = (head: string): string => head.replace(HEAD, WHOLE);

/** Replaces each run with the texts of its parts. */
export function joinRuns(record: string, textOf: (id: string, type: RunType) => string): string {
  let whole = '';
  let end = 0;
  for (const match of record.matchAll(RUN)) {
    const [run, type, ids] = match.filter(Boolean) as [string, RunType, string];
    const [quote, comma] = type === 'text' ? ['"', ''] : ['', ','];
    whole += record.slice(end, match.index) + quote;
    // `join` would copy the texts.
    ids.split(' ').forEach((id, at) => (whole += (at > 0 ? comma : '') + textOf(id, type)));
    whole += quote;
    end = match.index + run.length;
  }
  return whole + record.slice(end);
}

const GAP = /<<(?:missing|corrupt) part [\w-]{16}/;
const GAPS_NAMED_MAX = 5;

/** Returns the text that marks a lost part in a damaged record. It keeps what is left of the part. */
export function gapOf(id: string, type: RunType, text: string | undefined): string {
  const gap = JSON.stringify(
    text === undefined ? `<<missing part ${id}>>` : `<<corrupt part ${id}: ${text}>>`,
  );
  const forms = {
    items: gap,
    entries: `[null,${gap}]`,
    fields: `"part ${id}":${gap}`,
    text: gap.slice(1, -1),
  };
  return forms[type];
}

function* gapsIn(value: unknown, path: string): Generator<string> {
  if (typeof value === 'string' && GAP.test(value)) yield path;
  if (typeof value !== 'object' || value === null) return;
  for (const [key, inner] of Object.entries(value))
    yield* gapsIn(inner, Array.isArray(value) ? `${path}[${key}]` : `${path}.${key}`);
}

/** Names the locations of the first gaps in a stored snapshot, or returns an empty string. */
export const describeGaps = (snapshot: unknown): string =>
  [...gapsIn(snapshot, 'snapshot').take(GAPS_NAMED_MAX)].join(', ');

/** Returns what a commit must write and delete to get from the `stored` parts to these. */
export function partChanges(stored = NO_PARTS, parts = NO_PARTS) {
  const added: Part[] = [];
  const removed: string[] = [];
  if (parts !== stored) {
    // A corrupt part has another text, and is overwritten.
    for (const part of parts.values())
      if (stored.get(part.id)?.text !== part.text) added.push(part);
    for (const id of stored.keys()) if (!parts.has(id)) removed.push(id);
  }
  return { added, removed };
}
