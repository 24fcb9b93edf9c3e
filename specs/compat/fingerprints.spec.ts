/**
 * A machine's fingerprint is a stored format. If a release does not recognize the one that an earlier release stored, an
 * upgrade of the library looks like a new release of the machine, and `always` transitions run again in stored actors.
 */
import { expect, it } from 'vitest';
import { matchesEarlierFormat, releaseOf } from '../../supervisor/durable/releases/release.ts';
import { MACHINES } from './495ea170/fingerprints/machines.mjs';
import { recordingsOf } from './recording.ts';

const recognizes = (machine, stored) =>
  stored === releaseOf(machine) || matchesEarlierFormat(machine, stored);

it.each(recordingsOf('fingerprints/written.jsonl'))(
  'recognizes the fingerprints of %s',
  (_, stored) => {
    expect([...stored].filter(([name, one]) => !recognizes(MACHINES[name], one))).toEqual([]);
    expect(recognizes(MACHINES.delays, stored.get('named delay'))).toBe(false);
  },
);
