/** The events and requests that simulated processes send to healthy keyed actors, and the rules for the answers. */
import { isDeepStrictEqual } from 'node:util';
import { slotOf } from '../../supervisor/keyed/kind.ts';
import { SLOTS } from '../../supervisor/keyed/store.ts';
import { audit, numbering } from '../support/keyed/audit.ts';
import { ordersOf } from '../support/keyed/shop.ts';

export const ACTORS = 12;
export const PATIENT = { timeoutMs: 600_000 };

export const slotAt = (path) => slotOf({ path: 'shop/order', firstSlot: SLOTS }, path);

/** A call may fail, or stay unanswered, only if its process is no longer `isAlive`. */
export function keyedTraffic({ random, store, rows }, isAlive) {
  const below = (count) => Math.floor(random() * count);
  const [acknowledged, effects, violations] = [[], [], []];
  const open = new Set();
  let calls = 0;
  const senders = new Map();
  /** For each key and sender, the highest number that a receipt or an answer has shown to be stored. */
  const stored = Array.from({ length: ACTORS }, () => ({}));

  function confirm(key, from, n) {
    if (n <= (stored[key][from] ?? 0)) return;
    stored[key][from] = n;
    acknowledged.push(`${key} ${from} ${n}`);
  }

  /** Waits for a call that must succeed. */
  function expect(process, what, promise, onResult = () => {}) {
    const call = { process, what };
    open.add(call);
    promise
      .then(onResult, (error) => isAlive(process) && violations.push(`${what}: ${error.message}`))
      .then(
        () => open.delete(call),
        (error) => violations.push(error.stack),
      );
  }

  function nextOf(process, key) {
    if (!senders.has(process)) senders.set(process, numbering(`s${senders.size}`));
    return senders.get(process)(key);
  }

  /** `sent` is the last event that the process has sent to this actor. It may be the request itself. */
  function ask(process, key, request, sent, onAnswer) {
    const before = { ...stored[key] };
    const what = `request ${request.type} to ${key} after ${sent.from} ${sent.n}`;
    expect(process, what, process.tree.ask(`shop/order/${key}`, request, PATIENT), ({ last }) => {
      if (last[sent.from] !== sent.n) violations.push(`${what} saw ${last[sent.from]}`);
      for (const [from, n] of Object.entries(before))
        if ((last[from] ?? 0) < n) violations.push(`${what} overtook ${from} ${n}`);
      for (const [from, n] of Object.entries(last)) confirm(key, from, n);
      onAnswer?.();
    });
  }

  /** A caller that waits for each reply. Its requests change the actor, so the audit sees one that is applied twice. */
  function call(process, key, times) {
    const event = nextOf(process, key);
    ask(process, key, event, event, () => times > 1 && call(process, key, times - 1));
  }

  /**
   * The actor's owner calls it. In half of the cases another process sends first, and the owner calls
   * as soon as that event is stored, possibly before it has read the event.
   */
  function converse(sender, processes) {
    const key = below(4);
    const path = `shop/order/${key}`;
    const [{ owner }] = rows(`SELECT owner FROM mesh_slot WHERE slot = ${slotAt(path)}`);
    const caller = processes.find(({ tree }) => tree.cluster.node === owner) ?? sender;
    const times = 1 + below(6);
    if (random() < 0.5) return call(caller, key, times);
    const event = nextOf(sender, key);
    expect(sender, `add to ${key}`, sender.tree.sendDurably(path, event, PATIENT), () => {
      confirm(key, event.from, event.n);
      if (isAlive(caller)) call(caller, key, times);
    });
  }

  function send(process) {
    const { tree } = process;
    // Half of the traffic goes to two actors, so that processes compete for them.
    const key = below(random() < 0.5 ? 2 : ACTORS);
    if (random() < 0.3) return call(process, key, 1 + below(3));
    const path = `shop/order/${key}`;
    const event = nextOf(process, key);
    const line = `${key} ${event.from} ${event.n}`;
    const options = { ...PATIENT, id: random() < 0.5 ? line : undefined };
    for (const isRepeat of options.id && random() < 0.2 ? [false, true] : [false])
      expect(process, line, tree.sendDurably(path, event, options), ({ isDuplicate }) => {
        confirm(key, event.from, event.n);
        if (isDuplicate !== isRepeat) violations.push(`${line} was told a wrong isDuplicate`);
      });
    if (random() < 0.15) tree.send(path, { type: random() < 0.5 ? 'remind' : 'crash' });
    if (random() < 0.2) ask(process, key, { type: 'get' }, event);
  }

  /** The calls with an id and an outcome that no other process has repeated yet. */
  const repeatable = [];

  /** Every attempt must get the same outcome, and only after the step is committed. */
  function attempt(process, one) {
    const { key, event, id, isAsk } = one;
    const path = `shop/order/${key}`;
    const call = isAsk
      ? process.tree.ask(path, event, { ...PATIENT, id })
      : process.tree.sendDurably(path, event, { ...PATIENT, id, until: 'applied' });
    expect(process, `outcome of ${id}`, call, ({ isDuplicate, ...outcome }) => {
      const [{ rev, record }] = rows(`SELECT rev, record FROM mesh_actor WHERE path = '${path}'`);
      const isAdd = event.type === 'add';
      const isRight = isAsk
        ? outcome.last[event.from] === event.n
        : outcome.isHandled === isAdd && outcome.rev <= rev;
      if (!isRight) violations.push(`${id} got the outcome ${JSON.stringify(outcome)}`);
      if (!isDeepStrictEqual((one.outcome ??= outcome), outcome))
        violations.push(`${id} got two different outcomes`);
      if (isDuplicate === false && ++one.firsts > 1) violations.push(`${id} was new twice`);
      if (!isAdd) return;
      if (!(JSON.parse(record).snapshot.context.last[event.from] >= event.n))
        violations.push(`${id} got its outcome before its commit`);
      confirm(key, event.from, event.n);
    });
  }

  /** Makes a call with an id and an outcome, or repeats one that any process has stored. */
  function sendWithOutcome(process) {
    const isStored = ({ id }) => rows(`SELECT 1 FROM mesh_id WHERE id = '"${id}"'`).length > 0;
    const at = random() < 0.5 ? repeatable.findLastIndex(isStored) : -1;
    if (at >= 0) return attempt(process, ...repeatable.splice(at, 1));
    const key = below(random() < 0.5 ? 2 : ACTORS);
    const isAsk = random() < 0.4;
    const event = isAsk || random() < 0.8 ? nextOf(process, key) : { type: 'unknown' };
    const one = { key, event, isAsk, id: `call ${++calls}`, firsts: 0 };
    repeatable.push(one);
    attempt(process, one);
    if (random() < 0.2) attempt(process, one);
  }

  return {
    sendWithOutcome,
    acknowledged,
    violations,
    effect: (line) => effects.push(line),
    expect,
    converse,
    send,
    /** Sends an event that is stored after everything else that the process has sent. */
    finish: (process) =>
      expect(process, 'end', process.tree.sendDurably('shop/order/0', { type: 'end' }, PATIENT)),
    /** Describes the calls that living processes still wait for. */
    waiting: () => [...open].filter(({ process }) => isAlive(process)).map(({ what }) => what),
    async audit() {
      const snapshots = [];
      for (const path of ordersOf(ACTORS)) {
        const [row] = await store.load([{ path, rev: 0 }]);
        snapshots.push(row && JSON.parse(row.record).snapshot);
      }
      violations.push(...audit({ snapshots, acknowledged, effects }));
    },
  };
}
