/** @module-tag slow */
import { readFileSync } from 'node:fs';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { assign, createMachine, fromPromise, raise, sendTo, setup, spawnChild } from 'xstate';
import { replaySteps } from '../../../../runtime/library/inspector/stepper/replay-steps.ts';
import { modelTests, testMachine } from '../../../../runtime/library/testing/index.ts';
import { testModels } from '../../../../runtime/library/testing/test-machine.ts';
import { scratch } from '../../../support/scratch.ts';

let warnings: string[];
beforeEach(() => {
  warnings = [];
  vi.spyOn(process, 'emitWarning').mockImplementation((text) => void warnings.push(String(text)));
});
afterEach(() => void vi.restoreAllMocks().unstubAllEnvs());

async function failuresOf(machine, options?) {
  const failures = [];
  for (const { run } of modelTests(machine, options).cases)
    await run().catch((error) => failures.push(error.message));
  return failures;
}

const idleSystem = () => ({ apply() {}, check() {} });
const count = assign({ n: ({ context }) => context.n + 1 });
const notBad = { 'not bad': (state) => !state.hasTag('bad') };
const bad = { id: 'bad', tags: 'bad' };
const chart = (a, more = {}) =>
  createMachine({
    id: 'm',
    context: { n: 0 },
    initial: 'a',
    states: { a, bad, ok: { id: 'ok' }, ...more },
  });
const ticking = (ms) => ({
  initial: 't',
  states: { t: { after: { [ms]: { target: 't', reenter: true, actions: count } } } },
});

