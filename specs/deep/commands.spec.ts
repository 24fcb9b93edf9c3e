/** Overlapping deployment commands. `specs/simulation/README.md` has the rules. */
import { describe, expect, it } from 'vitest';
import { checkExample, checkSeeds } from '../simulation/commands/command.ts';
import { needs } from '../support/needs.ts';
import { NIGHTLY, repetitions } from '../support/repetitions.ts';
import { partsOf } from '../support/seed-ranges.ts';

const PINNED = [
  [8, 'a restart during an import succeeds'],
  [419, 'a variable that is set while an apply waits stays'],
  [703, 'a restart outlives the first version that an apply cancels'],
  [61_141, 'a failed apply does not repeat a start that has failed with it'],
  [70_236, 'an import does not keep a slow scale from starting the worker'],
  [70_305, 'a rollback gives up waiting for a removal, and a stop overtakes that'],
  [71_607, 'a rollback that replaces another one goes two versions back'],
  [71_921, 'a stop during the removal of a new app leaves no variable of the project'],
  [73_455, 'the undo of an apply removes a process before a later import'],
  [74_894, 'a stop takes back the host of an app that has never run'],
  [75_581, 'the undo of an apply does not repeat a release command that has failed'],
  [76_613, 'a restart is refused during a first release command that is then interrupted'],
  [80_061, 'a process that the version lacks does not start'],
  [80_637, 'an apply that has lost its request yields to a newer rollback'],
  [80_787, 'an apply that has lost its request takes back its other apps'],
  [90_138, 'a cancelled rollback does not change the target of the next'],
  [97_056, 'a slow scale keeps the count of a newer one'],
  [98_862, 'an apply that takes back its new app does not cancel an earlier db add'],
  [99_638, 'a rollback keeps a restart of a stopped app'],
  [100_013, 'a rollback of the settings keeps a newer secret'],
  [100_043, 'a failed apply does not store the values of run --env'],
  [100_178, 'an apply that puts back a stopped version does not migrate again'],
  [100_184, 'a failed apply does not bring back a variable that was removed meanwhile'],
  [100_195, 'a failed apply keeps a newer count of workers'],
  [100_206, 'a rollback does not return to the version that a failed apply took back'],
  [100_325, 'the step of a killed apply keeps a newer variable'],
  [115_168, 'a scale during the first check overrides the count of a run'],
  [162_904, 'an apply that has lost its request sees a scale that changes no count'],
  [170_248, 'an apply can be killed while it takes back a new app'],
  [200_032, 'a cancelled deployment of the same package leaves nothing in its worker'],
  [204_421, 'a worker that one version lacks returns with its own variables'],
  [230_077, 'a failed apply that has lost its request keeps newer counts'],
  [260_088, 'an earlier scale to zero may take effect after a deployment'],
  [260_137, 'a version without the worker replaces an adjustment of the worker'],
  [260_198, 'the restart of a killed client resolves a later incident'],
  [260_232, 'a rollback whose settings a newer one cancels exits with 6'],
  [270_347, 'a change to a stopped app does not restart a worker that runs alone'],
  [280_025, 'a failed apply does not stop an app that a newer scale has started'],
  [410_018, 'a bad variable reverts the undo of an apply'],
  [410_117, 'a worker that runs alone keeps a new secret through a failed deployment'],
  [410_320, 'a slow env rm finds that a later apply has dropped its variable'],
  [410_501, 'a start after a stop waits for the import'],
  [410_610, 'a new version replaces a scale to zero'],
  [410_947, 'a failed apply takes back the count of a worker that it has created'],
  [411_168, 'a slow removal of a secret succeeds if a later one overtakes it'],
  [420_320, 'a scale during the undo of an apply keeps a stopped app started'],
  [430_616, 'an apply takes back its other apps if a rollback replaces its undo'],
  [430_700, 'the undo of an apply keeps a restart of the worker'],
  [430_807, 'an apply that has lost its request is undone past an adjustment'],
  [431_138, 'the undo of an apply keeps an earlier, slow scale'],
  [431_160, 'the undo of an apply keeps a restart of the worker, but not its own count'],
  [504_397, 'an apply that has lost its request does not bring back a removed variable'],
  [511_302, 'an apply stops the first version that a killed apply has left'],
  [595_004, 'a rollback to a stopped app keeps a slow restart of the worker'],
  [605_954, 'the undo of an apply keeps a slow start of the worker'],
] as const;

/** Starting a process costs as much as three histories. */
const PINS_PER_TEST = 18;
/** Each commit checks the newest pins, and the nightly proof checks all. */
const FIRST_PIN = repetitions(PINNED.length - PINS_PER_TEST, 0);

describe('overlapping commands', needs('git'), () => {
  it.each(partsOf(FIRST_PIN, PINNED.length - FIRST_PIN, PINS_PER_TEST))(
    'keep $seeds pinned histories from row $firstSeed',
    async ({ firstSeed: row, seeds }) => {
      const list = PINNED.slice(row, row + seeds).map(([seed]) => seed);
      const { exitCode, all } = await checkSeeds({ list, modes: ['sqlite'] });
      expect(
        PINNED.filter(([seed]) => all.includes(`Seed ${seed} in`)),
        all,
      ).toEqual([]);
      expect(all).toContain(`No rule was broken in ${seeds} histories`);
      expect(exitCode, all).toBe(0);
    },
  );

  // commands/etcd.spec.ts checks the same rules on several servers, with generated histories.
  it('let an import follow the volume after an earlier removal', NIGHTLY, async () => {
    const { exitCode, all } = await checkSeeds({ list: [92_145], modes: ['servers'] });
    expect(exitCode, all).toBe(0);
  });

  it('keep their place while their server is cut off', NIGHTLY, async () => {
    // A failed `apply` is undone, and a `run` succeeds.
    const { exitCode, all } = await checkSeeds({ list: [300_034, 300_019], modes: ['partition'] });
    expect(exitCode, all).toBe(0);
  });

  it.each(repetitions(['lost-successor'], ['lost-import', 'lost-successor']))(
    'do not rely on a dead server: %s',
    async (name) => {
      const { exitCode, all } = await checkExample(name);
      expect(exitCode, all).toBe(0);
    },
  );

  it.each(repetitions(['run-variables'], ['lost-release', 'run-variables']))(
    'explain themselves: %s',
    async (name) => {
      const { exitCode, all } = await checkExample(name);
      expect(exitCode, all).toBe(0);
    },
  );

  it('leave a worker stopped that was stopped during a failed apply', async () => {
    const { exitCode, all } = await checkExample('stopped-worker');
    expect(exitCode, all).toBe(0);
  });

  it.each(['joining-worker', 'retired-worker'])(
    "keep a worker at its app's version: %s",
    async (name) => {
      const { exitCode, all } = await checkExample(name);
      expect(exitCode, all).toBe(0);
    },
  );
});
