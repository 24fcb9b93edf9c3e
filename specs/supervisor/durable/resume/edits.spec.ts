/** Edits to the state in which an actor is stored, without `meta.renamed` or `migrate`. */
import { assign, createMachine, emit, fromPromise, spawnChild } from 'xstate';
import { describe, expect, it } from 'vitest';
import type { ResumeOptions } from '../../../../supervisor/index.ts';
import { afterCrash, durable, program } from '../../../support/durable-world.ts';
import { MemoryJournal } from '../../../support/memory-journal.ts';
import { never } from '../../../support/supervised.ts';
import { VirtualClock } from '../../../support/virtual-clock.ts';

/** The configuration of the state `waiting`, and the actors and delays in `setup`. */
type Release = Record<string, unknown> & { actors?: object; delays?: object };
interface Paid {
  readonly event: { readonly payment: { readonly cents: number } };
}

let clock = new VirtualClock();
let happened: string[] = [];
const log = (what: string) => () => void happened.push(`${what} at ${clock.now()}`);
const remind = { actions: log('reminded') };
const call = (name: string) => fromPromise(async () => log(name)());
const expired = '#order.expired';
const child = (state: string) => createMachine({ initial: state, states: { [state]: {} } });

const order = ({ actors, delays, ...waiting }: Release) =>
  createMachine(
    {
      id: 'order',
      initial: 'open',
      states: { open: { on: { pay: 'waiting' } }, waiting, expired: { entry: log('expired') } },
    } as never,
    { actors, delays } as never,
  );

/** The actor enters `waiting` at 0 ms, and the release follows at 1000 ms. Returns what happens then. */
async function outcomeOf(before: Release, after: Release, options?: Partial<ResumeOptions>) {
  const resume = { from: 'snapshot', ...options } as const;
  const journal = new MemoryJournal();
  clock = new VirtualClock(0);
  const first = await program(journal, [durable(order(before), resume)], { clock });
  await first.tree.sendDurably('root/a', { type: 'pay', payment: { cents: 1 } });
  await clock.advance(1000);
  [clock, happened] = [new VirtualClock(1000), []];
  await using world = await program(afterCrash(journal), [durable(order(after), resume)], {
    clock,
  });
  await clock.advance(9000);
  return [...world.told('set_aside', 'quarantine', 'crash'), ...happened];
}

const expiry = { after: { 3000: expired } };
const twoTimers = { after: { 500: remind, 3000: expired } };
const inSubstate = (a: object) => ({ initial: 'a', states: { a } });
const regions = (a: object, b: object) => ({ type: 'parallel', states: { a, b } });
const invoking = (src: string, more?: object) => ({
  invoke: { src, ...more },
  actors: { [src]: call(src) },
});
const running = (src: string, logic: unknown = never) => ({
  invoke: { src },
  actors: { [src]: logic },
});
const busyChild = createMachine(
  { invoke: { src: 'quote' }, after: { 500: remind } },
  { actors: { quote: call('quote') } },
);
const withAlways = (always: object): [Release, Release] => [
  { always },
  { always, ...inSubstate({}) },
];