describe('a failure', () => {
  const reminding = chart({ after: { 50: 'ok' }, ...ticking(10) });
  const atMost = (max) => ({ few: ({ context }) => context.n <= max });

  it('is reported only if the timers allow its path', async () => {
    for (const [max, length] of [
      [3, 1],
      [4, 0],
    ]) {
      const always = atMost(max);
      expect(await failuresOf(reminding, { always })).toHaveLength(length);
      expect(
        await failuresOf(reminding, { always: { few: async (state) => always.few(state) } }),
      ).toHaveLength(length);
      expect(testMachine(reminding, { always }).failures).toHaveLength(length);
    }
    expect(() => modelTests(reminding, { always: atMost(3), sut: idleSystem })).toThrow('"few"');
    expect(await failuresOf(reminding, { always: atMost(4), sut: idleSystem })).toEqual([]);
    expect(warnings).toEqual([]);
  });

  it.each([
    [
      'a delayed event',
      chart({
        entry: raise({ type: 'leave' }, { delay: 5 }),
        on: { leave: 'ok' },
        after: { 10: 'bad' },
      }),
    ],
    [
      'a message to itself',
      chart({
        entry: sendTo(({ self }) => self, { type: 'leave' }),
        on: { leave: 'ok', go: 'bad' },
      }),
    ],
    [
      'the date',
      chart({
        entry: assign({ n: () => Date.now() }),
        after: { 10: [{ guard: ({ context }) => Date.now() > context.n, target: 'ok' }, 'bad'] },
      }),
    ],
  ])('is not reported if %s prevents it', async (_, machine) => {
    expect(await failuresOf(machine, { always: notBad })).toEqual([]);
  });

  const racing = (outerMs) =>
    chart({
      after: { [outerMs]: { guard: ({ context }) => context.n > 0, target: 'bad' } },
      initial: 'x',
      states: { x: { on: { go: 'y' } }, y: { entry: count, after: { 5: '#ok' } } },
    });
  it.each([
    ['needs an event to arrive late', racing(100), 'go → a.y'],
    [
      'needs a short timer to fire many times',
      chart({
        after: { 600_000: 'bad' },
        initial: 't',
        states: { t: { after: { 1_000: { target: 't', reenter: true } } } },
      }),
      '\n  …\n',
    ],
    [
      'has a shorter path that cannot happen',
      chart({ after: { 1: 'b', 2: 'c' } }, { b: { on: { go: 'c' } }, c: { on: { push: 'bad' } } }),
      'go → c',
    ],
  ])('is reported with its real path if it %s', async (_, machine, text) => {
    expect(await failuresOf(machine, { always: notBad })).toEqual([expect.stringContaining(text)]);
  });

  const systemThatFailsIn = (value) => () => ({
    apply() {},
    check: (state) => expect(state.value).not.toBe(value),
  });

  it('is found by every kind of test if only its shortest path cannot happen', async () => {
    const machine = chart(
      { after: { 1: 'b', 2: 'c' } },
      { b: { on: { go: 'c' } }, c: { on: { push: 'bad' } } },
    );
    const events = [{ type: 'go' }, { type: 'push' }];
    const late = { 'not bad': async (state) => !state.hasTag('bad') };
    const realPath = [expect.stringMatching(/go[^]*push/)];

    expect(await failuresOf(machine, { sut: systemThatFailsIn('bad') })).toEqual(realPath);
    expect(await failuresOf(machine, { always: late })).toEqual(realPath);
    expect(() => modelTests(machine, { always: notBad, sut: idleSystem })).toThrow(/go[^]*push/);
    const { failures } = testMachine(machine, { always: notBad, events, guess: false });
    expect(failures.map(({ mermaid }) => mermaid)).toEqual(realPath);
    const { lateFailures } = testModels(machine, { always: late, events, guess: false });
    expect((await lateFailures()).map(({ mermaid }) => mermaid)).toEqual(realPath);
    expect(warnings).toEqual([]);
  });

  it('of a system counts in a step that the machine sends to itself', async () => {
    const entry = (type) => sendTo(({ self }) => self, { type });
    const machine = chart(
      { on: { go: 'b' } },
      {
        b: { entry: entry('one'), on: { one: 'c' } },
        c: { entry: entry('two'), on: { two: 'ok' } },
      },
    );
    expect(await failuresOf(machine, { sut: systemThatFailsIn('ok') })).toHaveLength(1);
    expect(warnings).toEqual([]);
  });

  it('is reported if its message has an id that differs between runs', async () => {
    let id = '';
    const fail = () => {
      throw new Error(`There is no order ${(id = id === 'a' ? 'b' : `${id}c`)}.`);
    };
    const machine = chart({ on: { go: 'ok', cancel: { actions: assign(fail) } } });
    expect(await failuresOf(machine)).toEqual([expect.stringContaining('There is no order')]);
  });

  it('names the custom actions and children that its replay has left out', async () => {
    const machine = chart({
      entry: ['connect', sendTo('worker', { type: 'start' })],
      invoke: [
        { id: 'worker', src: createMachine({}) },
        { id: 'fetch', src: fromPromise(async () => {}) },
      ],
      after: { 10: { target: 'bad', actions: () => {} } },
    });
    expect(await failuresOf(machine, { always: notBad })).toEqual([
      expect.stringMatching(/: the action connect, the actor worker, an inline action\.$/m),
    ]);
  });

  it('becomes a warning if it depends on a child that does not run', async () => {
    const child = createMachine({ context: { user: null } });
    const name = ({ self }) => self.getSnapshot().children.child.getSnapshot().context.user.name;
    const machine = chart({
      invoke: { id: 'child', src: child },
      entry: sendTo('child', { type: 'load' }),
      on: { show: { actions: assign({ name }) }, go: 'ok' },
    });

    expect(await failuresOf(machine)).toEqual([]);
    expect(warnings).toEqual([expect.stringContaining('its child child')]);
  });

  it('becomes a warning if its path starts two actors with one system id', async () => {
    const twin = spawnChild(createMachine({}), { systemId: 'twin', id: ({ event }) => event.type });
    const machine = chart({ entry: twin, on: { go: { target: 'bad', actions: twin }, end: 'ok' } });

    expect(await failuresOf(machine, { always: notBad, guess: false })).toEqual([]);
    expect(warnings).toEqual([expect.stringContaining('system id twin')]);
  });

  it('is replayed without effects', async () => {
    const effect = vi.fn();
    const work = fromPromise(async () => effect());
    const entry = [effect, assign({ job: ({ spawn }) => spawn(work) })];
    const machine = chart({ entry, invoke: { src: work, onDone: 'bad' } });

    expect(await failuresOf(machine, { always: notBad })).toHaveLength(1);
    expect(effect).not.toHaveBeenCalled();
  });
});

describe('a change in place', () => {
  it.each([
    ['a search', {}],
    ['a system under test', { sut: idleSystem, events: [{ type: 'add' }] }],
  ])('is a warning in %s, and leaves the machine as it was', async (_, options) => {
    const context = { items: [] };
    const add = {
      guard: ({ context }) => context.items.length < 2,
      actions: assign(({ context }) => (context.items.push(1), {})),
    };

    expect(await failuresOf(createMachine({ id: 'cart', context, on: { add } }), options)).toEqual(
      [],
    );
    expect(warnings).toEqual([expect.stringContaining('add changes context.items in place')]);
    expect(context).toEqual({ items: [] });
  });
});

