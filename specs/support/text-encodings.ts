const utf16 = (text: string): Buffer => Buffer.from(text, 'utf16le');
const crlf = (text: string): string => text.replaceAll('\n', '\r\n');
const utf32 = (text: string): Buffer =>
  Buffer.from(Uint32Array.from(text, (one) => one.codePointAt(0) ?? 0).buffer);

/** How editors and shells save a text; each must read as the text itself. */
export const TEXT_ENCODINGS: Readonly<Record<string, (text: string) => Buffer>> = {
  'UTF-8': (text) => Buffer.from(text),
  'UTF-8 with a mark': (text) => Buffer.from(`\uFEFF${text}`),
  CRLF: (text) => Buffer.from(crlf(text)),
  'CRLF twice converted': (text) => Buffer.from(crlf(crlf(text))),
  CR: (text) => Buffer.from(text.replaceAll('\n', '\r')),
  'Ctrl-Z at the end': (text) => Buffer.from(`${crlf(text)}\u001A`),
  'UTF-16 of PowerShell': (text) => utf16(`\uFEFF${crlf(text)}`),
  'UTF-16LE without a mark': utf16,
  'UTF-16BE': (text) => utf16(`\uFEFF${text}`).swap16(),
  'UTF-16BE without a mark': (text) => utf16(text).swap16(),
  'UTF-32LE': (text) => utf32(`\uFEFF${text}`),
  'UTF-32BE': (text) => utf32(`\uFEFF${text}`).swap32(),
};
