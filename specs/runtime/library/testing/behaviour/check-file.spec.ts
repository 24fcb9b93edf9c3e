import { hash, randomBytes, randomInt } from 'node:crypto';
import { existsSync, readFileSync, writeFileSync } from 'node:fs';
import { pathToFileURL } from 'node:url';
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { assign, createMachine, fromPromise } from 'xstate';
import { modelTests } from '../../../../../runtime/library/testing/index.ts';
import { scratch } from '../../../../support/scratch.ts';

let file: string;
beforeEach(() => {
  const folder = scratch();
  file = folder.file('new/m.behaviour');
  return folder[Symbol.dispose];
});
afterEach(() => vi.unstubAllEnvs());

/** The errors of the failing cases. The environment overrides the mode of the runner of this spec. */
async function test(CI, machine, options?) {
  vi.stubEnv('CI', CI).stubEnv('UPDATE_SNAPSHOTS', '1');
  const errors = [];
  for (const { run } of modelTests(machine, { snapshot: { file: pathToFileURL(file) }, ...options })
    .cases)
    await run().catch((error) => errors.push(error));
  return errors;
}
const compare = (machine, options?) => test('true', machine, options);
async function write(machine, options?) {
  expect(await test('', machine, options)).toEqual([]);
  return readFileSync(file, 'utf8');
}

const SIZES = { small: { width: 1 } };
const DEFAULT_SIZE = 'small';

/** No search finds such an error. */
const isLocked = ({ code }) => hash('sha1', String(code)).startsWith('10c4ed');
const login = ({
  limit = 2,
  wait = 1_000,
  onError = 'out',
  locked = 'locked',
  guard,
  reset = { error: null },
  more,
  leave = 'out',
} = {}) =>
  createMachine(
    {
      context: { tries: 0, error: null },
      initial: 'out',
      states: {
        out: {
          on: {
            submit: { guard: guard ?? (({ context }) => context.tries < limit), target: 'asking' },
          },
        },
        asking: {
          entry: assign({ tries: ({ context }) => context.tries + 1, ...reset }),
          invoke: {
            src: 'ask',
            onDone: 'inside',
            onError: [{ guard: ({ event }) => isLocked(event.error), target: locked }, onError],
          },
          after: { [wait]: 'out' },
        },
        [locked]: { on: { unlock: leave } },
        inside: { on: { leave: 'out', ...more } },
      },
    },
    {
      actors: { ask: fromPromise(() => expect.fail('An effect ran.')) },
      guards: { canTry: (args) => args.context.tries <= 1 },
    },
  );

const storing = (value, b = {}) =>
  createMachine({
    context: { user: null },
    initial: 'a',
    states: { a: { on: { go: { target: 'b', actions: assign({ value }) } } }, b },
  });

