/** No control character of a user's error message reaches the terminal, on any path. */
import { fileURLToPath } from 'node:url';
import { inspect } from 'node:util';
import { describe, expect, it } from 'vitest';
import { assign, createMachine } from 'xstate';
import { exploreTree, modelTests } from '../../../runtime/library/testing/index.ts';
import { createLogger } from '../../../runtime/mesh/telemetry/logger.ts';
import { PROGRAMS } from '../../support/in-process.ts';
import { put, scratch } from '../../support/scratch.ts';
import { runScript } from '../../support/script.ts';

/** Hides the text, sets the title, clears the screen, returns to the line's start and reverses it. */
const MESSAGE = '\u001B[8mdeclined\u001B]0;title\u0007\u009B2J\r\u202E';
const fail = () => {
  throw new Error(MESSAGE, { cause: new AggregateError([new Error(MESSAGE)], MESSAGE) });
};
const WRAPPED = new Error('failed', { cause: new AggregateError([new Error(MESSAGE)]) });

function expectHarmless(printed: string): void {
  expect(printed).toContain('declined');
  expect(printed.match(/(?![\t\n])[\p{Control}\p{Bidi_Control}]/gu)).toBeNull();
}

const source = (path: string) => JSON.stringify(fileURLToPath(import.meta.resolve(path)));
const PRELUDE = `import { assign, createMachine } from ${source('xstate')};
  const fail = () => { throw new Error(${JSON.stringify(MESSAGE)}); };`;

describe('a log', () => {
  it('of a tree: by default, with `console`, and if the logger fails', async () => {
    const { stderr } = await runScript(`${PRELUDE}
      import { startTree } from ${source('../../../runtime/library/start-tree.ts')};
      const logic = createMachine({ on: { pay: { actions: fail } } });
      for (const options of [{}, { logger: console }, { logger: fail }]) {
        const tree = await startTree({ id: 'shop', children: [{ id: 'a', logic }] }, options);
        tree.send('shop/a', { type: 'pay' });
        await new Promise(setImmediate);
        await tree.stop();
        await new Promise(setImmediate);
        console.error('NEXT');
      }`);
    const logs = stderr.split('NEXT').slice(0, -1);
    expect(logs).toHaveLength(3);
    for (const log of logs) expectHarmless(log);
  });

  it('of a mesh', () => {
    const lines = [];
    const destination = { write: (line) => lines.push(line), failure: () => null };
    createLogger({ destination }).defect(new Error(MESSAGE));
    expectHarmless(lines.join(''));
    expect(JSON.parse(lines[0]).message).toContain(MESSAGE);
  });
});

describe('the report of a generated test', () => {
  const door = (on) => createMachine({ initial: 'shut', states: { shut: { on }, ajar: {} } });
  const sound = door({ open: 'ajar' });
  const broken = door({ open: { target: 'ajar', actions: assign(fail) } });
  const system = { apply() {}, check() {} };

  it.each([
    ['an action', broken, {}],
    ['an invariant', sound, { always: { holds: fail } }],
    ['the start', createMachine({ context: fail }), { sut: () => system }],
    ['a step of the model', broken, { sut: () => system }],
    ['`sut`', sound, { sut: fail }],
    ['`check`', sound, { sut: () => ({ ...system, check: fail }) }],
    ['the cause of `sut`', sound, { sut: () => Promise.reject(WRAPPED) }],
    ['`dispose`', sound, { sut: () => ({ ...system, dispose: fail }) }],
  ])('if %s throws', async (_, machine, options) => {
    const runAll = async () => {
      for (const { run } of modelTests(machine, options).cases) await run();
    };
    const error = await runAll().catch((thrown) => thrown);
    expectHarmless(`${error.message}\n${inspect(error, { depth: 10 })}`);
  });

  it('keeps an error without control characters as its cause', async () => {
    const cause = new RangeError('declined');
    const sut = () => ({ ...system, check: () => Promise.reject(cause) });
    const error = await modelTests(sound, { sut })
      .cases[0].run()
      .catch((thrown) => thrown);
    expect(error.cause).toBe(cause);
  });

  it('of `exploreTree`', async () => {
    const spec = { id: 'shop', children: [{ id: 'a', logic: sound, resume: 'snapshot' }] };
    const { violation, mermaid } = await exploreTree(spec, { always: { holds: fail } });
    expectHarmless(`${violation}\n${mermaid}`);
  });
});

describe('a command', () => {
  const MODULES = {
    'loads.mjs': `${PRELUDE} fail();`,
    'steps.mjs': `${PRELUDE} export default createMachine({ on: { pay: { actions: assign(fail) } } });`,
    'sound.mjs': `${PRELUDE} export const migrate = fail;
      export default createMachine({ id: 'a', initial: 'b', states: { b: {} } });`,
  };

  it.each([
    'machine graph ./loads.mjs',
    'machine test ./steps.mjs',
    'machine test ./steps.mjs --json',
    'machine check ./old.json ./sound.mjs --migrate ./sound.mjs --resume-version 2',
    'machine check ./old.json ./sound.mjs --migrate ./sound.mjs --resume-version 2 --json',
  ])('%s', async (line) => {
    using dir = scratch();
    put(dir.path, MODULES);
    const run = (words) =>
      PROGRAMS['mycelium-actors'](
        ...words.split(' ').map((word) => word.replace(/^\.\//, `${dir.path}/`)),
      );
    await run('machine graph ./sound.mjs -o ./old.json');
    const { stdout, stderr } = await run(line);
    expectHarmless(stdout + stderr);
  });

  it.each([
    ['Node', 'late.mjs', 1],
    ['the bundler', 'late.tsx', 0],
  ])('whose module, loaded by %s, fails in the background', async (_, file, exitCode) => {
    using dir = scratch();
    put(dir.path, {
      [file]: `${PRELUDE} Promise.resolve().then(fail); export default createMachine({});`,
    });
    const { code, stderr } = await runScript(`
      import { runCli } from ${source('../../../runtime/cli/program.ts')};
      await runCli(['machine', 'graph', ${JSON.stringify(dir.file(file))}]);`);
    expect(code).toBe(exitCode);
    expectHarmless(stderr);
  });
});
