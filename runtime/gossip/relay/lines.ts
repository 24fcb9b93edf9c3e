/**
 * A public envelope has no recipient, so its line in `POST /envelopes` is wrapped as canonical
 * JSON: `{"envelope":…,"to":"PEER"}`.
 */
const [BEFORE, BETWEEN, AFTER] = ['{"envelope":', ',"to":"', '"}'];
const TAIL = /^,"to":"([0-9a-f]{64})"\}$/;
const TAIL_BYTES = BETWEEN.length + 64 + AFTER.length;

export const addressedLine = (envelope: Uint8Array, recipient: string): Uint8Array =>
  Buffer.concat([Buffer.from(BEFORE), envelope, Buffer.from(`${BETWEEN}${recipient}${AFTER}`)]);

/** Splits a line into its envelope and, for a wrapped line, its recipient. */
export function readLine(line: Uint8Array): { envelope: Uint8Array; recipient?: string } {
  const bytes = Buffer.from(line.buffer, line.byteOffset, line.length);
  const end = bytes.length - TAIL_BYTES;
  if (end <= BEFORE.length || !bytes.subarray(0, BEFORE.length).equals(Buffer.from(BEFORE)))
    return { envelope: line };
  const [, recipient] = TAIL.exec(bytes.toString('latin1', end)) ?? [];
  if (recipient === undefined) return { envelope: line };
  return { envelope: bytes.subarray(BEFORE.length, end), recipient };
}

/** Splits a body into its non-empty lines, without copying. */
export function linesOf(body: Buffer): Buffer[] {
  const lines: Buffer[] = [];
  for (let from = 0; from < body.length;) {
    const found = body.indexOf(0x0a, from);
    const to = found === -1 ? body.length : found;
    if (to > from) lines.push(body.subarray(from, to));
    from = to + 1;
  }
  return lines;
}
