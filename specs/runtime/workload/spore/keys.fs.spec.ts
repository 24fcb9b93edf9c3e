import { execFileSync } from 'node:child_process';
import { createHash, createPrivateKey, sign } from 'node:crypto';
import { chmodSync, readFileSync, readdirSync, statSync, writeFileSync } from 'node:fs';
import nacl from 'tweetnacl';
import { describe, expect, it } from 'vitest';
import { verifyEd25519 } from '../../../../runtime/system/ed25519.ts';
import { generateKey, readKey, readPublicKey } from '../../../../runtime/workload/spore/keys.fs.ts';
import { needs } from '../../../support/needs.ts';
import { TEXT_ENCODINGS } from '../../../support/text-encodings.ts';
import { codeThrownBy, expectRefusal, thrownBy } from '../../../support/thrown-code.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';

const folder = scratchPerSpec();
const MESSAGE = Buffer.from('message');

describe('generateKey', () => {
  it('writes a key pair that can be read back', async () => {
    const made = await generateKey('ci', folder.path);
    expect(made.id).toBe(createHash('sha256').update(made.publicKey).digest('hex'));
    const key = readKey(made.keyPath);
    expect(key).toMatchObject({ name: 'ci', id: made.id, publicKey: made.publicKey });
    expect(readPublicKey(made.publicKeyPath)).toEqual({
      name: 'ci',
      id: made.id,
      publicKey: made.publicKey,
    });
    const signature = nacl.sign.detached(MESSAGE, key.secretKey);
    expect(verifyEd25519(made.publicKey, MESSAGE, signature)).toBe(true);
  });

  it.each([
    ['on one line', (pem) => pem.replaceAll('\n', ' ')],
    ['wrapped at every space', (pem) => pem.replaceAll(' ', '\n')],
    [
      'with stray spaces',
      (pem) => pem.replaceAll(' ', '\u00A0 ').replaceAll(/\w{9}/g, '$& \u200B'),
    ],
  ])('reads a public key that was pasted %s', async (_, pasted) => {
    const { id, publicKeyPath } = await generateKey('ci', folder.path);
    writeFileSync(publicKeyPath, pasted(readFileSync(publicKeyPath, 'utf8')));
    expect(readPublicKey(publicKeyPath).id).toBe(id);
  });

  it('creates the private key with mode 0600', async () => {
    const { keyPath } = await generateKey('ci', folder.path);
    expect(statSync(keyPath).mode & 0o7777).toBe(0o600);
  });

  it('generates a different key each time', async () => {
    const a = await generateKey('a', folder.path);
    const b = await generateKey('b', folder.path);
    expect(a.id).not.toBe(b.id);
  });

  it.each(['ci.key', 'ci.pub'])('never overwrites %s', async (existing) => {
    writeFileSync(folder.file(existing), 'mine');
    await expectRefusal(generateKey('ci', folder.path), 'MESH_ERR_KEY_EXISTS');
    expect(readFileSync(folder.file(existing), 'utf8')).toBe('mine');
    expect(readdirSync(folder.path)).toEqual([existing]);
  });

  it.each(['', 'CI', '../ci', 'a/b', 'a'.repeat(64)])('refuses the name "%s"', async (name) => {
    await expectRefusal(generateKey(name, folder.path), 'MESH_ERR_KEY_NAME');
  });

  it('fails with a coded error if it cannot write to the directory', async () => {
    await expectRefusal(generateKey('ci', folder.file('none')), 'MESH_ERR_KEY_UNREADABLE');
  });

  it(
    'writes keys that OpenSSL can read, and reads keys from OpenSSL',
    needs('openssl'),
    async () => {
      const run = (...args: string[]): string => execFileSync('openssl', args).toString();
      const { keyPath, publicKeyPath } = await generateKey('ci', folder.path);
      expect(run('pkey', '-in', keyPath, '-pubout')).toBe(readFileSync(publicKeyPath, 'utf8'));

      const theirs = folder.file('theirs.key');
      run('genpkey', '-algorithm', 'ed25519', '-out', theirs);
      chmodSync(theirs, 0o600);
      const signature = sign(null, MESSAGE, createPrivateKey(readFileSync(theirs)));
      expect(verifyEd25519(readKey(theirs).publicKey, MESSAGE, signature)).toBe(true);
    },
  );
});