describe("a value in a guard's params", () => {
  const guarded = (check, params, b = {}) =>
    setup({ guards: { check } }).createMachine({
      context: {},
      initial: 'a',
      states: { a: { on: { go: { guard: { type: 'check', params }, target: 'b' } } }, b },
    });
  const isCode = ({ event }, params) => event.code === params.code;

  it.each([
    ['a field', isCode, { code: 'k-7' }],
    [
      'a renamed field',
      ({ event }, { limits: { exact: n } }) => event.n === n,
      { limits: { exact: 4711 } },
    ],
    ['a length', ({ event }, min) => event.name.trim().length >= min, 40],
    ['a list', ({ event }, { roles }) => roles.includes(event.role), { roles: ['owner'] }],
    [
      'a function',
      (_, { name, min }) => name.trim().length >= min,
      ({ event }) => ({ name: event.name, min: 40 }),
    ],
  ])('is found in %s', (_, check, params) => {
    expect(modelTests(guarded(check, params)).uncovered).toEqual([]);
    expect(modelTests(guarded(check, params), { sut: idleSystem }).uncovered).toEqual([]);
  });

  it.each([{}, { durable: true }])('leads to failing cases with %j', async (options) => {
    const on = { crash: { actions: assign({ id: ({ context }) => context.user.id }) } };
    const machine = guarded(
      isCode,
      { code: 'k-7' },
      { entry: assign({ notData: () => () => {} }), on },
    );

    expect(await failuresOf(machine, options)).toHaveLength('durable' in options ? 2 : 1);
    expect(warnings).toEqual([]);
  });
});

describe('startWith', () => {
  const router = (target?) =>
    createMachine({
      id: 'router',
      context: {},
      initial: 'idle',
      on: {
        login: { actions: assign({ next: ({ context }) => context.client.home }) },
        admin: { guard: () => false, target: '.admin' },
      },
      states: {
        idle: {
          on: { connect: { target, actions: assign({ client: ({ event }) => event.client }) } },
        },
        ready: {},
        admin: {},
      },
    });
  const startWith = ['connect'];

  it.each([undefined, 'ready'])(
    'begins every path, if its event has the target %s',
    async (target) => {
      using folder = scratch();
      vi.stubEnv('CI', '');
      const snapshot = { file: folder.file('router.behaviour') };
      vi.stubEnv('UPDATE_SNAPSHOTS', '1');

      expect(await failuresOf(router(target))).toHaveLength(1);
      expect(await failuresOf(router(target), { startWith, snapshot })).toEqual([]);
      const text = readFileSync(snapshot.file, 'utf8');
      expect(text).toContain('force (root): admin');
      expect(new Set(/^in idle #1\n(?:.+\n)+/m.exec(text)[0].match(/(?<=on )\w+/g))).toEqual(
        new Set(startWith),
      );
    },
  );

  it('applies to a system under test, and to the events that it must ignore', async () => {
    const firsts = new Set();
    const sut = () => {
      const applied = [];
      return { apply: ({ type }) => void firsts.add((applied.push(type), applied[0])), check() {} };
    };
    const events = [{ type: 'login' }, { type: 'admin' }, { type: 'connect', client: {} }];

    expect(await failuresOf(router(), { startWith, sut, events })).toEqual([]);
    expect(firsts).toEqual(new Set(startWith));
    expect(testMachine(router(), { startWith, events }).failures).toEqual([]);
  });

  it('lets actors finish until a state handles the event', () => {
    const machine = chart(
      { invoke: { src: fromPromise(async () => {}), onDone: 'b' }, on: { early: 'bad' } },
      { b: { on: { connect: 'ok' } } },
    );
    expect(modelTests(machine, { startWith }).uncovered).toEqual(['a: early']);
  });

  it('applies to the stepper', () => {
    const walk = (...ids) =>
      replaySteps(new Map([['it', router()]]), {
        startWith,
        steps: ['', ...ids].map((transition) => ({ transition })),
      });

    expect(walk('|login|0')).toMatchObject({
      due: 'idle|connect|0',
      problems: [null, expect.stringContaining('connect')],
    });
    expect(walk('idle|connect|0', '|login|0')).toMatchObject({
      problems: [null, null, null],
      skipped: [],
    });
  });

  it.each([[['conect']], ['connect']])('rejects %j', (wrong) => {
    expect(() => modelTests(router(), { startWith: wrong })).toThrow(
      expect.objectContaining({ code: 'MESH_ERR_CHART_MODEL' }),
    );
  });
});
