/** Checks a password against a hash in one of the formats of Apache's htpasswd. */
import { hash, timingSafeEqual } from 'node:crypto';
import { hashSync } from 'bcryptjs';

export interface PasswordCheck {
  readonly password: string;
  readonly stored: string;
}

const ALPHABET = './0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz';
const NOTHING = Buffer.alloc(0);

/** The order in which crypt(3) encodes the bytes of a digest, from the lowest bits up. */
const MD5_ORDER = [12, 6, 0, 13, 7, 1, 14, 8, 2, 15, 9, 3, 5, 10, 4, 11];
const rotated = (groups: number, turn: number): number[] =>
  Array.from({ length: groups }, (_, group) =>
    [2, 1, 0].map((place) => group + groups * ((place + turn * group) % 3)),
  ).flat();
const SHA_ORDERS = { sha256: [...rotated(10, 2), 30, 31], sha512: [...rotated(21, 1), 63] };

function encode(digest: Buffer, order: readonly number[]): string {
  const bits = order.reduceRight((all, at) => (all << 8n) | BigInt(digest.readUInt8(at)), 0n);
  const length = Math.ceil((order.length * 8) / 6);
  return Array.from({ length }, (_, at) => ALPHABET[Number((bits >> BigInt(6 * at)) & 63n)]).join(
    '',
  );
}

type Digest = (...parts: Buffer[]) => Buffer;

const digestBy =
  (algorithm: string): Digest =>
  (...parts) =>
    hash(algorithm, Buffer.concat(parts), 'buffer');

/** One part for each bit of `length`, from the lowest bit up. */
const byBits = (length: number, ifSet: Buffer, ifClear: Buffer): Buffer[] =>
  length === 0 ? [] : [length % 2 ? ifSet : ifClear, ...byBits(length >> 1, ifSet, ifClear)];

function stretch(digest: Digest, first: Buffer, [key, salt]: [Buffer, Buffer], rounds: number) {
  let last = first;
  for (let round = 0; round < rounds; round++) {
    const middle = [round % 3 ? salt : NOTHING, round % 7 ? key : NOTHING];
    last = round % 2 ? digest(key, ...middle, last) : digest(last, ...middle, key);
  }
  return last;
}

function md5Crypt(key: Buffer, salt: Buffer, kind: string): string {
  const md5 = digestBy('md5');
  const mixed = Buffer.alloc(key.length, md5(key, salt, key));
  const bits = byBits(key.length, Buffer.alloc(1), key.subarray(0, 1));
  const first = md5(key, Buffer.from(`$${kind}$`), salt, mixed, ...bits);
  return encode(stretch(md5, first, [key, salt], 1_000), MD5_ORDER);
}

function shaCrypt(key: Buffer, salt: Buffer, algorithm: 'sha256' | 'sha512', rounds: number) {
  const sha = digestBy(algorithm);
  const mixed = sha(key, salt, key);
  const first = sha(key, salt, Buffer.alloc(key.length, mixed), ...byBits(key.length, mixed, key));

  const derive = (part: Buffer, times: number): Buffer =>
    Buffer.alloc(part.length, sha(...Array.from({ length: times }, () => part)));
  const derivedKey = derive(key, key.length);
  const derivedSalt = derive(salt, 16 + first.readUInt8(0));
  return encode(stretch(sha, first, [derivedKey, derivedSalt], rounds), SHA_ORDERS[algorithm]);
}

/** Hashes the password with the algorithm, cost and salt of `stored`. */
function rehash({ password, stored }: PasswordCheck): string {
  if (stored.startsWith('{SHA}')) return `{SHA}${hash('sha1', password, 'base64')}`;
  if (stored.startsWith('$2')) return hashSync(password, stored);

  const [prefix = '', kind = '', rounds = 5_000, saltText = ''] =
    /^\$(\w+)\$(?:rounds=(\d+)\$)?([^$]+)\$/.exec(stored) ?? [];
  const key = Buffer.from(password);
  const salt = Buffer.from(saltText);
  if (kind === 'apr1' || kind === '1') return prefix + md5Crypt(key, salt, kind);
  return prefix + shaCrypt(key, salt, kind === '5' ? 'sha256' : 'sha512', Number(rounds));
}

export const run = (check: PasswordCheck): boolean =>
  timingSafeEqual(hash('sha256', rehash(check), 'buffer'), hash('sha256', check.stored, 'buffer'));
