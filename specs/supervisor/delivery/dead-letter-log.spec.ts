import { describe, expect, it } from 'vitest';
import { assign, createMachine, sendTo } from 'xstate';
import { startTestTree } from '../../../runtime/library/testing/index.ts';
import { RESTART_QUEUE_MAX } from '../../../supervisor/delivery/mailbox.ts';
import { WARNINGS_MAX } from '../../../supervisor/delivery/warnings.ts';
import { keyed, reply } from '../../../supervisor/index.ts';

const METER = 'app/meter';
const READING = { type: 'reading' };
const fail = assign(() => {
  throw new Error('a bug');
});
const logic = createMachine({
  initial: 'on',
  on: {
    reading: { actions: () => {} },
    crash: { actions: fail },
    slowly: {
      actions: sendTo(({ system, event }) => system.get(event.replyTo), READING, { delay: 100 }),
    },
    get: { actions: reply(() => READING) },
    end: '.off',
  },
  states: { on: {}, off: { type: 'final' } },
});

async function start(meter = {}) {
  const lines = [];
  const logger = ({ message }) => message.includes('not delivered') && lines.push(message);
  const children = [
    { id: 'meter', logic, backoff: { minMs: 3000, maxMs: 3000 }, ...meter },
    keyed({ id: 'keyed', logic, mailbox: { capacity: 3 } }),
  ];
  return Object.assign(await startTestTree({ id: 'app', children }, { logger }), { lines });
}

const burst = (tree, path, count) => {
  for (let sent = 0; sent < count; sent++) tree.send(path, READING);
};

async function crash(tree) {
  tree.send(METER, { type: 'crash' });
  await tree.advance(1);
}

/** A way to cause each reason, and the fields that the child's spec needs for it. */
const CAUSES = [
  ['not_found', (tree) => burst(tree, 'app/nobody', 2)],
  ['supervisor', (tree) => burst(tree, 'app', 2)],
  ['not_running', (tree) => tree.terminateChild('app', 'meter').then(() => burst(tree, METER, 2))],
  ['mailbox_full', (tree) => crash(tree).then(() => burst(tree, METER, RESTART_QUEUE_MAX + 2))],
  ['mailbox_full', (tree) => burst(tree, METER, 5), { mailbox: { capacity: 3 } }],
  ['mailbox_full', (tree) => burst(tree, 'app/keyed/1', 5)],
  [
    'unhandled',
    (tree) => crash(tree).then(() => burst(tree, METER, 2)),
    { mailbox: 'dead_letter' },
  ],
  ['unhandled', (tree) => crash(tree).then(() => (burst(tree, METER, 2), tree.stop()))],
  ['ended', (tree) => tree.stop().then(() => burst(tree, 'app/keyed/1', 2))],
  [
    'late_answer',
    (tree) => void Promise.allSettled([tree.ask(METER, { type: 'slowly' }, { timeoutMs: 10 })]),
  ],
];

describe('the log of dead letters', () => {
  it.each(CAUSES)('has one line for the reason %s (%#)', async (reason, cause, meter) => {
    await using tree = await start(meter);
    await cause(tree);
    await tree.advance(1000);

    expect(new Set(tree.deadLetters.recent().map((letter) => letter.reason))).toEqual(
      new Set([reason]),
    );
    expect(tree.lines).toEqual([expect.stringContaining('The event reading for ')]);
  });

  it('limits each reason separately', async () => {
    await using tree = await start();
    for (let key = 0; key < 2 * WARNINGS_MAX; key++) burst(tree, `app/nobody/${key}`, 1);
    for (let key = 0; key < 2 * WARNINGS_MAX; key++) burst(tree, `app/keyed/${key}`, 4);
    await tree.advance(1000);

    expect(tree.deadLetters.count).toBe(4 * WARNINGS_MAX);
    expect(tree.lines).toHaveLength(2 * WARNINGS_MAX);
  });

  it('leaves out what the option `overflow` drops', async () => {
    await using tree = await start({ mailbox: { capacity: 3, overflow: 'drop_newest' } });
    burst(tree, METER, 5);
    await tree.advance(1000);
    expect(tree.lines).toEqual([]);
  });
});
