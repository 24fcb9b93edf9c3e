import { describe, expect, it } from 'vitest';
import { assign, createActor, enqueueActions, sendTo, setup } from 'xstate';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { planned } from '../../../supervisor/plans/planned-machine.ts';
import { ACTOR, log, machineOf, releases } from '../../support/durable/family.ts';

const PAY = { type: 'pay' };
const bank = ({ system }) => system.get('gat');
const machineWith = (actions) =>
  setup({ actions: { pay: sendTo(bank, PAY) } }).createMachine({
    context: { log: [] },
    on: { go: { actions: [log(), actions].flat() }, pay: { actions: log() } },
  });

const MISDIRECTED = {
  'a function': () => sendTo(bank, PAY),
  'a delay': () => sendTo(bank, PAY, { delay: 5 }),
  'a name': () => 'pay',
  '`enqueueActions`': () => enqueueActions((args) => args.enqueue.sendTo(bank(args), PAY)),
  'a field of the context': () => [assign({ bank }), sendTo(({ context }) => context.bank, PAY)],
};

const DELIBERATE = {
  'a fallback': () => sendTo((args) => bank(args) ?? args.self, PAY),
  '`enqueueActions`': () =>
    enqueueActions((args) => args.enqueue.sendTo(bank(args) ?? args.self, PAY)),
  '`#_internal`': () => [assign({ bank }), sendTo('#_internal', PAY)],
};

describe.each(
  ['plain', 'durable', 'keyed'].flatMap((kind) => [
    [kind, false],
    [kind, true],
  ]),
)('a `sendTo` of a %s actor after a failed lookup (plans: %s)', (kind, hasPlans) => {
  async function run(actions) {
    const logic = machineWith(actions);
    if (hasPlans) planned(logic);
    await using app = releases(kind);
    await app.start(logic);
    await app.send(ACTOR, 'go');
    await app.tree.advance(5);
    return { log: await app.logAt(ACTOR), reports: JSON.stringify(app.tree.reports) };
  }

  it.each(Object.keys(MISDIRECTED))('fails the step with %s', async (name) => {
    expect(await run(MISDIRECTED[name]())).toEqual({
      log: [],
      reports: expect.stringMatching(/MESH_ERR_SUPERVISOR_EVENT_INVALID.*system\.get\('gat'\)/),
    });
  });

  it.each(Object.keys(DELIBERATE))('reaches the actor itself with %s', async (name) => {
    expect((await run(DELIBERATE[name]())).log).toEqual(['go', 'pay']);
  });
});

it('fails a start, and suggests the path of the sibling', async () => {
  const children = [
    { id: 'gate', logic: machineOf({}) },
    { id: 'order', logic: machineOf({ entry: sendTo(bank, PAY) }) },
  ];
  const error = await startTestTree({ id: 'app', children }).catch((cause) => cause);
  expect(JSON.stringify(error)).toContain("system.get('app/gate')");
});

it('leaves the machine as it is under `createActor`', async () => {
  const logic = machineWith(sendTo(bank, PAY));
  await using _ = await startTestTree({ id: 'app', children: [{ id: 'a', logic }] });

  const actor = createActor(logic).start();
  actor.send({ type: 'go' });
  expect(actor.getSnapshot().context.log).toEqual(['go', 'pay']);
});
