import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { describe, expect, it } from 'vitest';
import { parseKeys } from '../../../runtime/cli/stdin.ts';
import { MESH_MAIN } from '../../support/mesh/command.ts';
import { needs } from '../../support/needs.ts';
import { scratch } from '../../support/scratch.ts';

const paste = (text) => `\u001B[200~${text}\u001B[201~`;

describe('parseKeys', () => {
  it.each([
    ['ends with Enter', 'secret\r', 'secret', 'entered'],
    ['keeps reading until Enter', 'secr', 'secr', null],
    ['ends with Ctrl-D', 'secret\n\u0004', 'secret\n', 'entered'],
    ['discards the input after Ctrl-C', 'secr\u0003', '', 'cancelled'],
    ['keeps newlines that are pasted', paste('a\r\nb\rc\n'), 'a\nb\nc\n', null],
    ['ends with Enter after a paste', `${paste('a\rb')}\r`, 'a\nb', 'entered'],
    ['waits for the end of a paste', '\u001B[200~a\r', 'a\n', null],
    ['treats lines that arrive together as a paste', 'a\rb', 'a\nb', null],
    [
      'handles Backspace and Ctrl-U',
      'wrong\u0015sü\u007F\u007Fsecret\u001B[D\r',
      'secret',
      'entered',
    ],
  ])('%s', (_, keys, text, end) => {
    expect(parseKeys(keys)).toEqual({ text, end });
  });
});

describe('mesh secret set', () => {
  it('does not echo the value that is typed at a terminal', needs('script'), async () => {
    using folder = scratch();
    const command = `'${process.execPath}' '${MESH_MAIN}' secret set shop KEY`;
    const child = spawn('script', ['-qec', command, '/dev/null'], { cwd: folder.path });
    let screen = '';
    child.stdout.setEncoding('utf8').on('data', (piece) => {
      if (
        !screen.includes('Enter the value of KEY') &&
        (screen + piece).includes('Enter the value of KEY')
      )
        setImmediate(() => child.stdin.write('swordfish\r'));
      screen += piece;
    });
    const [exitCode] = await once(child, 'close');
    expect([exitCode, screen]).toEqual([
      5,
      expect.stringContaining('MESH_ERR_CONTROL_UNREACHABLE'),
    ]);
    expect(screen).not.toContain('swordfish');
  });
});
