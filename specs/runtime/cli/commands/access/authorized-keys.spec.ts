import { chmodSync, lstatSync, readFileSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import {
  parseKeyLines,
  formatKeyLine,
  replaceLines,
} from '../../../../../runtime/cli/commands/access/authorized-keys.ts';
import { scratch } from '../../../../support/scratch.ts';

const KEY = 'ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHSpP40OtYPYvy';
const HOME = `/var/lib/it's "ours", für 5 €`;
const alice = { home: HOME, name: 'alice' };
const LINE = formatKeyLine(['/usr/bin/mesh'], { ...alice, key: KEY });

describe('parseKeyLines', () => {
  it('parses the key of each line, and the user of each managed line', () => {
    const text = [
      '# a comment',
      KEY,
      ` from="10.0.0.*",command="echo \\"a b\\"" ${KEY} somebody`,
      LINE,
      'nonsense',
      '',
    ].join('\n');
    expect(parseKeyLines(text)).toEqual([
      { line: 2, text: KEY, key: KEY, managed: null },
      { line: 3, text: expect.any(String), key: KEY, managed: null },
      { line: 4, text: LINE, key: KEY, managed: alice },
    ]);
  });
});

describe('replaceLines', () => {
  const OTHERS = Buffer.from(`# Jos\xE9\r\n\r\n${KEY}  r\xFCdiger\r\ncommand="x" ${KEY}`, 'latin1');

  it('leaves all other lines unchanged, byte for byte', async () => {
    using folder = scratch();
    const file = folder.file('authorized_keys');
    writeFileSync(file, OTHERS);
    chmodSync(file, 0o640);
    await replaceLines(file, alice, [LINE]);
    await replaceLines(file, { ...alice, name: 'bob' }, [LINE.replace(/alice/g, 'bob')]);
    await replaceLines(file, alice, [LINE]);
    expect(parseKeyLines(readFileSync(file, 'latin1')).map(({ managed }) => managed?.name)).toEqual(
      [undefined, undefined, 'bob', 'alice'],
    );
    await replaceLines(file, alice, []);
    await replaceLines(file, { ...alice, name: 'bob' }, []);
    // Only the newline that the last line lacked.
    expect(readFileSync(file)).toEqual(Buffer.concat([OTHERS, Buffer.from('\n')]));
    expect(statSync(file).mode & 0o777).toBe(0o640);
  });

  it('creates the file with mode 0600 and its directory with mode 0700', async () => {
    using folder = scratch();
    await replaceLines(folder.file('.ssh/authorized_keys'), alice, [LINE]);
    expect(statSync(folder.file('.ssh')).mode & 0o777).toBe(0o700);
    expect(statSync(folder.file('.ssh/authorized_keys')).mode & 0o777).toBe(0o600);
  });

  it('writes through a symlink without replacing it', async () => {
    using folder = scratch();
    writeFileSync(folder.file('keys'), '');
    symlinkSync('keys', folder.file('authorized_keys'));
    await replaceLines(folder.file('authorized_keys'), alice, [LINE]);
    expect(lstatSync(folder.file('authorized_keys')).isSymbolicLink()).toBe(true);
    expect(readFileSync(folder.file('keys'), 'latin1')).toBe(`${LINE}\n`);
  });

  it('refuses a file that others can write, which sshd ignores', async () => {
    using folder = scratch();
    const file = folder.file('authorized_keys');
    writeFileSync(file, KEY);
    chmodSync(file, 0o666);
    const change = replaceLines(file, alice, [LINE]);
    await expect(change).rejects.toMatchObject({
      code: 'MESH_ERR_ACCESS_FILE',
      message: expect.stringContaining('mode 666'),
    });
    expect(readFileSync(file, 'utf8')).toBe(KEY);
  });
});