describe('an unambiguous edit', () => {
  it.each<[string, Release, Release, string[]]>([
    [
      'two running timers get new delays',
      { after: { 1500: remind, 3000: expired } },
      { after: { 2000: remind, 4000: expired } },
      ['reminded at 2000', 'expired at 4000'],
    ],
    [
      'a fired and a running timer get new delays',
      twoTimers,
      { after: { 2000: remind, 4000: expired } },
      ['expired at 4000'],
    ],
    [
      'a delay changes and a reminder is added',
      expiry,
      { after: { 500: remind, 4000: expired } },
      ['reminded at 1500', 'expired at 4000'],
    ],
    [
      'a delay changes and a reminder is removed',
      twoTimers,
      { after: { 4000: expired } },
      ['expired at 4000'],
    ],
    [
      'an expiry replaces a fired reminder',
      { after: { 500: remind } },
      expiry,
      ['expired at 4000'],
    ],
    ['the expiry is removed', expiry, {}, []],
    [
      'a number becomes a named delay',
      expiry,
      { after: { grace: expired }, delays: { grace: 5000 } },
      ['expired at 5000'],
    ],
    [
      'a number becomes a computed delay',
      expiry,
      { after: { grace: expired }, delays: { grace: () => 5000 } },
      ['expired at 3000'],
    ],
    [
      'two numbers become named delays',
      twoTimers,
      { after: { grace: expired, soon: remind }, delays: { soon: 500, grace: 3000 } },
      ['expired at 3000'],
    ],
    [
      'a machine that makes a call and sets a timer is invoked',
      {},
      running('a', busyChild),
      ['quote at 1000', 'reminded at 1500'],
    ],
    ['a timer moves into a substate', expiry, inSubstate(expiry), ['expired at 3000']],
    [
      'one region loses a timer and another gains one',
      regions({ after: { 3000: remind } }, {}),
      regions({}, expiry),
      ['expired at 4000'],
    ],
    ['a finished call is replaced', invoking('quote'), invoking('price'), []],
    ['a finished call becomes a machine', invoking('quote'), running('quote', child('a')), []],
    [
      'a finished call is replaced by one that leaves the state',
      invoking('quote'),
      invoking('price', { id: 'price', onDone: expired }),
      ['price at 1000', 'expired at 1000'],
    ],
    [
      'a call is replaced under a new ID, and its actor stays',
      running('quote'),
      { invoke: { id: 'price', src: 'price' }, actors: { quote: never, price: call('price') } },
      ['price at 1000'],
    ],
    [
      'the only call is removed',
      { ...running('a'), invoke: { src: 'a', onDone: expired } },
      {},
      [],
    ],
    [
      'the logic of a finished spawned actor is removed',
      { entry: spawnChild('quote', { id: 'quote' }), actors: { quote: call('quote') } },
      {},
      [],
    ],
    [
      'an `always` has a guard that would throw without its event',
      ...withAlways({ guard: ({ event }: Paid) => event.payment.cents > 5, target: expired }),
      [],
    ],
    [
      'an `always` has a guard that would pass without its event',
      ...withAlways({ guard: ({ event }: Paid) => !event.payment, target: expired }),
      [],
    ],
    [
      'an `always` has an action that reads its event',
      ...withAlways({
        guard: () => true,
        actions: emit(({ event }) => ({ type: 'paid', cents: event['payment'].cents })),
      }),
      [],
    ],
    [
      'an `always` that needs no event is added',
      {},
      { always: { guard: () => true, actions: [log('checked'), emit({ type: 'checked' })] } },
      ['checked at 1000'],
    ],
  ])('is migrated automatically if %s', async (_, before, after, expected) => {
    expect(await outcomeOf(before, after)).toEqual(expected);
  });
});

describe('an ambiguous edit', () => {
  const history = (name: string, state: string) => ({
    initial: 'inner',
    states: {
      inner: {
        initial: state,
        states: { [state]: { after: { 1: '#away' } }, [name]: { type: 'history' } },
      },
      away: { id: 'away' },
    },
  });
  const quote = { id: 'quote' };

  it.each<[string, Release, Release, string[]]>([
    [
      'a named delay is replaced',
      { after: { trial: expired }, delays: { trial: 3000 } },
      { after: { grace: expired }, delays: { grace: 3000 } },
      ['expired at 4000'],
    ],
    [
      'a named delay becomes a number',
      { after: { grace: expired }, delays: { grace: 3000 } },
      { after: { 5000: expired } },
      ['expired at 6000'],
    ],
    ['a running call is replaced', running('quote'), invoking('price'), ['price at 1000']],
    [
      'a finished call gets a new ID and a new actor',
      invoking('quote', quote),
      invoking('price', { id: 'price' }),
      ['price at 1000'],
    ],
    ['a running machine becomes a call', running('a', child('a')), invoking('a'), ['a at 1000']],
    ['a child machine loses its state', running('a', child('a')), running('a', child('b')), []],
    [
      'the logic of a running spawned actor is removed',
      { entry: spawnChild('quote', quote), actors: { quote: never } },
      {},
      [],
    ],
    [
      'the logic of a finished actor that the context refers to is removed',
      {
        entry: assign({ ref: ({ spawn }) => spawn('quote', quote) }),
        actors: { quote: call('quote') },
      },
      {},
      [],
    ],
    [
      'a new call needs the event that entered the state',
      {},
      invoking('quote', { input: ({ event }: Paid) => event.payment.cents }),
      [],
    ],
    ['a history state is replaced', history('back', 'a'), history('again', 'a'), []],
    ['a remembered state is removed', history('back', 'a'), history('back', 'b'), []],
    ['regions become substates', regions({}, {}), { initial: 'a', states: { a: {}, b: {} } }, []],
    [
      'the state completes',
      inSubstate({}),
      { ...inSubstate({ type: 'final' }), onDone: expired },
      [],
    ],
  ])(
    'suspends the actor if %s, and resets it only with `onMisfit`',
    async (_, before, after, expected) => {
      expect(await outcomeOf(before, after)).toContain('set_aside a');
      expect(await outcomeOf(before, after, { remember: false })).toEqual(expected);
      expect(await outcomeOf(before, after, { remember: false, onMisfit: 'fresh' })).toEqual([
        'quarantine a',
      ]);
    },
  );
});
