/**
 * Ed25519 key files in the standard formats (RFC 8410, RFC 7468), as written by `openssl genpkey
 * -algorithm ed25519`. NAME.key is PKCS #8 PEM, and NAME.pub is SubjectPublicKeyInfo PEM. OpenSSH
 * private keys can also be read.
 */
import {
  constants,
  closeSync,
  existsSync,
  fstatSync,
  mkdirSync,
  openSync,
  readFileSync,
} from 'node:fs';
import { readFile, rm } from 'node:fs/promises';
import { basename, join } from 'node:path';
import nacl from 'tweetnacl';
import { codeOf, type CodedError } from '../../../machines/kernel/coded-error.ts';
import { isName } from '../../../machines/kernel/ids.ts';
import { sporeError, type SporeErrorCode } from '../../../machines/workload/spore-errors.ts';
import { createFileAtomic } from '../../system/durable.ts';
import { savedText, trimmedLines } from '../../system/saved-text.ts';
import { describeFile } from './file-kind.ts';
import { keyId, type KeyFile } from './signing.ts';

/** A public key from a file. */
export interface PublicKeyFile {
  readonly name: string;
  /** SHA-256 of the raw key, lower-case hex. */
  readonly id: string;
  /** 32 bytes. */
  readonly publicKey: Uint8Array;
}

/** A new key pair and the paths of its files. */
export interface GeneratedKey extends PublicKeyFile {
  readonly keyPath: string;
  readonly publicKeyPath: string;
}

/** DER before the 32 bytes of the seed: version 0, OID 1.3.101.112, OCTET STRING in OCTET STRING. */
const PKCS8_PREFIX = Buffer.from('302e020100300506032b657004220420', 'hex');
/** DER before the 32 bytes of the key: OID 1.3.101.112, BIT STRING without unused bits. */
const SPKI_PREFIX = Buffer.from('302a300506032b6570032100', 'hex');
const KEY_BYTES = 32;
const OPENSSH_MAGIC = Buffer.from('openssh-key-v1\0');
const NONE = Buffer.from('none');
/** An Ed25519 key in PEM has about 120 bytes, so larger files are rejected. */
const FILE_BYTES_MAX = 4096;
/** Follows each private key, so that packing recognizes it under any name. Parsers ignore it (RFC 7468, section 2). */
export const PRIVATE_KEY_MARK = '\nThis is a private key of Mycelium Mesh.';

/**
 * Creates `NAME.key` (mode 0600) and `NAME.pub` in `dir`. Rejects with MESH_ERR_KEY_EXISTS instead
 * of overwriting, MESH_ERR_KEY_NAME if the name is not a DNS label, and MESH_ERR_KEY_UNREADABLE if
 * a write fails.
 */
export async function generateKey(name: string, dir = '.'): Promise<GeneratedKey> {
  if (!isName(name))
    throw sporeError(
      'MESH_ERR_KEY_NAME',
      `Creating a key: "${name}" is not a lower-case DNS label.`,
    );
  const { publicKey, secretKey } = nacl.sign.keyPair();
  const keyPath = join(dir, `${name}.key`);
  const publicKeyPath = join(dir, `${name}.pub`);
  const seed = secretKey.subarray(0, KEY_BYTES);
  await writeKeyText(keyPath, pem('PRIVATE KEY', PKCS8_PREFIX, seed), 0o600);
  try {
    await writePublicKey(publicKeyPath, publicKey);
  } catch (error) {
    // A concurrent caller that reuses the private key may have written the same public key.
    const isSame = await readFile(publicKeyPath, 'utf8').then(
      (text) => text === pem('PUBLIC KEY', SPKI_PREFIX, publicKey),
      () => false,
    );
    if (!isSame) {
      await rm(keyPath, { force: true });
      throw error;
    }
  }
  return { name, id: keyId(publicKey), publicKey, keyPath, publicKeyPath };
}

export const writePublicKey = (path: string, publicKey: Uint8Array): Promise<void> =>
  writeKeyText(path, pem('PUBLIC KEY', SPKI_PREFIX, publicKey), 0o644);

/**
 * Calls `generate` if there is no key at `path`. A concurrent caller may create the key first, which is not an error.
 */
