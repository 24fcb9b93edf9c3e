/**
 * A machine's fingerprint is a stored format. If a release does not recognize the one that an earlier release stored, an
 * upgrade of the library looks like a new release of the machine, and `always` transitions run again in stored actors.
 */
import { expect, it } from 'vitest';
import { matchesEarlierFormat, releaseOf } from '../../supervisor/durable/releases/release.ts';
import { MACHINES } from './495ea170/fingerprints/machines.mjs';
import { readRecording } from './recording.ts';
import { filesIn, frozen } from './releases.ts';

const recognizes = (machine, stored) =>
  stored === releaseOf(machine) || matchesEarlierFormat(machine, stored);

it.each(filesIn(frozen(), '*/fingerprints/written.jsonl'))(
  'recognizes the fingerprints in %s',
  (path) => {
    const stored = readRecording(frozen(path));
    expect([...stored].filter(([name, one]) => !recognizes(MACHINES[name], one))).toEqual([]);
    expect(recognizes(MACHINES.delays, stored.get('named delay'))).toBe(false);
  },
);
