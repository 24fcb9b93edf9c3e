/**
 * Escapes untrusted text (from an app, a visitor, a manifest or a peer) for a terminal. Escape
 * sequences (ECMA-48) can set the title, fill the clipboard and overwrite earlier lines, and
 * bidirectional controls (Unicode Standard Annex 9) can reorder the displayed characters.
 */

/** C0 controls except tab and newline, DEL, C1 controls, and bidirectional controls. */
const CONTROLS = /(?![\t\n])[\p{Control}\p{Bidi_Control}]/gu;
/** Like `CONTROLS`, but also matches a following colour sequence (ECMA-48, 8.3.117 SGR). */
const COLOURS_AND_CONTROLS = /(?![\t\n])[\p{Control}\p{Bidi_Control}](?:\[[\d;:]*m)?/gu;
const ESCAPE = '\u001B';
const RESET = `${ESCAPE}[0m`;

const written = (control: string): string =>
  `\\u${control.charCodeAt(0).toString(16).padStart(4, '0')}`;

/** Escapes every control character except tab and newline in JSON style: `\u001b`. */
export const plainText = (text: string): string => text.replace(CONTROLS, written);

/** Like `plainText`, but keeps colours. */
export const colouredText = (text: string): string =>
  text.replace(COLOURS_AND_CONTROLS, (found) =>
    found.startsWith(ESCAPE) && found.length > 1 ? found : written(found) + found.slice(1),
  );

/** Escapes a log line, keeping its colours and resetting them at the end. */
export function logLineText(line: string): string {
  const text = colouredText(line.replace(/(?<!\r)\r+$/, ''));
  return text.includes(ESCAPE) ? `${text}${RESET}` : text;
}

/**
 * JSON with every control character escaped. `JSON.stringify` does not escape those above U+007E.
 */
export const jsonText = (value: unknown): string => plainText(JSON.stringify(value));

/** A copy of a JSON value in which every string is `plainText`. */
export function plainValue<Value>(value: Value): Value {
  if (typeof value === 'string') return plainText(value) as Value;
  if (Array.isArray(value)) return value.map(plainValue) as Value;
  if (typeof value !== 'object' || value === null) return value;
  return Object.fromEntries(
    Object.entries(value).map(([key, inner]) => [plainText(key), plainValue(inner)]),
  ) as Value;
}
