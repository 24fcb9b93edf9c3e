import { readFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import {
  assign,
  createActor,
  createMachine,
  enqueueActions,
  forwardTo,
  fromTransition,
  sendParent,
  sendTo,
  spawnChild,
  stopChild,
} from 'xstate';
import { replaySteps } from '../../../../runtime/library/inspector/stepper/replay-steps.ts';
import { checkFile } from '../../../../runtime/library/testing/behaviour/check-file.ts';
import { modelTests } from '../../../../runtime/library/testing/index.ts';
import { searchMachine } from '../../../../runtime/library/testing/search/search-machine.ts';
import { INIT, takeStep } from '../../../../runtime/library/testing/take-step.ts';
import { scratch } from '../../../support/scratch.ts';

const moment = { nowMs: 0, seed: 0 };
const hi = { type: 'hi' };
const idle = fromTransition(() => 0, 0);
const bank = ({ system }) => system.get('shop/bank');

/** The last step of a path, which begins with the start. */
function stepAfter(machine, types, input?) {
  let step = takeStep(machine, undefined, { type: INIT, input }, { moment });
  for (const type of types) step = takeStep(machine, step.state, { type }, { moment });
  return step;
}

const targetsOf = ({ effects, thrown }) =>
  thrown ??
  effects
    .filter(({ type }) => type === 'xstate.sendTo')
    .map(({ absentTarget, params }) => (absentTarget ? `absent ${absentTarget}` : params.to.id));

describe('takeStep', () => {
  it.each([
    ['an absent actor', sendTo(bank, hi), ['absent shop/bank']],
    ['an absent actor, by forwardTo', forwardTo(bank), ['absent shop/bank']],
    ['the parent', sendParent(hi), ['parent']],
    ['itself', sendTo(({ self }) => self, hi), ['actor']],
    [
      'itself, with the result of a lookup',
      sendTo(
        ({ self }) => self,
        (args) => ({ ...hi, to: bank(args) }),
      ),
      ['actor'],
    ],
    [
      'several absent actors',
      enqueueActions(({ enqueue, system, self }) => {
        for (const to of [system.get('a'), self, system.get('b')]) enqueue.sendTo(to, hi);
      }),
      ['absent a', 'actor', 'absent b'],
    ],
    [
      'an absent actor that an earlier step has stored',
      [sendTo(({ system }) => system.get('a'), hi), sendTo(({ context }) => context.bank, hi)],
      ['absent a', 'absent shop/bank'],
    ],
  ])('names the target of a message to %s', (_, actions, targets) => {
    const machine = createMachine({ entry: assign({ bank }), on: { go: { actions } } });
    expect(targetsOf(stepAfter(machine, ['go']))).toEqual(targets);
  });

  it('sends to a ref of the input in the first entry action, without calling it', () => {
    const machine = createMachine({
      context: ({ input }) => input,
      entry: sendTo(({ context }) => context.owner, hi),
    });
    const owner = { id: 'owner', send: () => expect.unreachable() };
    expect(targetsOf(stepAfter(machine, [], { owner }))).toEqual(['owner']);
  });

  it('finds the same actors in the system as createActor does', () => {
    const look = assign({
      found: ({ context, system }) => [...context.found, ['a', 'b'].filter(system.get).join()],
    });
    const child = createMachine({ invoke: { src: idle, systemId: 'b' } });
    const start = spawnChild(child, { id: 'child', systemId: 'a' });
    const stop = stopChild('child');
    const machine = createMachine({
      context: { found: [] },
      on: {
        start: { actions: [look, start, look] },
        restart: { actions: [look, stop, look, start, stop, look, start, look] },
      },
    });

    const actor = createActor(machine).start();
    for (const type of ['start', 'restart']) actor.send({ type });
    expect(actor.getSnapshot().context.found).toEqual(['', 'a,b', 'a,b', '', '', 'a,b']);
    expect(stepAfter(machine, ['start', 'restart']).state.context).toEqual(
      actor.getSnapshot().context,
    );
  });

  it('numbers the actors along a path, whatever else has run', () => {
    const actions = assign({ ids: ({ context, spawn }) => [...context.ids, spawn(idle).id] });
    const machine = createMachine({ context: { ids: [] }, on: { add: { actions } } });
    const idsOf = () => stepAfter(machine, ['add', 'add']).state.context.ids;
    expect([idsOf(), idsOf()]).toEqual([
      ['x:1', 'x:2'],
      ['x:1', 'x:2'],
    ]);
  });

  it.each([
    ['an added item', (box) => box.list.push(2)],
    ['a replaced item', (box) => (box.list[0] = 2)],
    ['a renamed key', (box) => delete Object.assign(box, { other: undefined }).none],
    ['an entry of a map', (box) => box.map.set(1, 2)],
  ])('undoes %s in the earlier state, and keeps it in the next', (_, change) => {
    const box = () => ({ list: [1], map: new Map(), none: undefined });
    const actions = assign(({ context }) => (change(context.box), {}));
    const machine = createMachine({ context: () => ({ box: box() }), on: { go: { actions } } });
    const from = stepAfter(machine, []).state;
    const { state, mutated } = takeStep(machine, from, { type: 'go' }, { moment });

    const changed = box();
    change(changed);
    expect([from.context.box, state.context.box]).toStrictEqual([box(), changed]);
    expect(mutated).toBe('context.box');
  });
});

describe('a machine that asks whether another actor exists', () => {
  it('gets the same answer in every tool, and its file shows whom it sends to', async () => {
    const machine = createMachine({
      context: { hasBank: null },
      on: { pay: { actions: [assign({ hasBank: (args) => !!bank(args) }), sendTo(bank, hi)] } },
    });
    const actor = createActor(machine).start();
    actor.send({ type: 'pay' });
    const { context } = actor.getSnapshot();
    expect(context).toEqual({ hasBank: false });

    const inCases = new Set();
    const always = { seen: (state) => inCases.add(state.context.hasBank) };
    for (const { run } of modelTests(machine, { always }).cases) await run();
    expect([...inCases]).toEqual([null, false]);

    const steps = [{ transition: '' }, { transition: '|pay|0' }];
    expect(replaySteps(new Map([['shop', machine]]), { steps }).context).toEqual(context);

    using folder = scratch();
    const file = folder.file('shop.behaviour');
    checkFile({ machine, model: {}, omit: [] }, () => [searchMachine(machine, {})], file, 'all');
    const text = readFileSync(file, 'utf8');
    expect(text).toContain('hasBank = false');
    expect(text).toContain('send hi to <actor shop/bank>');
  });
});
