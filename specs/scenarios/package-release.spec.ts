/** A release on a machine that has nothing of it: unpacked, run, and made again from itself. */
import { symlinkSync } from 'node:fs';
import { execa } from 'execa';
import { describe, expect, it } from 'vitest';
import { writeRelease } from '../../runtime/cli/release/archive.ts';
import { scratch } from '../support/scratch.ts';

const platform = process.arch === 'arm64' ? 'linux-arm64' : 'linux-x64';

const AGAIN = `
const { writeRelease } = await import(process.argv[1]);
console.log((await writeRelease({ platform: process.argv[2], to: process.argv[3] })).digest);
`;

describe('a release', () => {
  it('runs through a symlink without an installed Node, and rebuilds the same release', async () => {
    using folder = scratch();
    const made = await writeRelease({ platform, to: folder.file('release.tar.gz') });
    await execa('tar', ['-xzf', folder.file('release.tar.gz'), '-C', folder.path]);
    const top = folder.file(made.name);
    symlinkSync(`${top}/bin/mesh`, folder.file('mesh'));
    const options = { env: { PATH: '/usr/bin:/bin' }, extendEnv: false };
    const { stdout } = await execa(folder.file('mesh'), ['--version'], options);
    expect(stdout).toContain(made.version);
    const code = [
      '--input-type=module',
      '--eval',
      AGAIN,
      `${top}/lib/runtime/cli/release/archive.ts`,
    ];
    const again = await execa(`${top}/bin/node`, [...code, platform, folder.file('again.tar.gz')]);
    expect(again.stdout).toBe(made.digest);
  });
});