describe('readKey', () => {
  it.each([0o640, 0o604, 0o666])('refuses a private key of mode %o', async (mode) => {
    const { keyPath } = await generateKey('ci', folder.path);
    chmodSync(keyPath, mode);
    expect(codeThrownBy(() => readKey(keyPath))).toBe('MESH_ERR_KEY_EXPOSED');
  });

  it.each<[string, (pem: string) => string]>([
    ['an empty file', () => ''],
    ['a truncated key', (pem) => pem.slice(0, 90)],
    ['two keys', (pem) => pem + pem],
    ['another algorithm', (pem) => pem.replace('DK2Vw', 'DK2Vu')],
    ['base64 that is not canonical', (pem) => pem.replace(/.\n-----END/, '=\n-----END')],
    ['a public key', (pem) => pem.replaceAll('PRIVATE', 'PUBLIC')],
  ])('refuses %s', async (_, spoil) => {
    const { keyPath } = await generateKey('ci', folder.path);
    const before = readFileSync(keyPath, 'utf8');
    writeFileSync(keyPath, spoil(before));
    expect(codeThrownBy(() => readKey(keyPath))).toBe('MESH_ERR_KEY_MALFORMED');
  });

  it.each(Object.entries(TEXT_ENCODINGS))(
    'reads a key that was pasted from an email and saved as %s',
    async (_, save) => {
      const { keyPath, id } = await generateKey('ci', folder.path);
      const pem = readFileSync(keyPath, 'utf8').replaceAll('\n', ' \n\n').replace('DK2', '\n  DK2');
      writeFileSync(keyPath, save(`The key of Zoë:\n${pem}Bye\n`));
      expect(readKey(keyPath).id).toBe(id);
    },
  );

  it(
    'reads an OpenSSH Ed25519 key, but refuses a key with a passphrase',
    needs('ssh-keygen'),
    () => {
      const make = (name: string, type: string, passphrase: string): string => {
        const path = folder.file(name);
        execFileSync('ssh-keygen', ['-q', '-t', type, '-N', passphrase, '-f', path]);
        return path;
      };
      const path = make('id_ed25519', 'ed25519', '');
      const [, base64 = ''] = readFileSync(`${path}.pub`, 'utf8').split(' ');
      const { publicKey, secretKey } = readKey(path);
      expect(Buffer.from(publicKey)).toEqual(Buffer.from(base64, 'base64').subarray(-32));
      expect(verifyEd25519(publicKey, MESSAGE, nacl.sign.detached(MESSAGE, secretKey))).toBe(true);
      for (const other of [make('locked', 'ed25519', 'swordfish'), make('id_ecdsa', 'ecdsa', '')])
        expect(codeThrownBy(() => readKey(other))).toBe('MESH_ERR_KEY_MALFORMED');
    },
  );

  it('refuses a private key if a public key is expected', async () => {
    const { keyPath } = await generateKey('ci', folder.path);
    expect(codeThrownBy(() => readPublicKey(keyPath))).toBe('MESH_ERR_KEY_MALFORMED');
  });

  it('never puts key material into an error', async () => {
    const { keyPath } = await generateKey('ci', folder.path);
    const pem = readFileSync(keyPath, 'utf8');
    writeFileSync(keyPath, pem + pem);
    const seed = pem.split('\n')[1] ?? '';
    const error = thrownBy(() => readKey(keyPath));
    expect(error).toMatchObject({ code: 'MESH_ERR_KEY_MALFORMED' });
    expect(JSON.stringify(error)).not.toContain(seed.slice(-20));
  });

  it.each(['none', '.'])('refuses the path %s', (name) => {
    expect(codeThrownBy(() => readKey(folder.file(name)))).toBe('MESH_ERR_KEY_UNREADABLE');
  });
});
