import { appendFileSync, mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { describe, expect, it } from 'vitest';
import { systemClock } from '../../../../runtime/system/clock.system.ts';
import { AppLog } from '../../../../runtime/workload/logs/app-log.ts';
import { createLogFiles } from '../../../../runtime/workload/logs/log-files.fs.ts';
import { until } from '../../../support/until.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';

const folder = scratchPerSpec();

/** With nothing in it, and read once. */
async function world() {
  mkdirSync(join(folder.path, 'shop'));
  const errors: unknown[] = [];
  const files = createLogFiles({ folder: folder.path, clock: systemClock });
  const log = new AppLog(
    async function* (signal) {
      for await (const lines of files.followBatches('shop', { signal, lines: 200 }))
        yield { lines };
    },
    (error) => errors.push(error),
  );
  await log.lines();
  return {
    log,
    errors,
    write: (instance: string, text: string) =>
      appendFileSync(join(folder.path, 'shop', `${instance}.log`), text),
    /** Once the last of them is there. */
    texts: async (last: string) => {
      const isLogged = async (): Promise<boolean> => (await log.lines()).at(-1)?.text === last;
      await until(isLogged, `"${last}" is read`);
      return (await log.lines()).map(({ instance, text }) => `${instance}: ${text}`);
    },
    [Symbol.dispose]: () => log.close(),
  };
}

describe('AppLog', () => {
  it('returns each line of every instance once', async () => {
    using at = await world();
    expect(await at.log.lines()).toEqual([]);
    at.write('shop-1', 'one\ntwo\n');
    expect(await at.texts('two')).toEqual(['shop-1: one', 'shop-1: two']);
    at.write('shop-2', 'three\nunfini');
    expect(await at.texts('three')).toEqual(['shop-1: one', 'shop-1: two', 'shop-2: three']);
    at.write('shop-2', 'shed\n');
    await at.texts('unfinished');
    const lines = await at.log.lines();
    expect(lines.map(({ id }) => id)).toEqual([1, 2, 3, 4]);
    expect(at.errors).toEqual([]);
  });

  it('retains the newest 1,000 lines of a burst', async () => {
    using at = await world();
    const many = Array.from({ length: 5_000 }, (_, index) => `${index}\n`).join('');
    at.write('shop-1', many);
    const texts = await at.texts('4999');
    expect(texts).toHaveLength(1_000);
  });

  it('strips or escapes terminal control sequences', async () => {
    using at = await world();
    at.write('shop-1', '\u001B[31mred\u001B[0m \u202Eevil\n');
    expect(await at.texts(String.raw`red \u202eevil`)).toHaveLength(1);
  });

  it('still returns its lines after it is closed', async () => {
    using at = await world();
    at.write('shop-1', 'one\n');
    await at.texts('one');
    at.log.close();
    expect(await at.texts('one')).toEqual(['shop-1: one']);
  });
});
