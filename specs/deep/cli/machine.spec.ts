import { existsSync, mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { describe, expect, it } from 'vitest';
import { createMachine } from 'xstate';
import { MACHINES } from '../../../runtime/built-in-machines/catalog.ts';
import { detailedChartOf } from '../../../runtime/library/charts/action-text.ts';
import { coverageView } from '../../../runtime/library/inspector/views/coverage-view.ts';
import { mesh } from '../../support/mesh/command.ts';
import { scratch } from '../../support/scratch.ts';

const XSTATE = import.meta.resolve('xstate');
const MODULE = `import { createMachine } from '${XSTATE}';
export const doorMachine = createMachine({ id: 'door', on: { slam: { actions: [] } } });
export const other = 1;
`;

describe('mesh machine ls', () => {
  it('lists every machine with its size', async () => {
    using dir = scratch();
    const { exitCode, stdout } = await mesh(['machine', 'ls', '--json'], { cwd: dir.path });
    const rows = JSON.parse(stdout) as { name: string; states: number; transitions: number }[];
    expect(exitCode).toBe(0);
    expect(rows.map(({ name }) => name)).toEqual(Object.keys(MACHINES));
    expect(rows.find(({ name }) => name === 'edge')).toMatchObject({ states: 5 });
  });
});

describe('mesh machine graph', () => {
  it('prints Mermaid by default, and JSON on request', async () => {
    using dir = scratch();
    const mermaid = await mesh(['machine', 'graph', 'edge'], { cwd: dir.path });
    expect(mermaid.stdout).toContain('stateDiagram-v2');
    const json = await mesh(['machine', 'graph', 'edge', '--json'], { cwd: dir.path });
    expect(JSON.parse(json.stdout)).toMatchObject({ name: 'edge', root: { key: 'edge' } });
  });

  it('writes a file in the format given by its extension', async () => {
    using dir = scratch();
    const args = ['machine', 'graph', 'edge', '-o', 'edge.svg', '--json'];
    const { exitCode, stdout } = await mesh(args, { cwd: dir.path });
    expect([exitCode, JSON.parse(stdout)]).toEqual([
      0,
      { machine: 'edge', format: 'svg', path: 'edge.svg' },
    ]);
    expect(readFileSync(dir.file('edge.svg'), 'utf8')).toMatch(/^<svg .*<\/svg>\n$/s);
  });

  it.each([
    ['awaits its tree', 'await startTree(spec, { journal: "shop.sqlite" });'],
    ['starts its tree later', 'export { billing }; setTimeout(() => startTree(spec), 20);'],
    [
      'creates its tree itself',
      'export { billing }; await createTree(spec, { clock, random: {} }).start(); export const late = 1;',
    ],
  ])('starts no actor of a script that %s', async (_, ending) => {
    using dir = scratch();
    const script = `import { writeFileSync } from 'node:fs';
import { resolve } from 'node:path';
      import { createMachine } from '${XSTATE}';
      import { startTree } from '${new URL('../../../runtime/actors.ts', import.meta.url)}';
      import { createTree } from '${new URL('../../../supervisor/index.ts', import.meta.url)}';
      import { systemClock as clock } from '${new URL('../../../runtime/system/clock.system.ts', import.meta.url)}';
      const billing = createMachine({ id: 'billing', entry: () => writeFileSync('charged', '') });
      const spec = { id: 'shop', children: [{ id: 'billing', logic: billing }] };
      ${ending}`;
    writeFileSync(dir.file('app.mjs'), script);
    const { exitCode, stdout } = await mesh(['machine', 'graph', 'app.mjs'], { cwd: dir.path });
    expect([exitCode, stdout]).toEqual([0, expect.stringContaining('title: billing')]);
    expect(['charged', 'shop.sqlite'].filter((name) => existsSync(dir.file(name)))).toEqual([]);
  });

  it("draws a user's machine, given the path of its module", async () => {
    using dir = scratch();
    writeFileSync(dir.file('door.mjs'), MODULE);
    for (const name of ['./door.mjs', 'door.mjs#doorMachine']) {
      const { exitCode, stdout } = await mesh(['machine', 'graph', name], { cwd: dir.path });
      expect([exitCode, stdout]).toEqual([0, expect.stringContaining('title: door')]);
    }
  });

  it.each([
    [['./nope.mjs'], 1, 'MESH_ERR_CHART_MODULE'],
    [['./door.mjs#other'], 1, 'MESH_ERR_CHART_MODULE'],
    [['edge', '-o', 'no/such/folder.svg'], 1, 'MESH_ERR_CLI_OUTPUT'],
  ])('refuses %j with exit code %i', async (args, exitCode, code) => {
    using dir = scratch();
    writeFileSync(dir.file('door.mjs'), MODULE);
    const run = await mesh(['machine', 'graph', ...args, '--json'], { cwd: dir.path });
    expect(run.exitCode).toBe(exitCode);
    expect(JSON.parse(run.stdout)).toMatchObject({ error: { code } });
  });

  it('draws the machine of a browser module that logs, polls and fails in the background', async () => {
    using dir = scratch();
    const noise =
      "console.log(document.title); setInterval(() => {}, 50); Promise.reject(new Error('offline'));";
    writeFileSync(dir.file('door.tsx'), MODULE + noise);
    const run = await mesh(['machine', 'graph', 'door.tsx', '--json'], { cwd: dir.path });
    expect([run.exitCode, JSON.parse(run.stdout).name]).toEqual([0, 'door']);
    expect(run.stderr).toContain('offline');
  });

  it('does not advise a project without a module type to add one', async () => {
    using dir = scratch();
    writeFileSync(dir.file('package.json'), '{}');
    writeFileSync(dir.file('door.ts'), MODULE);
    const run = await mesh(['machine', 'graph', 'door.ts'], { cwd: dir.path });
    expect([run.exitCode, run.stderr]).toEqual([0, '']);
  });

  it('reports a syntax error in the original source file', async () => {
    using dir = scratch();
    writeFileSync(dir.file('open.mjs'), 'export function open() {\n');
    const run = await mesh(['machine', 'graph', './open.mjs'], { cwd: dir.path });
    expect(run.stderr).toContain('Unexpected end of input');
  });

  it('requires a name if a module exports several machines', async () => {
    using dir = scratch();
    writeFileSync(dir.file('two.mjs'), `${MODULE}export const again = doorMachine;\n`);
    const run = await mesh(['machine', 'graph', './two.mjs'], { cwd: dir.path });
    expect([run.exitCode, run.stderr]).toEqual([1, expect.stringContaining('again, doorMachine')]);
  });
});

const DOOR = `import { createMachine } from '${XSTATE}';
export const doorMachine = createMachine({
  id: 'door',
  initial: 'closed',
  states: {
    closed: { on: { open: { guard: ({ event }) => event.key.fits, target: 'open' }, lock: 'locked' } },
    open: {},
    locked: {},
  },
});
export const doorModel = { samples: [{ type: 'open', key: { fits: true } }] };
`;

describe('mesh machine check', () => {
  it('fails for a shifted timer until the change is accepted', async () => {
    using dir = scratch();
    const release = (ms: number) => `import { createMachine } from '${XSTATE}';
      export const order = createMachine({ id: 'order', initial: 'open', states: { open: { after: { ${ms}: 'late' } }, late: {} } });`;
    writeFileSync(dir.file('old.mjs'), release(500));
    writeFileSync(dir.file('new.mjs'), release(200));
    const run = (...args: string[]) => mesh(['machine', ...args], { cwd: dir.path });
    await run('graph', './old.mjs', '-o', 'old.json');
    const refused = await run('check', 'old.json', './new.mjs', '--json');
    expect(JSON.parse(refused.stdout).error).toMatchObject({
      code: 'MESH_ERR_CHART_WAITS_CHANGED',
      details: { needsNewVersion: true, findings: [{ type: 'shifts', sample: 'open' }] },
    });
    expect((await run('check', 'old.json', './new.mjs', '--accept', 'shifts')).exitCode).toBe(0);
  });

  it('reports the saved states that a new release cannot restore, taking its migration into account', async () => {
    using dir = scratch();
    const release = (state: string) => `import { createMachine } from '${XSTATE}';
      export const order = createMachine({ id: 'order', initial: 'open', states: { open: {}, ${state}: {} } });
      export const migrate = (saved) => ({ ...saved, value: saved.value === 'sent' ? '${state}' : saved.value });`;
    writeFileSync(dir.file('old.mjs'), release('sent'));
    writeFileSync(dir.file('new.mjs'), release('shipped'));
    const graph = ['machine', 'graph', './old.mjs', '--format', 'json', '-o', 'old.json'];
    await mesh(graph, { cwd: dir.path });
    const check = ['machine', 'check', 'old.json', './new.mjs'];
    const refused = await mesh([...check, '--json'], { cwd: dir.path });
    expect([refused.exitCode, JSON.parse(refused.stdout)]).toMatchObject([
      1,
      { error: { code: 'MESH_ERR_CHART_STRANDED', details: { states: [{ state: 'sent' }] } } },
    ]);
    const migrated = await mesh([...check, '--migrate', './new.mjs'], { cwd: dir.path });
    expect(migrated).toMatchObject({
      exitCode: 0,
      stdout: 'order can continue from all 2 saved states.\n',
    });
  });
});

describe('mesh machine test', () => {
  it('writes, compares and updates a behaviour file', async () => {
    using dir = scratch();
    const args = ['machine', 'test', './door.mjs', '--snapshot', 'door.behaviour', '--json'];
    const test = (...more) => mesh([...args, ...more], { cwd: dir.path, env: { CI: '' } });
    writeFileSync(dir.file('door.mjs'), MODULE);
    expect(JSON.parse((await test()).stdout).snapshot.status).toBe('written');

    writeFileSync(dir.file('door.mjs'), MODULE.replace('[]', "['ring']"));
    const { exitCode, stdout, stderr } = await test();
    expect([exitCode, stdout + stderr]).toEqual([1, expect.stringContaining('+ do ring')]);

    await test('-u');
    expect(readFileSync(dir.file('door.behaviour'), 'utf8')).toContain('on slam\n    do ring');
  });

  it('guesses event data with --guess, and explains why a transition was not taken', async () => {
    using dir = scratch();
    writeFileSync(dir.file('door.mjs'), DOOR);
    const args = ['machine', 'test', './door.mjs#doorMachine', '--model', './door.mjs#doorModel'];
    expect((await mesh(args, { cwd: dir.path })).stdout).toContain('No sample triggered it');
    expect((await mesh([...args, '--guess'], { cwd: dir.path })).stdout).toContain(
      '2 of 2 transitions',
    );
  });
  it('reports covered and uncovered transitions, and saves the coverage for the inspector', async () => {
    using dir = scratch();
    writeFileSync(dir.file('door.mjs'), DOOR);
    const args = ['machine', 'test', './door.mjs#doorMachine', '--model', './door.mjs#doorModel'];
    const { exitCode, stdout } = await mesh([...args, '--coverage', '--home', 'here'], {
      cwd: dir.path,
    });
    expect([exitCode, stdout]).toEqual([
      0,
      expect.stringContaining(
        'door: 2 states, 1 steps, 1 of 2 transitions taken\n  not taken  closed: lock',
      ),
    ]);
    const saved = /coverage +(.*here.coverage.door-.*)/.exec(stdout)[1];
    expect(JSON.parse(readFileSync(resolve(dir.path, saved), 'utf8'))).toMatchObject({
      machine: 'door',
      transitions: [
        { event: 'open', count: 1 },
        { event: 'lock', count: 0 },
      ],
    });
    const json = await mesh([...args, '--coverage', 'my.json', '--json'], { cwd: dir.path });
    expect(JSON.parse(json.stdout)).toMatchObject({ covered: 1, total: 2, file: 'my.json' });
    expect(existsSync(dir.file('my.json'))).toBe(true);
  });

  it('saves one coverage file for each machine without an id, and replaces it after an edit', async () => {
    using dir = scratch();
    const save = async (name, event) => {
      const config = { initial: 'a', states: { a: { on: { [event]: 'b' } }, b: {} } };
      const xstate = import.meta.resolve('xstate');
      writeFileSync(
        dir.file(name),
        `import { createMachine } from '${xstate}'; export default createMachine(${JSON.stringify(config)});`,
      );
      await mesh(['machine', 'test', `./${name}`, '--coverage', '--home', dir.path], {
        cwd: dir.path,
      });
      return detailedChartOf(createMachine(config));
    };
    const charts = [
      await save('one.mjs', 'go'),
      await save('two.mjs', 'run'),
      await save('two.mjs', 'fly'),
    ];
    const views = await Promise.all(
      charts.map((chart) => coverageView(chart, dir.file('coverage'))),
    );
    expect(views.map(({ covered }) => covered)).toEqual([1, undefined, 1]);
  });

  it('passes for every built-in machine, and saves the coverage for the inspector', async () => {
    using dir = scratch();
    const args = ['machine', 'test', '--home', dir.path, '--json'];
    const all = JSON.parse((await mesh([...args, '--all'], { cwd: dir.path })).stdout);
    expect(all.map(({ machine }) => machine)).toEqual(Object.keys(MACHINES));
    for (const [name, { load }] of Object.entries(MACHINES)) {
      const view = await coverageView(detailedChartOf(await load()), dir.file('coverage'));
      expect(view, name).toMatchObject({ available: true, covered: view.total });
    }
    const one = JSON.parse((await mesh([...args, 'rollout'], { cwd: dir.path })).stdout);
    expect(one).toMatchObject({ machine: 'rollout', uncovered: [], file: null });
  });

  it('fails --all if one machine fails, and still tests the others', async () => {
    using dir = scratch();
    // A folder is in the place of this machine's coverage file.
    mkdirSync(dir.file('coverage/requester.json'), { recursive: true });
    const args = ['machine', 'test', '--all', '--min', '100', '--home', dir.path, '--json'];
    const { exitCode, stdout } = await mesh(args, { cwd: dir.path });
    expect([exitCode, JSON.parse(stdout).error.code]).toEqual([1, 'MESH_ERR_CHART_COVERAGE']);
    expect(existsSync(dir.file('coverage/worker-pool.json'))).toBe(true);
  });

  it.each([
    [[]],
    [['--all', 'edge']],
    [['--all', '--model', 'a.ts']],
    [['--all', '--coverage', 'a.json']],
  ])('rejects the usage %j', async (args) => {
    using dir = scratch();
    const { stdout } = await mesh(['machine', 'test', ...args, '--json'], { cwd: dir.path });
    expect(JSON.parse(stdout)).toMatchObject({ error: { code: 'MESH_ERR_CLI_USAGE' } });
  });

  it('fails below the required coverage', async () => {
    using dir = scratch();
    writeFileSync(dir.file('door.mjs'), DOOR);
    // The only export of a module needs no name.
    writeFileSync(dir.file('model.mjs'), `export { doorModel } from './door.mjs';`);
    const args = ['machine', 'test', './door.mjs', '--model', './model.mjs'];
    expect((await mesh([...args, '--min', '50'], { cwd: dir.path })).exitCode).toBe(0);
    const low = await mesh([...args, '--min', '51', '--json'], { cwd: dir.path });
    expect([low.exitCode, JSON.parse(low.stdout)]).toMatchObject([
      1,
      { error: { code: 'MESH_ERR_CHART_COVERAGE_LOW', details: { covered: 1, total: 2 } } },
    ]);
  });

  it('awaits an asynchronous invariant, and refuses a misspelt option', async () => {
    using dir = scratch();
    writeFileSync(dir.file('door.mjs'), DOOR);
    const model = `import { doorMachine, doorModel } from './door.mjs';
      const stays = async ({ value }) => value === doorMachine.config.initial;
      export default { ...doorModel, always: { stays } };`;
    writeFileSync(dir.file('model.mjs'), model);
    const args = ['machine', 'test', './door.mjs', '--model', './model.mjs'];
    const { exitCode, stderr } = await mesh(args, { cwd: dir.path });
    expect(exitCode).toBe(1);
    expect(stderr).toContain('The invariant "stays" is false.');

    writeFileSync(dir.file('model.mjs'), 'export default { statesmax: 9 };');
    expect(await mesh(args, { cwd: dir.path })).toMatchObject({
      exitCode: 1,
      stderr: expect.stringMatching(
        /MESH_ERR_CHART_MODEL[^]*`statesMax`|`statesMax`[^]*MESH_ERR_CHART_MODEL/,
      ),
    });
  });

  it('prints the path to a step that throws', async () => {
    using dir = scratch();
    writeFileSync(dir.file('door.mjs'), DOOR);
    const args = ['machine', 'test', './door.mjs'];
    const { exitCode, stderr } = await mesh(args, { cwd: dir.path });
    expect(exitCode).toBe(1);
    expect(stderr).toContain('door, closed: open threw:');
    expect(stderr).toContain('s0 --> s0 : 1 open ✗');
    const json = await mesh([...args, '--json'], { cwd: dir.path });
    expect(JSON.parse(json.stdout)).toMatchObject({
      error: { code: 'MESH_ERR_CHART_TEST_FAILED', details: { failures: [{ state: 'closed' }] } },
    });
  });

  it.each([
    [['edge', '--model', 'no.mjs'], 'MESH_ERR_CHART_MODULE'],
    [['edge', '--model', './door.mjs#nothing'], 'MESH_ERR_CHART_MODULE'],
  ])('refuses %j', async (args, code) => {
    using dir = scratch();
    writeFileSync(dir.file('door.mjs'), DOOR);
    const run = await mesh(['machine', 'test', ...args, '--json'], { cwd: dir.path });
    expect([run.exitCode, JSON.parse(run.stdout)]).toMatchObject([1, { error: { code } }]);
  });
});