export async function generateIfMissing(
  path: string,
  generate: () => Promise<unknown>,
): Promise<void> {
  if (existsSync(path)) return;
  await generate().catch((error: unknown) => {
    if (codeOf(error) !== 'MESH_ERR_KEY_EXISTS' || !existsSync(path)) throw error;
  });
}

/** Reads `NAME.key` in `dir`, and creates both if they are missing. Rejects like `generateKey` and `readKey`. */
export async function ensureKey(name: string, dir: string): Promise<KeyFile> {
  mkdirSync(dir, { recursive: true, mode: 0o700 });
  const path = join(dir, `${name}.key`);
  await generateIfMissing(path, () => generateKey(name, dir));
  return readKey(path);
}

/**
 * Reads a private key. Throws MESH_ERR_KEY_UNREADABLE, MESH_ERR_KEY_EXPOSED when group or others may
 * read or write it, and MESH_ERR_KEY_MALFORMED.
 */
export const readKey = (path: string): KeyFile =>
  privateKey(path, readKeyText(path, true), nameOf(path, '.key'));

/**
 * Parses a private key from an environment variable, in which newlines may be written as `\n`.
 * Throws MESH_ERR_KEY_MALFORMED.
 */
export const keyInText = (text: string, name: string): KeyFile =>
  privateKey('The key', text.replaceAll(/\r\n?|\\n/g, '\n'), name);

function privateKey(source: string, text: string, name: string): KeyFile {
  const seed = opensshSeed(text) ?? decode(source, 'PRIVATE KEY', PKCS8_PREFIX, text);
  const { publicKey, secretKey } = nacl.sign.keyPair.fromSeed(seed);
  return { name, id: keyId(publicKey), publicKey, secretKey };
}

/** Reads a public key. Throws MESH_ERR_KEY_UNREADABLE and MESH_ERR_KEY_MALFORMED. */
export function readPublicKey(path: string): PublicKeyFile {
  const publicKey = decode(path, 'PUBLIC KEY', SPKI_PREFIX, readKeyText(path, false));
  return { name: nameOf(path, '.pub'), id: keyId(publicKey), publicKey };
}

/**
 * Extracts the seed from an unencrypted `ssh-keygen -t ed25519` key, so that one key can both log
 * in and sign. Returns undefined for anything else. Reusing the key is safe: data signed by SSH
 * starts with a length, and data signed here starts with text. Source: OpenSSH's PROTOCOL.key.
 */
function opensshSeed(text: string): Uint8Array | undefined {
  const base64 = onlyBlock(text, 'OPENSSH PRIVATE KEY');
  if (base64 === undefined) return undefined;
  let rest: Buffer = Buffer.from(base64, 'base64');
  const take = (length: number): Buffer => {
    const taken = rest.subarray(0, length);
    rest = rest.subarray(length);
    return taken;
  };
  const string = (): Buffer => take(rest.length < 4 ? 0 : take(4).readUInt32BE());
  const isPlain = take(OPENSSH_MAGIC.length).equals(OPENSSH_MAGIC) && string().equals(NONE);
  // Skip the key derivation name and options, the key count and the public key.
  for (const skip of [string, string, () => take(4), string]) skip();
  rest = string();
  // Skip the two check integers that verify a passphrase.
  take(8);
  const isEd25519 = string().toString() === 'ssh-ed25519';
  string();
  const pair = string();
  return isPlain && isEd25519 && pair.length === 2 * KEY_BYTES
    ? Uint8Array.from(pair.subarray(0, KEY_BYTES))
    : undefined;
}

const nameOf = (path: string, extension: string): string => basename(path, extension);

function pem(label: string, prefix: Uint8Array, key: Uint8Array): string {
  const base64 = Buffer.concat([prefix, key]).toString('base64');
  return `-----BEGIN ${label}-----\n${base64}\n-----END ${label}-----\n`;
}

/**
 * Returns the base64 of the text's only PEM block. Surrounding text and whitespace are ignored (RFC
 * 7468, sections 2 and 3).
 */
function onlyBlock(text: string, label: string): string | undefined {
  if (text.split(/-----BEGIN\s/).length !== 2) return undefined;
  const name = label.replaceAll(' ', '');
  const block = new RegExp(`-----BEGIN${name}-----([A-Za-z0-9+/=]+)-----END${name}-----`);
  return block.exec(text.replaceAll(/[\s\p{Cf}]/gu, ''))?.[1];
}

