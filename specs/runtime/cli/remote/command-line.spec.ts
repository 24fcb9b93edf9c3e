import { describe, expect, it } from 'vitest';
import { CLI } from '../../../../runtime/cli/program.ts';
import { parseCommandLine } from '../../../../runtime/cli/remote/command-line.ts';

describe('parseCommandLine', () => {
  it.each([
    [
      ['--json', 'run', 'shop', './shop', '--host', 'a.example', '--host=b.example', '-d'],
      ['run', '--json', '--host=a.example,b.example', '--detach', '--', 'shop', './shop'],
    ],
    [
      ['run', '-e', 'A=x=y', '--env', "B=it's", 'shop', '3f2a'],
      ['run', '--env=A=x=y', "--env=B=it's", '--', 'shop', '3f2a'],
    ],
    [
      ['secret', 'set', 'shop', '--env-file', '-x.env'],
      ['secret', 'set', '--env-file=-x.env', '--', 'shop'],
    ],
    [
      ['exec', 'shop', '--', 'ls', '--json'],
      ['exec', '--', 'shop', 'ls', '--json'],
    ],
    [['ps'], ['ps']],
    [['dashboard'], ['inspect']],
    [
      ['deploy', 'shop', './shop'],
      ['run', '--', 'shop', './shop'],
    ],
    [
      ['config:set', 'shop', 'A=1'],
      ['env', 'set', '--', 'shop', 'A=1'],
    ],
  ])('rewrites %j without changing its meaning', (args, written) => {
    const line = parseCommandLine(args, CLI);
    expect(line?.with(line.operands, {})).toEqual(written);
    const again = parseCommandLine(written, CLI);
    expect([again?.name, again?.operands, again?.options]).toEqual([
      line?.name,
      line?.operands,
      line?.options,
    ]);
  });

  it('finds file arguments, and substitutes their remote paths', () => {
    const line = parseCommandLine(['trust', 'add', 'alice.pub', '--app', 'shop'], CLI);
    expect(line?.files).toEqual([{ path: 'alice.pub', at: 0 }]);
    expect(line?.with(['/there/alice.pub'], { app: undefined })).toEqual([
      'trust',
      'add',
      '--',
      '/there/alice.pub',
    ]);
    const secret = parseCommandLine(
      ['secret', 'set', 'shop', 'KEY', '--from-file', 'key.pem'],
      CLI,
    );
    expect(secret?.files).toEqual([{ path: 'key.pem', at: 'fromFile' }]);
  });

  it('returns undefined for unknown commands and for help, so that the server handles them', () => {
    for (const args of [['fly'], ['ps', '--unheard-of'], ['run'], ['--version'], ['run', '--help']])
      expect(parseCommandLine(args, CLI)).toBeUndefined();
  });
});
