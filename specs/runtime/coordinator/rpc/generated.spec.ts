import { execFileSync } from 'node:child_process';
import { readFileSync, readdirSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { describe, expect, it } from 'vitest';
import { scratch } from '../../../support/scratch.ts';
import { needs } from '../../../support/needs.ts';

const path = (name: string): string =>
  fileURLToPath(new URL(`../../../../${name}`, import.meta.url));
const generated = path('runtime/coordinator/rpc/generated');
const textsOf = (folder: string): Record<string, string> =>
  Object.fromEntries(
    readdirSync(folder).map((name) => [name, readFileSync(`${folder}/${name}`, 'utf8')]),
  );

describe('runtime/coordinator/rpc/generated', () => {
  it('has exactly one file for each .proto file', () => {
    const stems = (names: string[]): string[] => names.map((name) => name.replace(/\.\w+$/, ''));
    expect(stems(readdirSync(generated))).toEqual(
      stems(readdirSync(path('runtime/coordinator/rpc/proto'))),
    );
  });

  it(
    'matches the code generated from the .proto files',
    { ...needs('protoc'), tags: ['slow'] },
    () => {
      using folder = scratch();
      execFileSync(process.execPath, [path('.ci/protos.ts'), folder.path], { stdio: 'ignore' });
      expect(textsOf(folder.path)).toEqual(textsOf(generated));
    },
  );
});
