import { createHash } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import type { Digest } from '../../machines/kernel/ids.ts';
import { scratch } from '../support/scratch.ts';
import {
  BINARY,
  draftOf,
  examine,
  keyOf,
  manifestFor,
  trusting,
  zipOf,
} from '../support/spore-kit.ts';

const key = keyOf(1);
const trusted = [trusting(key)];
const digestOf = (bytes: Buffer): Digest =>
  createHash('sha256').update(bytes).digest('hex') as Digest;

describe('every bit of a spore', () => {
  it('is significant: flipping any one yields a different spore or an invalid one', async () => {
    using folder = scratch();
    const whole = zipOf(draftOf(manifestFor(BINARY, key)));
    const acceptedAsDifferent: number[] = [];
    for (let bit = 0; bit < whole.length * 8; bit++) {
      const bytes = Buffer.from(whole);
      bytes[bit >> 3] = (bytes[bit >> 3] ?? 0) ^ (1 << (bit & 7));
      const strict = { trusted, expectedDigest: digestOf(whole) };
      const report = await examine(folder.file('a'), bytes, strict);
      expect(report.ok, `bit ${bit}`).toBe(false);
      const isOtherSporeOnly = report.checks.every(({ name, ok }) => ok || name === 'digest');
      if (isOtherSporeOnly && (await examine(folder.file('a'), bytes, { trusted })).ok)
        acceptedAsDifferent.push(bit >> 3);
    }
    // The bits that fill up the last byte of a deflate stream say nothing (RFC 1951 §3.2.3): with
    // them changed it is the same signed content under another digest.
    expect(new Set(acceptedAsDifferent).size).toBeLessThanOrEqual(1);
  });
});
