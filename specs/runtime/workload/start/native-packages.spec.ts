import { describe, expect, it } from 'vitest';
import { checkNativePackages } from '../../../../runtime/workload/start/native-packages.ts';
import { put } from '../../../support/scratch.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';

type Files = Record<string, string | Buffer>;

const folder = scratchPerSpec();
const MACH_O = Buffer.from('cffaedfe'.padEnd(64, '0'), 'hex');
const elf = (machine: string) => Buffer.from(`${'7f454c46'.padEnd(36, '0')}${machine}00`, 'hex');
const uses = (field: string): Files => ({
  'package.json': JSON.stringify({ [field]: { img: '1' } }),
});
const variants = (...names: string[]): Files => ({
  'node_modules/img/package.json': JSON.stringify({
    optionalDependencies: {
      '@img/darwin-arm64': '1',
      '@img/linux-x64': '1',
      '@img/linux-arm64': '1',
      fsevents: '1',
    },
  }),
  ...Object.fromEntries(names.map((name) => [`node_modules/${name}/package.json`, '{}'])),
});
const addon = (bytes: Buffer): Files => ({ 'node_modules/img/build/Release/img.node': bytes });
const wheel = (tag: string): Files => ({
  '.venv/lib/python3.11/site-packages/img-1.0.dist-info/WHEEL': `Wheel-Version: 1.0\nTag: ${tag}\n`,
});
const PRODUCTION = uses('dependencies');

function check(files: Files, arch: string | undefined): void {
  put(folder.path, files);
  const { path } = folder;
  checkNativePackages({ app: 'shop', root: path, own: path, paths: Object.keys(files), arch });
}

describe('checkNativePackages', () => {
  it.each<[string, Files, string]>([
    [
      'a package for macOS',
      { ...PRODUCTION, ...variants('@img/darwin-arm64') },
      'npm install --os=linux --cpu=x64',
    ],
    [
      'a package for another CPU',
      { ...PRODUCTION, ...variants('@img/linux-arm64'), 'pnpm-lock.yaml': '' },
      'pnpm install --os=linux',
    ],
    ['an addon compiled on macOS', { ...PRODUCTION, ...addon(MACH_O) }, 'mesh git create shop'],
    ['an addon for another CPU', { ...PRODUCTION, ...addon(elf('b7')) }, 'mesh git create shop'],
    [
      'a wheel for macOS',
      wheel('cp311-cp311-macosx_11_0_x86_64'),
      '--platform manylinux2014_x86_64',
    ],
    ['a wheel for another CPU', wheel('cp311-cp311-manylinux2014_aarch64'), 'pip install'],
    ['gems for macOS', { 'vendor/bundle/ruby/3.3.0/extensions/arm64-darwin-23/a': '' }, 'git push'],
  ])('refuses %s, and names the fix', (_, files, fix) => {
    expect(() => check(files, 'x64')).toThrow(
      expect.objectContaining({
        code: 'MESH_ERR_SPORE_FOREIGN_PLATFORM',
        hint: expect.stringContaining(fix),
      }),
    );
  });

  it.each<[string, Files]>([
    [
      'packages for both platforms',
      { ...PRODUCTION, ...variants('@img/darwin-arm64', '@img/linux-x64') },
    ],
    [
      'a build tool',
      { ...uses('devDependencies'), ...variants('@img/darwin-arm64'), ...addon(MACH_O) },
    ],
    ['an optional addon', { ...uses('optionalDependencies'), ...addon(MACH_O) }],
    ['a package that only macOS needs', { ...PRODUCTION, ...variants('fsevents') }],
    ['an addon for the server', { ...PRODUCTION, ...addon(elf('3e')) }],
    ['a pure wheel', wheel('py3-none-any')],
    ['a wheel for the server', wheel('cp311-abi3-manylinux_2_28_x86_64')],
  ])('accepts %s', (_, files) => expect(() => check(files, 'x64')).not.toThrow());

  it('accepts any Linux if the CPU of the server is unknown', () => {
    const files = { ...PRODUCTION, ...variants('@img/linux-arm64'), ...addon(elf('b7')) };
    expect(() => check(files, undefined)).not.toThrow();
  });
});