function decode(path: string, label: string, prefix: Buffer, text: string): Uint8Array {
  const base64 = onlyBlock(text, label);
  const der = Buffer.from(base64 ?? '', 'base64');
  const isRight =
    der.toString('base64') === base64 &&
    der.length === prefix.length + KEY_BYTES &&
    der.subarray(0, prefix.length).equals(prefix);
  if (isRight) return Uint8Array.from(der.subarray(prefix.length));
  const bytes = Buffer.from(text, text.includes('\0') ? 'latin1' : 'utf8');
  const what = keyProblem(text, label, base64) ?? describeFile(path, bytes);
  throw sporeError(
    'MESH_ERR_KEY_MALFORMED',
    `${path} is ${what}; expected one Ed25519 ${label.toLowerCase()} in PEM.`,
  );
}

/** Describes what is wrong with text that resembles a key. */
function keyProblem(text: string, label: string, base64: string | undefined): string | undefined {
  if (text.split('-----BEGIN ').length > 2) return 'a file with several blocks';
  if (text.includes('BEGIN ENCRYPTED')) return 'a key with a passphrase';
  if (/^ssh-\w+ /m.test(text)) return 'an SSH public key';
  if (/[–—]-*(?:BEGIN|END) /.test(text)) return 'a block whose hyphens have become dashes';
  if (!text.includes(`-----BEGIN ${label}-----`)) return undefined;
  return base64 === undefined || base64.length % 4 !== 0
    ? 'a block that is cut off or damaged'
    : `a ${label.toLowerCase()} of another algorithm, or a damaged one`;
}

/**
 * Reads any kind of key file. Throws MESH_ERR_KEY_UNREADABLE, or MESH_ERR_KEY_EXPOSED for a private
 * key that other users can read or write.
 */
export function readKeyText(path: string, isPrivate: boolean): string {
  let fd: number;
  try {
    fd = openSync(path, constants.O_RDONLY | constants.O_NONBLOCK);
  } catch (cause) {
    throw keyError('MESH_ERR_KEY_UNREADABLE', `Opening ${path} failed.`, cause);
  }
  try {
    const { mode, size } = fstatSync(fd);
    if ((mode & constants.S_IFMT) !== constants.S_IFREG || size > FILE_BYTES_MAX)
      throw keyError('MESH_ERR_KEY_UNREADABLE', `Reading ${path}: it is not a small regular file.`);
    const bytes = readFileSync(fd);
    // A key is ASCII, whatever text surrounds it. Binary files keep their bytes, so that their type
    // can be identified.
    const saved = savedText(bytes, path, { isLenient: true });
    const text = saved.includes('\0') ? bytes.toString('latin1') : trimmedLines(saved).join('\n');
    // A file without a private key exposes nothing, and is rejected later with a more useful error.
    if (isPrivate && (mode & 0o077) !== 0 && text.includes('PRIVATE KEY')) {
      const octal = (mode & 0o777).toString(8).padStart(4, '0');
      throw keyError(
        'MESH_ERR_KEY_EXPOSED',
        `Reading ${path}: its mode is ${octal} and must be 0600.`,
      );
    }
    return text;
  } finally {
    closeSync(fd);
  }
}

/**
 * Creates a key file without overwriting. Rejects with MESH_ERR_KEY_EXISTS or
 * MESH_ERR_KEY_UNREADABLE.
 */
export async function writeKeyText(path: string, text: string, mode: number): Promise<void> {
  const marked = text.includes('PRIVATE KEY') ? `${text.trimEnd()}${PRIVATE_KEY_MARK}\n` : text;
  const isCreated = await createFileAtomic(path, marked, { mode }).catch((error: unknown) => {
    throw keyError('MESH_ERR_KEY_UNREADABLE', `Writing ${path} failed.`, (error as Error).cause);
  });
  if (!isCreated) throw keyError('MESH_ERR_KEY_EXISTS', `Creating a key: ${path} already exists.`);
}

const keyError = (code: SporeErrorCode, message: string, cause?: unknown): CodedError =>
  sporeError(code, message, { cause });