describe('modelTests with a behaviour file', () => {
  it.each([
    ['a failed login that counts', { onError: 'inside' }, '- → out\n  + → inside'],
    ['another limit', { limit: 3 }, '- ignored\n  + → asking'],
    ['another delay', { wait: 7_000 }, '+ timer after 7 s'],
    ['a dropped reset', { reset: {} }, '- error = null'],
    ['a change behind a forced guard', { leave: 'inside' }, 'on unlock with <event> (forced)'],
    [
      'a new transition',
      { more: { lock: 'locked' } },
      'No stored step takes inside: lock → locked',
    ],
    [
      'a new guard',
      { more: { leave: { guard: () => true, target: 'out' } } },
      'the guard of inside: leave',
    ],
  ])('notices %s, and its removal after an update', async (_, change, text) => {
    const code = 'MESH_ERR_CHART_BEHAVIOUR_CHANGED';
    await write(login());
    expect(await compare(login(change))).toMatchObject([
      { code, message: expect.stringContaining(text) },
    ]);

    expect(await write(login(change))).not.toContain('not reached');
    expect(await compare(login(change))).toEqual([]);
    expect(await compare(login())).toMatchObject([{ code }]);
  });

  it('notices a higher limit in a guard that also checks the event', async () => {
    const limited = (limit) =>
      login({ guard: ({ context, event }) => context.tries < limit && event.cents > 50 });
    await write(limited(5));

    expect(await compare(limited(6))).toMatchObject([
      { message: expect.stringContaining('- ignored\n  + → asking') },
    ]);
  });

  it('changes only the lines that an edit concerns, and keeps CRLF', async () => {
    const text = (await write(login())).replaceAll('\n', '\r\n');
    writeFileSync(file, text);

    expect(await write(login({ guard: 'canTry' }))).toBe(text);
    expect(await write(login({ locked: 'barred' }))).toBe(text.replaceAll('locked', 'barred'));
    expect(
      (await write(login({ more: { quit: 'out' } }))).replace('  on quit\r\n    → out\r\n', ''),
    ).toBe(text);
    expect(await write(login())).toBe(text);
  });

  it('writes no file in CI, and never overwrites a damaged one', async () => {
    const refused = [{ code: 'MESH_ERR_CHART_BEHAVIOUR_FILE' }];
    expect(await compare(login())).toMatchObject(refused);
    expect(existsSync(file)).toBe(false);

    writeFileSync(file, `${await write(login())}=======`);
    expect(await test('', login())).toMatchObject(refused);
  });

  it('checks no invariant in a forced step', async () => {
    const always = { 'is not locked': (state) => !state.matches('locked') };
    expect(await write(login(), { always })).toContain('in locked #1 (forced)');
  });

  it('stores neither secrets nor values that differ between runs', async () => {
    let count = 0;
    const machine = storing(({ event }) => [event.key, Date.now() - event.at], {
      entry: assign(() => ({ [`item${++count}`]: 1 })),
    });
    const options = (key) => {
      vi.stubEnv('API_KEY', key);
      return { events: [{ type: 'go', key, at: 0 }] };
    };

    expect(await write(machine, options('first-secret'))).not.toContain('first-secret');
    expect(await compare(machine, options('other-secret'))).toEqual([]);
  });

  it.each([
    ['randomInt', () => randomInt(5, 1_000)],
    ['randomBytes', () => randomBytes(4).readInt32BE()],
    ['getRandomValues', () => crypto.getRandomValues(new Uint32Array(1))[0]],
  ])('repeats the numbers of %s, but only within a step', async (_, draw) => {
    expect(await write(storing(draw))).toMatch(/value = -?\d+\n/);
    expect(await compare(storing(draw))).toEqual([]);
    expect(new Set(Array.from({ length: 20 }, draw)).size).toBeGreaterThan(1);
  });

  it.each([
    ['an assign that changes nothing yet', { leave: {} }, '- recomputes players'],
    ['a transition before an eventless one', {}, '+ only eventless transitions'],
  ])('notices the loss of %s', async (_, changed, text) => {
    const table = (on) =>
      createMachine({
        context: { players: [] },
        initial: 'open',
        states: {
          open: { on, always: { guard: ({ event }) => event.type === 'leave', target: 'shut' } },
          shut: {},
        },
      });
    const players = ({ context, event }) => context.players.filter((id) => id !== event.id);

    await write(table({ leave: { actions: assign({ players }) } }));
    expect(await compare(table(changed))).toMatchObject([
      { message: expect.stringContaining(text) },
    ]);
  });

  it('moves a sample with the real time to the fixed clock', async () => {
    const events = [{ type: 'go', at: Date.now() - 3_600_000 }];
    expect(
      await write(
        storing(({ event }) => Date.now() - event.at < 4e6 && Date.now() > event.at),
        { events },
      ),
    ).toContain('value = true');
  });

  const loaded = (start, value) =>
    createMachine({
      context: { start, size: SIZES.small, value: 0 },
      on: { go: { actions: assign({ value }) } },
    });

  it.each([
    ['number', (ms) => ms],
    ['Date', (ms) => new Date(ms)],
    ['ISO string', (ms) => new Date(ms).toISOString()],
  ])('moves the load time in a literal context to the fixed clock: %s', async (_, form) => {
    const age = ({ context }) => [
      Date.now() - +new Date(context.start),
      context.size === SIZES.small,
    ];
    const start = form(Date.now() - 7);
    const machine = loaded(start, age);
    expect(await write(machine)).toContain('value = [0, true]');
    expect(machine.config.context.start).toBe(start);
    expect(await compare(loaded(form(Date.now()), age))).toEqual([]);
    expect(await compare(loaded(form(Date.now()), () => 1))).toHaveLength(1);
  });

  it('keeps a fixed date in a literal context, even a recent one', async () => {
    const yesterday = Date.now() - 86_400_000;
    expect(await write(loaded(yesterday, () => 1))).toContain(`start = ${yesterday}`);
  });

  it('accepts a file that was recorded with the real time in a literal context', async () => {
    const isAhead = ({ context }) => context.start !== Date.now();
    const text = (await write(loaded(Date.now(), isAhead)))
      .replace(/start = \d+/, 'start = (now)')
      .replace(/value = false|recomputes value/g, 'value = true');
    writeFileSync(file, text);
    expect(await compare(loaded(Date.now(), isAhead))).toEqual([]);
    expect(await compare(loaded(Date.now(), () => 1))).toHaveLength(1);
  });

  const boxFor = (code) => (isLocked({ code }) ? { litres: 5 } : undefined);
  const using = { always: { guard: ({ context }) => context.value.tool.length > 0, target: 'a' } };

  it.each([
    ['at once', storing(({ event }) => boxFor(event.size).litres)],
    ['later', storing(({ event }) => boxFor(event.size), using)],
  ])('forces a step whose guess throws %s, and fails if it is a sample', async (_, machine) => {
    expect(await write(machine)).toContain('force past errors');
    expect(await compare(machine, { events: [{ type: 'go', size: 'huge' }] })).toHaveLength(1);
  });

  it.each([
    ['a false value', storing(({ event }) => (event.ok ? event.reply : {}), using)],
    ['a true value', storing(({ event }) => (event.failed ? {} : { tool: '' }), using)],
    ['a flag', storing(({ event }) => (event.isOk ? event.reply : undefined), using)],
    ['another status', storing(({ event }) => (event.status === 'ok' ? { tool: '' } : {}), using)],
    ['a limit', storing(({ event }) => (event.count > 50 ? {} : { tool: '' }), using)],
    ['null', storing(({ context, event }) => event.id + context.user.id)],
    ['a misspelt field', storing(({ context, event }) => event.id + context.usr.id)],
  ])('fails on a crash after %s, as it does without a file', async (_, machine) => {
    const crash = [{ message: expect.stringContaining('Cannot read properties') }];
    expect(await test('', machine)).toMatchObject(crash);
    expect(await test('', machine, { snapshot: undefined })).toMatchObject(crash);
  });

  const player = (type, more?) =>
    createMachine({
      context: { video: null },
      on: {
        [type]: { actions: assign({ video: ({ event }) => event.video }) },
        play: { actions: assign({ title: ({ context }) => context.video.title }) },
        ...more,
      },
    });

  it.each(['INIT', 'Set videoRef'])(
    'fails on a crash before %s, unless it is in startWith',
    async (type) => {
      expect(await test('', player(type))).toMatchObject([
        { message: expect.stringContaining('`startWith`') },
      ]);
      expect(await write(player(type), { startWith: [type] })).not.toContain('throws');
    },
  );

  it('guesses data that the machine clones', async () => {
    const machine = storing(({ event }) => structuredClone(event.order).buyer.address.town.trim());
    expect(await test('', machine, { snapshot: undefined })).toEqual([]);
  });

  it.each(['name', 'seatId'])('picks an item by %s, and shows what changes in it', async (key) => {
    const hall = (price) =>
      createMachine({
        context: { seats: Array.from({ length: 20 }, (_, id) => ({ id, name: `A${id}` })) },
        on: {
          book: {
            actions: assign(({ context, event }) => ({
              seats: context.seats.map((seat) =>
                (seat[key] ?? seat.id) === event[key] ? { ...seat, price } : seat,
              ),
            })),
          },
        },
      });

    await write(hall(5));
    expect(String(await compare(hall(6)))).toContain(
      '+ seats = as before, except [0]: { id: 0, name: "A0", price: 6 }',
    );
  });

  it('says why a forced transition is uncovered', () => {
    const why = (options?) => modelTests(login(), options).whyUncovered['locked: unlock'];
    expect(why({ snapshot: { file } })).toContain('forced step');
    expect(why()).not.toContain('forced step');
  });

  it('starts a machine whose input works only if a field is left out', async () => {
    const machine = createMachine({
      context: ({ input }) => ({ id: input.id, width: SIZES[input.size ?? DEFAULT_SIZE].width }),
      on: { go: {} },
    });
    expect(await write(machine)).toMatch(/start with \{ id: "id-1"(, size: null)? \}\n/);
  });

  it('writes no file for a machine that cannot start', async () => {
    const machine = createMachine({ context: ({ input }) => expect.fail(`no ${input.name}`) });
    expect(await test('', machine)).toMatchObject([{ code: 'MESH_ERR_CHART_MODEL' }]);
    expect(existsSync(file)).toBe(false);
  });

  it.each([
    { snapshot: 'a' },
    { snapshot: { file: 'a', omit: 'b' } },
    { snapshot: { file: 'a' }, sut: () => ({}) },
  ])('rejects %j', (options) => {
    expect(() => modelTests(login(), options)).toThrow(
      expect.objectContaining({ code: 'MESH_ERR_CHART_MODEL' }),
    );
  });
});
