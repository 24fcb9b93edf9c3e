/** @module-tag slow */
import { readFileSync } from 'node:fs';
import { expect, it } from 'vitest';
import { ADVICE, unannounced } from './changes.ts';
import { currentNames } from './names.ts';
import { documented } from './releases.ts';

it("has every name and default that the previous release's manual shows", () => {
  const today = currentNames({ repeatsMembers: true });
  const lines = readFileSync(documented('names.txt'), 'utf8').trim().split('\n');
  const gone = lines
    .map((line) => line.split(': '))
    // A type that is not exported may be renamed. If an exported type is gone, the line of its entry point reports that.
    .filter(([owner]) => today.has(owner) || !owner.startsWith('type '))
    .flatMap(([owner, names]) =>
      names
        .split(' ')
        .filter((name) => !today.get(owner)?.has(name))
        .map((name) => `${owner} ${name}: is gone`),
    );
  expect(unannounced('names.txt', gone), ADVICE).toEqual([]);
});
