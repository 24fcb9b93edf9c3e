/**
 * Parses OpenSSH public keys: RFC 4253 §6.6, RFC 5656 §3.1, RFC 8709 §4, and OpenSSH's
 * PROTOCOL.u2f.
 */
import { createHash } from 'node:crypto';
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

/**
 * Parses one key per line. `source` names the input in error messages. Throws MESH_ERR_ACCESS_KEY.
 */
export function sshKeysIn(text: string, source: string): readonly SshKey[] {
  const lines = trimmedLines(text).filter((line) => line !== '' && !line.startsWith('#'));
  if (text.includes('PRIVATE KEY-----'))
    throw refusal(`${source} is a private key, which must never be shared.`);
  if (lines.length === 0) throw refusal(`${source} is empty.`);
  if (lines.length > KEYS_MAX) throw refusal(`${source} has more than ${KEYS_MAX} lines.`);
  const keys = lines.map((line, index) =>
    keyIn(line, lines.length === 1 ? source : `Line ${index + 1} of ${source}`),
  );
  return [...new Map(keys.map((one) => [one.key, one])).values()];
}

const refusal = (message: string): Error => accessError('MESH_ERR_ACCESS_KEY', message);

function keyIn(line: string, where: string): SshKey {
  const [type = '', base64 = '', ...comment] = line.split(/\s+/);
  const fields = Object.hasOwn(FIELDS, type) ? FIELDS[type] : undefined;
  if (type.includes('-cert-')) throw refusal(`${where} is a certificate, not a key.`);
  if (type === 'ssh-dss') throw refusal(`${where} is a DSA key, which OpenSSH no longer accepts.`);
  if (fields === undefined) throw refusal(`${where} is not a public SSH key.`);
  const blob = Buffer.from(base64, 'base64');
  const parts = partsOf(blob);
  const isWhole =
    blob.toString('base64') === base64 &&
    parts?.length === fields + 1 &&
    parts[0]?.toString('latin1') === type;
  if (!isWhole) throw refusal(`${where} is damaged: part of the key is missing or was changed.`);
  const last = parts.at(type.startsWith('sk-') ? -2 : -1) ?? Buffer.alloc(0);
  if (type.includes('ed25519') && last.length !== ED25519_BYTES)
    throw refusal(`${where} is damaged: an Ed25519 key must be ${ED25519_BYTES} bytes long.`);
  if (type === 'ssh-rsa' && bitsOf(last) < RSA_BITS_MIN)
    throw refusal(
      `${where} is an RSA key of ${bitsOf(last)} bits; at least ${RSA_BITS_MIN} are required.`,
    );
  return { key: `${type} ${base64}`, comment: comment.join(' ') };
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
  return `SHA256:${createHash('sha256').update(blob).digest('base64').replaceAll('=', '')}`;
};
