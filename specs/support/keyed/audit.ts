/** An actor that notices mail that is lost, doubled or out of order, and the check of all of them at the end. */
import { assign, enqueueActions, fromPromise, setup } from 'xstate';
import { reply } from '../../../supervisor/index.ts';

/**
 * Each sender numbers what it sends to an actor. Every third `add` makes the actor send a `note` to the next one. A
 * `remind` starts a timer, and after that a promise. The release with `isRenamed` has another name for the state with the timer, so
 * the other release holds the actors that it finds in that state, unless it has the reverse entry (`isReversed`).
 * `more` adds context fields, transitions and states.
 */
export const auditedOf = ({
  actors,
  effect,
  work,
  version,
  isRenamed = false,
  isReversed = false,
  more = {},
}) => {
  const waiting = isRenamed ? 'snoozing' : 'waiting';
  const count = assign(({ context: { last, wrong }, event: { from, n } }) => ({
    last: { ...last, [from]: n },
    wrong: wrong + Number(n !== (last[from] ?? 0) + 1),
  }));
  const note = enqueueActions(({ context, event, self, system, enqueue }) => {
    if (event.n % 3 !== 1) return;
    const n = context.notes + 1;
    enqueue.assign({ notes: n });
    const next = system.get(`shop/order/${(Number(self.id) + 1) % actors}`);
    enqueue.sendTo(next, { type: 'note', from: 'neighbour', n });
  });
  const answer = reply(({ context: { last, seal } }) => ({ type: 'seen', last, seal }));
  return setup({ actors: { work: fromPromise(work) } }).createMachine({
    id: 'audited',
    version,
    meta: {
      renamed: { states: isRenamed ? { waiting } : isReversed ? { snoozing: waiting } : {} },
    },
    context: { last: {}, wrong: 0, notes: 0, timers: 0, ...more.context },
    initial: 'idle',
    on: {
      add: {
        actions: [
          count,
          note,
          ({ self, event }) => effect(`${self.id} ${event.from} ${event.n}`),
          answer,
        ],
      },
      note: { actions: count },
      get: { actions: answer },
      crash: {
        actions: assign(() => {
          throw new Error('a bad event');
        }),
      },
      ...more.on,
    },
    states: {
      ...more.states,
      idle: { on: { remind: waiting } },
      [waiting]: {
        entry: assign({ timers: ({ context }) => context.timers + 1 }),
        after: { 1500: 'working' },
      },
      working: {
        entry: ({ self, context }) => effect(`${self.id} timer ${context.timers}`),
        invoke: { src: 'work', onDone: 'idle' },
      },
    },
  });
};

/** Gives the next `add` of a sender for a key. */
export function numbering(from) {
  const sent = [];
  return (key) => ({ type: 'add', from, n: (sent[key] = (sent[key] ?? 0) + 1) });
}

/** Broken promises, in words. `snapshots` are by key; the others hold lines `KEY SENDER NUMBER`. */
export function audit({ snapshots, acknowledged, effects }) {
  const found = [];
  const lastOf = (key, from) => {
    const { timers = 0, last = {} } = snapshots[key]?.context ?? {};
    return from === 'timer' ? timers : (last[from] ?? 0);
  };
  const isApplied = (line) => {
    const [key, from, n] = line.split(' ');
    return lastOf(key, from) >= Number(n);
  };
  for (const [key, snapshot] of snapshots.entries()) {
    if (!snapshot) continue;
    const { value, context } = snapshot;
    if (context.wrong > 0) found.push(`${key} got mail twice, out of order or with a gap`);
    if (value !== 'idle') found.push(`${key} is stuck in ${value}`);
    if (context.notes !== lastOf((key + 1) % snapshots.length, 'neighbour'))
      found.push(`${key} sent other notes than its neighbour got`);
  }
  for (const line of acknowledged) if (!isApplied(line)) found.push(`${line} is lost`);
  const seen = new Set();
  for (const line of effects) {
    if (seen.has(line)) found.push(`${line} had its effect twice`);
    if (!isApplied(line)) found.push(`${line} had its effect without a commit`);
    seen.add(line);
  }
  return found;
}
