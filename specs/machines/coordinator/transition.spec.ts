import { describe, expect, it } from 'vitest';
import {
  bytesOfHex,
  decodeLatest,
  decodeTransition,
  encodeLatest,
  encodeTransition,
  hexOf,
  isSameRecord,
  latestMessage,
} from '../../../machines/coordinator/transition.ts';
import { codeThrownBy } from '../../support/thrown-code.ts';

const [A, B] = ['0a'.repeat(32), `00${'b1'.repeat(31)}`];
const latest = { transition: A, signature: 'c2'.repeat(96) };

describe('the history format', () => {
  it.each([
    [{ manifest: A, previous: B }, A + B, encodeTransition, decodeTransition],
    [{ manifest: A, previous: null }, A + '0'.repeat(64), encodeTransition, decodeTransition],
    [latest, A + latest.signature, encodeLatest, decodeLatest],
  ])('encodes record %# in a fixed number of bytes', (record, hex, encode, decode) => {
    expect(hexOf(encode(record))).toBe(hex);
    expect(decode(bytesOfHex(hex))).toEqual(record);
    for (const other of [hex.slice(2), `${hex}00`])
      expect(codeThrownBy(() => decode(bytesOfHex(other)))).toBe('MESH_ERR_HISTORY_CORRUPT');
  });

  it.each(['c2', `x${latest.signature}`, `${latest.signature}x`])(
    'refuses malformed signature %#',
    (signature) => {
      expect(codeThrownBy(() => encodeLatest({ ...latest, signature }))).toBe(
        'MESH_ERR_HISTORY_CORRUPT',
      );
    },
  );

  it('signs a transition with a dedicated prefix', () => {
    const prefix = Buffer.from('mycelium-mesh/latest-transition/v1\0').toString('hex');
    expect(hexOf(latestMessage(A))).toBe(prefix + A);
  });

  it('distinguishes records by transition and by signature', () => {
    const others = [
      { ...latest },
      { ...latest, transition: B },
      { ...latest, signature: '' },
      null,
    ];
    expect(others.map((other) => isSameRecord(other, latest))).toEqual([true, false, false, false]);
    expect(isSameRecord(null, null)).toBe(true);
  });
});
