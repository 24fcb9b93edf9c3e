/**
 * Parses OpenSSH public keys: RFC 4253 §6.6, RFC 5656 §3.1, RFC 8709 §4, and OpenSSH's
 * PROTOCOL.u2f.
 */
import { hash } from 'node:crypto';
import { trimmedLines } from '../../system/saved-text.ts';
import { accessError } from './errors.ts';

export interface SshKey {
  /** `ssh-ed25519 AAAA…` */
  readonly key: string;
  /** The key's comment, often USER@HOST. May be empty. */
  readonly comment: string;
}

/** The number of fields that follow the type name in each kind of key. */
const FIELDS: Readonly<Record<string, number>> = {
  'ssh-ed25519': 1,
  'ecdsa-sha2-nistp256': 2,
  'ecdsa-sha2-nistp384': 2,
  'ecdsa-sha2-nistp521': 2,
  'ssh-rsa': 2,
  'sk-ssh-ed25519@openssh.com': 2,
  'sk-ecdsa-sha2-nistp256@openssh.com': 3,
};
const ED25519_BYTES = 32;
/** The minimum required by NIST SP 800-131A. */
const RSA_BITS_MIN = 2_048;
/** Enough for one key on each of a user's computers. */
const KEYS_MAX = 50;
/** The most pieces that a key may be broken into. An RSA key of 16,384 bits fills 44 lines. */
const WORDS_MAX = 100;

/**
 * Parses keys that each start on a new line. A key may contain the spaces and line breaks that mail
 * and chat programs insert. `source` names the input in error messages. Throws MESH_ERR_ACCESS_KEY.
 */
export function sshKeysIn(text: string, source: string): readonly SshKey[] {
  const lines = trimmedLines(text).filter((line) => line !== '' && !line.startsWith('#'));
  if (text.includes('PRIVATE KEY-----'))
    throw refusal(`${source} is a private key, which must never be shared.`);
  if (lines.length === 0) throw refusal(`${source} is empty.`);
  const keys: SshKey[] = [];
  for (let at = 0; at < lines.length;) {
    if (keys.length === KEYS_MAX) throw refusal(`${source} has more than ${KEYS_MAX} keys.`);
    const where = lines.length === 1 ? source : `Line ${at + 1} of ${source}`;
    const { lineCount, ...key } = firstKeyIn(lines.slice(at, at + WORDS_MAX), where);
    keys.push(key);
    at += lineCount;
  }
  return [...new Map(keys.map((one) => [one.key, one])).values()];
}

const refusal = (message: string): Error => accessError('MESH_ERR_ACCESS_KEY', message);

function firstKeyIn(lines: readonly string[], where: string): SshKey & { lineCount: number } {
  const words = lines.flatMap((line, row) =>
    (line.replaceAll(/\p{Cf}/gu, '').match(/\S+/g) ?? []).map((word) => ({ word, row })),
  );
  const type = words.shift()?.word ?? '';
  const fields = Object.hasOwn(FIELDS, type) ? FIELDS[type] : undefined;
  if (type.includes('-cert-')) throw refusal(`${where} is a certificate, not a key.`);
  if (type === 'ssh-dss') throw refusal(`${where} is a DSA key, which OpenSSH no longer accepts.`);
  if (fields === undefined) throw refusal(`${where} is not a public SSH key.`);
  // A key encodes its own length, which tells its last piece from the comment.
  let [base64, row] = ['', 0];
  let parts: readonly Buffer[] | undefined;
  for (
    let count = 0;
    parts?.length !== fields + 1 || parts[0]?.toString('latin1') !== type;
    count++
  ) {
    const next = words.shift();
    if (next === undefined || count === WORDS_MAX)
      throw refusal(`${where} is damaged: part of the key is missing or was changed.`);
    base64 += next.word;
    row = next.row;
    const blob = Buffer.from(base64, 'base64');
    parts = blob.toString('base64') === base64 ? partsOf(blob) : undefined;
  }
  const last = parts.at(type.startsWith('sk-') ? -2 : -1) ?? Buffer.alloc(0);
  if (type.includes('ed25519') && last.length !== ED25519_BYTES)
    throw refusal(`${where} is damaged: an Ed25519 key must be ${ED25519_BYTES} bytes long.`);
  if (type === 'ssh-rsa' && bitsOf(last) < RSA_BITS_MIN)
    throw refusal(
      `${where} is an RSA key of ${bitsOf(last)} bits; at least ${RSA_BITS_MIN} are required.`,
    );
  // A wrapped line often leaves USER@HOST on a line of its own.
  const isWrapped = words[0]?.row === row + 1 && /^[^\s@]+@[^\s@]+$/.test(lines[row + 1] ?? '');
  if (isWrapped && !Object.hasOwn(FIELDS, lines[row + 1] ?? '')) row++;
  const comment = words.filter((one) => one.row === row).map(({ word }) => word);
  return { key: `${type} ${base64}`, comment: comment.join(' '), lineCount: row + 1 };
}

/**
 * Splits a blob into RFC 4251 §5 strings (a four-byte length, then the bytes). Returns undefined if
 * they do not fill it exactly.
 */
function partsOf(blob: Buffer): readonly Buffer[] | undefined {
  const parts: Buffer[] = [];
  let at = 0;
  while (at + 4 <= blob.length) {
    const end = at + 4 + blob.readUInt32BE(at);
    if (end > blob.length) return undefined;
    parts.push(blob.subarray(at + 4, end));
    at = end;
  }
  return at === blob.length ? parts : undefined;
}

/** The bit length of a positive mpint, which may begin with a zero byte. */
const bitsOf = (number: Buffer): number =>
  number.length === 0 ? 0 : BigInt(`0x${number.toString('hex')}`).toString(2).length;

/** The key's fingerprint in the format of `ssh-keygen -l`. */
export const fingerprintOf = (key: string): string => {
  const blob = Buffer.from(key.split(' ')[1] ?? '', 'base64');
  return `SHA256:${hash('sha256', blob, 'base64').replaceAll('=', '')}`;
};
