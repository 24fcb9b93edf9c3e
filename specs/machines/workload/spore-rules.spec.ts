import { describe, expect, it } from 'vitest';
import {
  isTrustedBy,
  policyViolations,
  type SporePolicy,
} from '../../../machines/workload/spore-rules.ts';
import { BINARY, SOURCE, keyOf, manifestFor, trusting } from '../../support/spore-kit.ts';

const key = keyOf(1);
const hex = Buffer.from(key.publicKey).toString('hex');

describe('isTrustedBy', () => {
  it('trusts no key that has no entry', () => {
    expect(isTrustedBy([], hex, 'hello')).toBe(false);
    expect(isTrustedBy([trusting(keyOf(2))], hex, 'hello')).toBe(false);
  });

  it('trusts a key for all apps, or only for the specified app', () => {
    expect(isTrustedBy([trusting(key)], hex, 'hello')).toBe(true);
    expect(isTrustedBy([trusting(key, 'hello')], hex, 'hello')).toBe(true);
    expect(isTrustedBy([trusting(key, 'other')], hex, 'hello')).toBe(false);
  });
});

describe('policyViolations', () => {
  const asking = (change: object) => manifestFor(BINARY, key, { ...SOURCE, ...change });
  const node = { command: 'node', args: ['{binary}'] };

  it.each<[string, object, SporePolicy, number]>([
    ['nothing unusual', {}, {}, 0],
    ['CPU within the limit', { nutrients: { cpu_milli: 500 } }, { cpuMilliMax: 500 }, 0],
    ['CPU above the limit', { nutrients: { cpu_milli: 501 } }, { cpuMilliMax: 500 }, 1],
    ['memory above the limit', { nutrients: { memory_mb: 65 } }, { memoryMbMax: 64 }, 1],
    ['a binary above the limit', {}, { binaryBytesMax: 10 }, 1],
    ['a program, where any may run', { runtime: node }, {}, 0],
    ['a program that may run', { runtime: node }, { commands: ['node'] }, 0],
    ['a program that may not', { runtime: node }, { commands: ['python3'] }, 1],
    ['the binary itself, where no program may run', {}, { commands: [] }, 0],
    ['a profile that is not enforced', { security: { lsm_profile: 'p' } }, {}, 1],
    ['a profile that is enforced', { security: { lsm_profile: 'p' } }, { lsmProfiles: ['p'] }, 0],
    [
      'a profile, if any is accepted',
      { security: { lsm_profile: 'p' } },
      { lsmProfiles: 'any' },
      0,
    ],
    ['a read-only file system', { security: { read_only_fs: true } }, {}, 1],
    [
      'a read-only file system that is provided',
      { security: { read_only_fs: true } },
      { readOnlyFs: true },
      0,
    ],
    ['two faults', { security: { lsm_profile: 'p', read_only_fs: true } }, {}, 2],
    ['root without permission', { security: { root: true } }, {}, 1],
    ['root with permission', { security: { root: true } }, { root: true }, 0],
  ])('checks %s', (_, change, policy, objections) => {
    expect(policyViolations(asking(change), policy)).toHaveLength(objections);
  });
});
