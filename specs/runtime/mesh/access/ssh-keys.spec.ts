import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { fingerprintOf, sshKeysIn } from '../../../../runtime/mesh/access/ssh-keys.ts';
import { needs } from '../../../support/needs.ts';
import { scratch } from '../../../support/scratch.ts';
import { errorWith } from '../../../support/thrown-code.ts';

const KINDS = [
  ['ed25519', '256'],
  ['ecdsa', '256'],
  ['ecdsa', '521'],
  ['rsa', '2048'],
];

describe('sshKeysIn', () => {
  it.each(KINDS)('parses a key from ssh-keygen: %s, %s bits', needs('ssh-keygen'), (type, bits) => {
    using folder = scratch();
    const file = folder.file('key');
    const args = ['-q', '-t', type, '-b', bits, '-N', '', '-C', 'alice smith@laptop', '-f', file];
    execFileSync('ssh-keygen', args);
    const text = readFileSync(`${file}.pub`, 'utf8');
    const [type64, base64] = text.split(' ');
    const found = sshKeysIn(`\uFEFF# mine\r\n\r\n${text}${text}`, 'it');
    expect(found).toEqual([{ key: `${type64} ${base64}`, comment: 'alice smith@laptop' }]);
    const listed = execFileSync('ssh-keygen', ['-lf', `${file}.pub`], { encoding: 'utf8' });
    expect(listed.split(' ')[1]).toBe(fingerprintOf(found[0].key));
    const private_ = readFileSync(file, 'utf8');
    expect(() => sshKeysIn(private_, 'id_rsa')).toThrow(
      errorWith('MESH_ERR_ACCESS_KEY', /id_rsa.*private/),
    );
  });

  /** As `ssh-keygen` writes them; `part` is a string of RFC 4251 §5. */
  const part = (bytes) => {
    const length = Buffer.alloc(4);
    length.writeUInt32BE(bytes.length);
    return Buffer.concat([length, Buffer.from(bytes)]);
  };
  const keyOf = (type, ...parts) =>
    `${type} ${Buffer.concat([type, ...parts].map(part)).toString('base64')}`;
  const GOOD = keyOf('ssh-ed25519', Buffer.alloc(32, 7));

  it('parses the public key of a hardware security key', () => {
    const key = keyOf('sk-ssh-ed25519@openssh.com', Buffer.alloc(32, 7), 'ssh:');
    expect(sshKeysIn(`${key} alice`, 'it')).toEqual([{ key, comment: 'alice' }]);
  });

  it.each([
    ['wrapped at 30 columns', (key) => `${key.replaceAll(/.{30}/g, '$&\r\n')} me@home`],
    ['wrapped at its spaces', (key) => `${key} me@home`.replaceAll(' ', '\n')],
    ['with stray spaces', (key) => `  ${key.replaceAll(/(?<=.{20})\S{9}/g, '$& ')}\u00A0me@home `],
    ['with zero-width spaces', (key) => `${key.replaceAll(/.{25}/g, '$&\u200B')} me@home`],
  ])('reads keys that were pasted %s', (_, pasted) => {
    const keys = [GOOD, keyOf('ssh-rsa', [1, 0, 1], Buffer.alloc(385, 0x7f))];
    expect(sshKeysIn(keys.map(pasted).join('\n'), 'it')).toEqual(
      keys.map((key) => ({ key, comment: 'me@home' })),
    );
  });

  it.each([
    ['', 'empty'],
    [`${GOOD.slice(0, -8)}\n${GOOD}`, /Line 1 .*damaged/],
    [`${GOOD.slice(0, -8)} me@home1`, 'damaged'],
    ['hello', 'public SSH key'],
    ['constructor AAAA', 'public SSH key'],
    [`command="id" ${GOOD}`, 'public SSH key'],
    [`${GOOD}\nhello`, /Line 2 .*public SSH key/],
    [GOOD.slice(0, -8), 'damaged'],
    [`${GOOD}AAAA`, 'damaged'],
    [GOOD.replace('ed25519', 'rsa'), 'damaged'],
    [keyOf('ssh-ed25519', Buffer.alloc(31)), '32 bytes'],
    [keyOf('ssh-rsa', [1, 0, 1], Buffer.alloc(128, 0xff)), /1024.*2048/],
    [keyOf('ssh-dss', [1]), 'DSA'],
    [keyOf('ssh-ed25519-cert-v01@openssh.com', [1]), 'certificate'],
  ])('refuses %j', (text, message) => {
    expect(() => sshKeysIn(text, 'it')).toThrow(errorWith('MESH_ERR_ACCESS_KEY', message));
  });
});
