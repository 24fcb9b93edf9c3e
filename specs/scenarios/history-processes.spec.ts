import { spawn } from 'node:child_process';
import { fileURLToPath } from 'node:url';
import { describe, expect, it } from 'vitest';
import type { History } from '../../actors/coordinator/ports/history.ts';
import { decodeTransition } from '../../machines/coordinator/transition.ts';
import { createSqliteHistory } from '../../runtime/coordinator/history/history.sqlite.ts';
import { systemClock } from '../../runtime/system/clock.system.ts';
import { repetitions } from '../support/repetitions.ts';
import { scratch } from '../support/scratch.ts';

const WRITER = fileURLToPath(new URL('../support/coordinator/history-writer.ts', import.meta.url));
const WRITERS = 10;
const WINS = 15;
const KILLS = repetitions(5, 12);

interface Run {
  readonly path: string;
  readonly name: string;
  readonly wins: number;
  /** Kills it some time within the swap that follows this many acknowledged ones. */
  readonly killAfter?: number;
}

/** The transitions that a writer said were acknowledged, and its exit code. */
async function runWriter({ path, name, wins, killAfter = Infinity }: Run) {
  const args = [WRITER, path, name, String(wins)];
  const child = spawn(process.execPath, args, { stdio: ['ignore', 'pipe', 'inherit'] });
  const exited = new Promise<number | null>((resolve) => {
    child.on('exit', resolve);
  });
  let text = '';
  for await (const chunk of child.stdout.setEncoding('utf8')) {
    text += chunk;
    if (text.split('\n').length > killAfter && !child.killed)
      setTimeout(() => child.kill('SIGKILL'), Math.random() * 8);
  }
  // What follows the last line break was cut by the kill.
  return { said: text.split('\n').slice(0, -1), code: await exited };
}

/** Ids from the first transition to the latest. */
async function chainOf(history: History): Promise<string[]> {
  const chain: string[] = [];
  let next = (await history.latest())?.transition ?? null;
  for (; next !== null; next = decodeTransition(await history.get('transitions', next)).previous)
    chain.push(next);
  return chain.toReversed();
}

describe('a history in SQLite, between processes', () => {
  it(`loses no successful write of ${WRITERS} racing writers`, async () => {
    using folder = scratch();
    const path = folder.file('history');
    const names = Array.from({ length: WRITERS }, (_, index) => `w${index}`);
    const runs = await Promise.all(names.map((name) => runWriter({ path, name, wins: WINS })));
    expect(runs.map(({ code }) => code)).toEqual(names.map(() => 0));
    const history = createSqliteHistory({ path, clock: systemClock });
    const chain = await chainOf(history);
    await history.close();
    expect(chain).toHaveLength(WRITERS * WINS);
    expect(chain.toSorted()).toEqual(runs.flatMap(({ said: output }) => output).toSorted());
    for (const { said: output } of runs)
      expect(chain.filter((id) => output.includes(id))).toEqual(output);
  });

  it('keeps every acknowledged transition of a writer that is killed', async () => {
    using folder = scratch();
    const path = folder.file('history');
    const history = createSqliteHistory({ path, clock: systemClock });
    let acknowledged: string[] = [];
    for (let kill = 1; kill <= KILLS; kill++) {
      const killAfter = Math.ceil(Math.random() * 10);
      const name = `k${kill}`;
      const { said: output } = await runWriter({ path, name, wins: Infinity, killAfter });
      acknowledged = [...acknowledged, ...output];
      const chain = await chainOf(history);
      expect(chain.filter((id) => acknowledged.includes(id))).toEqual(acknowledged);
      // One more for each kill may have been kept and not acknowledged.
      expect(chain.length - acknowledged.length).toBeLessThanOrEqual(kill);
    }
    expect(acknowledged.length).toBeGreaterThan(KILLS);
    await history.close();
  });
});
