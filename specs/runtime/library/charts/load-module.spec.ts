/** @module-tag slow */
import { execFileSync } from 'node:child_process';
import { mkdirSync, readFileSync, symlinkSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { MachineFile } from '../../../../runtime/library/inspector/stepper/machine-file.ts';
import { scratch } from '../../../support/scratch.ts';
import { until } from '../../../support/until.ts';

const ROOT = join(import.meta.dirname, '../../../..');
const XSTATE = "import { createActor, createMachine } from 'xstate';\n";

/** Opens the first file in a thread, because Vitest would load it with Vite. */
function open(files: Record<string, string>) {
  const dir = scratch();
  for (const [path, text] of Object.entries({ ...files, 'package.json': '{"type":"module"}' })) {
    mkdirSync(dirname(dir.file(path)), { recursive: true });
    writeFileSync(dir.file(path), text);
  }
  mkdirSync(dir.file('node_modules'), { recursive: true });
  symlinkSync(join(ROOT, 'node_modules/xstate'), dir.file('node_modules/xstate'));
  symlinkSync(dir.file('shared'), dir.file('node_modules/shared'));

  const file = new MachineFile(dir.file(Object.keys(files)[0]));
  onTestFinished(() => file.close().finally(() => dir[Symbol.dispose]()));
  return { dir, file, start: () => file.replay({ steps: [{ transition: '' }] }) };
}

/** Returns the names of each file's machines, or its error. One process loads them all, because a thread for each is slow. */
function loadAll(dir, names: string[], isForChart: boolean): string[] {
  const script = `
    import { machinesOfModule } from '${ROOT}/runtime/library/charts/load-module.ts';
    const results = [];
    for (const name of ${JSON.stringify(names)})
      results.push(await machinesOfModule(name, { isForChart: ${isForChart} }).then(
        ({ machines }) => [...machines.keys()].join(), (error) => error.message));
    console.log(JSON.stringify(results));`;
  const args = ['--input-type=module', '-e', script];
  return JSON.parse(String(execFileSync(process.execPath, args, { cwd: dir.path, stdio: 'pipe' })));
}

describe('machinesOfModule', () => {
  it('loads a file as a bundler does, and follows an edit of an import', async () => {
    const { dir, file, start } = open({
      'src/kettle.tsx': `${XSTATE}import { StateValue } from 'xstate';
        import { Size, isFull } from './size';
        import { litres } from '@/litres.js';
        import { brand } from '~lib';
        import { volts } from 'shared';
        import sound from './whistle.mp3';
        import './kettle.css';
        import label from './label.txt?raw';
        const icon = <b title={typeof import.meta} />;
        document.body.append(icon);
        const saved = JSON.parse(localStorage.getItem('kettle') ?? '7');
        export default createMachine({
          context: { size: Size.Large, litres, brand, volts, sound, saved, label },
          on: { boil: { guard: () => isFull(litres) } },
        });`,
      'src/size/index.ts': 'export enum Size { Large = 3 }; export const isFull = () => true;',
      'src/litres.ts': 'export const litres = 2;',
      'src/whistle.mp3': '',
      'src/label.txt': 'Hot',
      'lib/index.js': "export const brand = 'Acme';",
      'tsconfig.json': '{ "references": [{ "path": "./tsconfig.app.json" }] }',
      'tsconfig.app.json': '{ "compilerOptions": { "paths": { "@/*": ["./src/*"] } } }',
      'vite.config.js': "export default { resolve: { alias: { '~lib': resolve(root, 'lib') } } };",
      'shared/package.json': '{ "exports": "./dist/index.js" }',
      'shared/jsconfig.json': '{ "compilerOptions": { "paths": { "@/*": ["./src/*"] } } }',
      'shared/src/index.ts': "export * from '@/volts';",
      'shared/src/volts.ts': 'export const volts = 230;',
    });
    const { context, chart } = await start();
    expect(context).toEqual({
      size: 3,
      litres: 2,
      brand: 'Acme',
      volts: 230,
      sound: './whistle.mp3',
      saved: 7,
      label: 'Hot',
    });
    expect(chart.root.transitions[0].guardSource).toBe('isFull(litres)');

    writeFileSync(dir.file('shared/src/volts.ts'), 'export const volts = 12;');
    expect(file.version()).toBe(1);
    expect((await start()).context).toMatchObject({ volts: 12 });
  });

  it("gives Vite's public variables to code that reads them after loading", async () => {
    const env = ['import', 'meta', 'env'].join('.');
    const { start } = open({
      'app.js': `${XSTATE}createMachine({ context: () => ({ all: [${env}.DEV, ${env}.VITE_TOWN, ${env}.PIN ?? null] }) });`,
      '.env': 'VITE_TOWN=Oslo\nPIN=1234',
    });
    expect((await start()).context).toEqual({ all: [true, 'Oslo', null] });
  });

  it.each(['./other.js', './other'])(
    'offers the machines that a file creates, but not those of %s',
    async (other) => {
      const { start } = open({
        'app.js': `${XSTATE}import { make } from '${other}';
const hidden =
  make('made');
createActor(createMachine({ id: 'unnamed' }));
export const main = createMachine({}).provide({});`,
        'other.js': `${XSTATE}export const make = (id) => createMachine({ id }); make('foreign');`,
      });
      expect((await start()).machines).toEqual(['main', 'unnamed', 'hidden']);
    },
  );

  it('loads a barrel file whose members import from it', async () => {
    const { start } = open({
      'door.ts': `${XSTATE}import { all } from './lib'; export default createMachine({ context: { all } });`,
      'lib/index.ts': "export * from './parts';",
      'lib/parts/index.ts':
        "export * from 'xstate'; export * from './side'; export * from './all';",
      'lib/parts/side.ts': "export enum Side { Left = 'left' }",
      'lib/parts/all.ts':
        "import { Side, assign } from '..'; export const all = [Side.Left, typeof assign];",
    });
    expect((await start()).context).toEqual({ all: ['left', 'function'] });
  });

  it('enters a cycle where the app does if a re-export is read too early', async () => {
    const { start } = open({
      'door.js': `${XSTATE}export { width } from './size'; import { area } from './app';
        export const door = createMachine({ context: () => ({ area }) });`,
      'size.js': "import './app'; export const width = 2;",
      'app.js': "import { width } from './door'; export const area = width * 2;",
    });
    expect((await start()).context).toEqual({ area: 4 });
  });

  it('enters a cycle of imports where the app does', async () => {
    const { start } = open({
      'door.js': `${XSTATE}import './app'; export const door = createMachine({});`,
      'app.js': "import { door } from './door'; door.provide({});",
    });
    expect((await start()).machines).toEqual(['door']);
  });

  it.each([
    ['loads packages before an edit', ''],
    ["reloads a package that needs the user's code to run first", 'globalThis.polyfill.use();'],
  ])('%s', async (_, use) => {
    const app = (id) =>
      `${XSTATE}import './polyfill.js'; import 'large'; createMachine({ id: '${id}' });`;
    const { dir, file, start } = open({
      'app.js': app('old'),
      'polyfill.js': 'globalThis.polyfill = { use() {} };',
      'node_modules/large/package.json': '{ "type": "module", "main": "index.js" }',
      'node_modules/large/index.js': `import { appendFileSync } from 'node:fs';
        appendFileSync(new URL('loads', import.meta.url), '+'); ${use}`,
    });
    const loads = () => readFileSync(dir.file('node_modules/large/loads'), 'utf8');
    await start();
    await until(() => file.version() === 0 && loads() === '++');

    writeFileSync(dir.file('app.js'), app('edited'));
    expect(file.version()).toBe(1);
    expect((await start()).machines).toEqual(['edited']);
    expect(loads()).toBe(use ? '+++' : '++');
  });

  it('replaces the smallest import that fails, says why, and notices when it exists', async () => {
    const { dir, file, start } = open({
      'door.ts': `import { and, createMachine } from 'xstate';
        import { SHUT, volume, isLoud, WAIT } from './lib';
        import { PUSH } from './old.cjs';
        import { AJAR } from 'shared';
        import { Alert, defaults } from 'native';
        import { late } from './late';
        export default createMachine({
          id: Alert.id,
          context: { ...defaults, level: volume.level, late },
          initial: SHUT,
          states: {
            [SHUT]: {
              entry: Alert.alert,
              after: { [WAIT * 2]: AJAR },
              on: { [PUSH]: { guard: and([isLoud]), target: AJAR } },
            },
            [AJAR]: { invoke: { src: Alert.logic } },
          },
        });`,
      'lib/index.ts':
        "export * from './volume.svelte'; export * from './flow'; export * from './names';",
      'lib/volume.svelte.ts': 'export const volume = $state({}); export const WAIT = 5;',
      'lib/flow.js': 'export const isLoud = (level: number) => level > 1;',
      'lib/names.ts': "export const SHUT = 'shut';",
      'old.cjs': "require('absent')('debug'); exports.PUSH = require('./older.cjs').PUSH;",
      'older.cjs': "require('./throws.cjs'); exports.PUSH = 'push';",
      'throws.cjs': "throw new Error('No device');",
      'shared/package.json': '{ "type": "module", "main": "index.js" }',
      'shared/index.js': "import 'gone'; export const AJAR = 'ajar';",
      'node_modules/native/package.json': '{}',
      'node_modules/native/index.js': "throw new Error('No bridge');",
    });
    const { replaced, context, chart, active } = await start();
    expect(replaced).toEqual(
      [
        /^'.\/volume.svelte' in \S*index.ts: ReferenceError: \$state is not defined. .* volume, WAIT.$/,
        /^'.\/flow' in .* isLoud.$/,
        /^'absent' in \S*old.cjs/,
        /^'.\/throws.cjs' in \S*older.cjs: No device.$/,
        /^'gone' in \S*index.js/,
        /^'native' in \S*door.ts: No bridge/,
        /^'.\/late'/,
      ].map((line) => expect.stringMatching(line)),
    );
    expect([active, context.level]).toEqual([['shut'], '(any volume.level)']);
    expect(chart.root.states[0].transitions.map(({ label }) => label)).toEqual([
      'push [and(<isLoud>)]',
      'after NaN',
    ]);
    const steps = [{ transition: '' }, { transition: 'shut|push|0' }];
    expect(await file.replay({ steps })).toMatchObject({
      active: ['ajar'],
      skipped: [],
      problems: [null, null],
    });

    writeFileSync(dir.file('late.ts'), 'export const late = 7;');
    expect(file.version()).toBe(1);
    expect((await start()).context.late).toBe(7);
  });

  it('refuses a machine whose states or events come from a placeholder, and only that one', () => {
    const configs = [
      '{ states: { [X.a]: {} } }',
      '{ on: { [`${X}.done`.toUpperCase()]: {} } }',
      '{ initial: X, states: { a: {} } }',
      '{ on: { go: X.a } }',
      '{ on: { go: { target: X.a } } }',
      '{ on: { go: `.${X.a}` } }',
      '{ invoke: { src: "a", onDone: [{ target: [X.a] }] } }',
      '{ states: { ...X } }',
      '{ states: { ...all } }',
      '{ states: { a: { ...X.make() } } }',
      '{ states: { a: X } }',
      '{ after: { ...X } }',
      '{ on: Object.fromEntries(X.map((name) => [name, {}])) }',
      '{ on: ((on) => (X.forEach((name) => (on[name] = {})), on))({}) }',
      '{ entry: raise({ type: X.go }) }',
      '{ entry: "go" }, { actions: { go: raise({ type: X.go }) } }',
      '{ on: { go: { guard: not(stateIn({ a: X.b })) } } }',
      '{ on: { [built.go]: {} } }',
    ];
    const head = `import { createMachine, not, raise, stateIn } from 'xstate';
      import { X } from './barrel.js'; import * as all from 'absent'; import { built } from 'virtual:x';
      import { Y } from 'innocent'; Y.use();`;
    const { dir } = open({
      ...Object.fromEntries(
        configs.map((config, at) => [`${at}.js`, `${head}\ncreateMachine(${config});`]),
      ),
      'two.js': `${head}\nexport const bad = createMachine(${configs[1]}), good = createMachine({});`,
      'barrel.js': "export * from './inner.js';",
      'inner.js': "export * from 'absent';",
    });

    const names = [...configs.keys().map((at) => `${at}.js`), 'two.js#good'];
    const blamed = loadAll(dir, names, true).map((text) =>
      text.replace(/^The machine takes .*\n('.*?') in .*$/, '$1'),
    );
    expect(blamed).toEqual([...configs.slice(1).map(() => "'absent'"), "'virtual:x'", 'good']);
  });

  it("keeps the errors of the machine's own file, and a fallback for an import", () => {
    const { dir } = open({
      'typo.js': `${XSTATE}import 'absent'; createMachine({ context: { limit: LIMTI } });`,
      'fallback.ts': `${XSTATE}enum Id { Own = 'own' }
        const { id } = await import('absent').catch(() => ({ id: Id.Own }));
        createMachine({ id, states: { [id]: {} }, initial: id });`,
    });
    expect(loadAll(dir, ['typo.js', 'fallback.ts'], true)).toEqual([
      'Loading typo.js failed.',
      'own',
    ]);
  });

  it('replaces only files that need a browser for a test or a check', () => {
    const { dir } = open({
      'absent.js': "import './api';",
      'api.js': "import '@/absent';",
      'runes.js': `${XSTATE}import './volume.js'; createMachine({});`,
      'volume.js': '$state(1);',
      'door.js': `${XSTATE}import './app'; export const door = createMachine({}); document.title = '';`,
      'app.js': "import 'router';",
      'node_modules/router/index.js': 'document.defaultView;',
      'node_modules/router/package.json': '{}',
    });
    expect(loadAll(dir, ['absent.js', 'runes.js', 'door.js'], false)).toEqual([
      "Loading absent.js failed at the import of '@/absent' in api.js.",
      "Loading runes.js failed at the import of './volume.js' in runes.js.",
      'door',
    ]);
  });

  it('uses its own XState in a project without packages, unless that asks for another version', () => {
    using dir = scratch();
    for (const major of [4, 5, 6]) {
      mkdirSync(dir.file(`${major}`));
      writeFileSync(dir.file(`${major}/package.json`), `{"dependencies":{"xstate":"^${major}.0"}}`);
      writeFileSync(dir.file(`${major}/a.mjs`), `${XSTATE}export const door = createMachine({});`);
    }
    // An early alpha has every field of a machine of XState 5, except `__xstatenode`.
    const alpha = '{ config: {}, transition() {}, idMap: new Map(), root: { states: {} } }';
    writeFileSync(dir.file('alpha.mjs'), `export default ${alpha};`);

    expect(loadAll(dir, ['5/a.mjs', '4/a.mjs', '6/a.mjs', 'alpha.mjs'], true)).toEqual([
      'door',
      '4/a.mjs uses XState 4, which is not supported.',
      '6/a.mjs uses XState 6, which is not supported yet.',
      'alpha.mjs uses XState 6, which is not supported yet.',
    ]);
  });

  it('opens the machines of functions and classes, without calling them', async () => {
    const { file } = open({
      'app.ts': `${XSTATE}const quit = () => process.exit(7);
        export function makeDoor({ api, limit = 3 }, options: { id: string; waitMs: number }) {
          const connection = quit();
          const shut = { entry: [api.log, () => connection.send()], after: { [options.waitMs]: 'open' } };
          return createMachine({ id: options.id, context: { limit }, initial: 'shut', states: { shut, open: {} } });
        }
        const useLamp = (initial) => createMachine({ initial: initial ?? 'off', states: { off: {} } });
        export class Till {
          #float = 5;
          constructor(private bank) { quit(); }
          #states() { return { idle: { on: { pay: { guard: this.bank.isOpen } } } }; }
          build() { return createMachine({ context: { float: this.#float }, initial: 'idle', states: this.#states() }); }
        }`,
    });
    const start = (machine) => file.replay({ machine, steps: [{ transition: '' }] });

    expect(await start('makeDoor')).toMatchObject({
      machines: ['makeDoor', 'useLamp', 'Till'],
      active: ['shut'],
      context: { limit: 3 },
    });
    expect(await start('useLamp')).toMatchObject({ active: ['off'] });
    expect(await start('Till')).toMatchObject({ active: ['idle'], context: { float: 5 } });
  });

  it('shows how to call a factory that needs real arguments', async () => {
    const { start } = open({
      'app.js': `${XSTATE}export const makeDoor = (next) => createMachine({ on: { go: '#' + next.id } });`,
    });
    await expect(start()).rejects.toMatchObject({ hint: expect.stringContaining('= makeDoor(') });
  });

  it.each(['', 'enum Needs { Compiler }'])("defines a bundler's constants: %j", async (more) => {
    const { start } = open({
      'app.ts': `${XSTATE}${more}\ncreateMachine({ context: () => ({ all: [__DEV__, __TEST__, TOWN] }) });`,
      'vite.config.ts':
        "export default { define: { __TEST__: 'false', TOWN: JSON.stringify('Oslo') } };",
    });
    expect((await start()).context).toEqual({ all: [true, false, 'Oslo'] });
  });

  it("creates JSX elements with the project's React", async () => {
    const { start } = open({
      'app.jsx': `${XSTATE}createMachine({ context: { page: <><b /></> } });`,
      'node_modules/react/index.js':
        "module.exports = { Fragment: 'all', createElement: (type, _, inner) => `${type}(${inner ?? ''})` };",
      'node_modules/react/package.json': '{}',
    });
    expect((await start()).context).toEqual({ page: 'all(b())' });
  });

  it('replaces an imported file in which a package needs a browser', async () => {
    const { start } = open({
      'door.js': `${XSTATE}import { router } from './app'; export const door = createMachine({ entry: () => router.go() });`,
      'app.js': "import { createRouter } from 'router'; export const router = createRouter();",
      'node_modules/router/index.js': 'exports.createRouter = () => document.defaultView;',
      'node_modules/router/package.json': '{}',
    });
    expect((await start()).machines).toEqual(['door']);
  });

  it('names a type of file that it cannot load', async () => {
    const { start } = open({ 'App.vue': '<script></script>' });
    await expect(start()).rejects.toThrow('.vue files are not supported');
  });
});
