/** This release's peer and relay, with the real peers and relays of 0.2.0 to 0.4.0 from the Git history. */
import { fileURLToPath } from 'node:url';
import { execa } from 'execa';
import { expect, it } from 'vitest';
import { needs } from '../support/needs.ts';
import { repetitions } from '../support/repetitions.ts';
import { scratch } from '../support/scratch.ts';
import { checkOut } from './releases.ts';

const EARLIER = [
  ['0.2.0', '495ea170'],
  ['0.3.0', '0f76b489'],
  ['0.4.0', '9cba17ac'],
];

it.each(repetitions(EARLIER.slice(-1), EARLIER))(
  'exchanges messages and keys with %s through both relays',
  needs('an earlier release'),
  async (_, commit) => {
    using folder = scratch();
    const old = checkOut(commit, folder.file('old'));
    const program = fileURLToPath(new URL('../support/gossip/two-releases.ts', import.meta.url));
    const { stdout } = await execa(process.execPath, [program, old], { cwd: folder.path });
    expect(stdout.split('\n')).toEqual(['old relay: ok', 'new relay: ok', 'swapped stores: ok']);
  },
);
