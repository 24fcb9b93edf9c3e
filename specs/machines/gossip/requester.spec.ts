import { describe, expect, it } from 'vitest';
import { initialTransition, transition } from 'xstate';
import {
  requesterMachine,
  nextRequest,
  progressOf,
  NO_TALLY,
  type RequesterEvent,
} from '../../../machines/gossip/requester.machine.ts';
import { ATTEMPTS_MAX, PAGES_MAX } from '../../../machines/gossip/session-limits.ts';
import { hexList } from '../../support/field-cases.ts';
import {
  available,
  idOf,
  requesterInput,
} from '../../../runtime/built-in-machines/models/gossip-models.ts';

type SentEvent = { readonly type: string; readonly output?: unknown };

/** A requester without an actor, that is told what its effects and its clock would say. */
function createPure() {
  let [snapshot] = initialTransition(requesterMachine, requesterInput());
  return {
    notify: (...events: readonly SentEvent[]): void => {
      for (const event of events)
        [snapshot] = transition(requesterMachine, snapshot, event as RequesterEvent);
    },
    get value() {
      return snapshot.value;
    },
    get context() {
      return snapshot.context;
    },
  };
}

const done = (state: string, output: unknown): SentEvent => ({
  type: `xstate.done.actor.0.requester.${state}`,
  output,
});
const POSTED = done('opening', { type: 'posted' });
const NOTHING = done('deduplicating', { type: 'found', missing: [], frame: null });

describe('requester', () => {
  it('gives up on a peer that sends endless pages, at the page limit', { tags: ['slow'] }, () => {
    const requester = createPure();
    requester.notify({ type: 'xstate.after.spread.requester.idle' });
    let pages = 0;
    for (; requester.value === 'opening'; pages++) {
      const answers = requester.context.cursor;
      const response = available({ answers, cursor: `page-${pages}`, end: false });
      requester.notify(
        POSTED,
        { type: 'available.received', answer: response } as SentEvent,
        NOTHING,
      );
    }
    expect([pages, requester.value]).toEqual([PAGES_MAX, 'closing']);
    expect(requester.context).toMatchObject({
      outcome: 'misbehaved',
      code: 'MESH_ERR_GOSSIP_MISBEHAVED',
    });
  });

  it('accepts only one response, and only to its latest request', () => {
    const requester = createPure();
    requester.notify({ type: 'xstate.after.spread.requester.idle' }, POSTED);
    const first = { type: 'available.received', answer: available({ cursor: '2', end: false }) };
    requester.notify(first, NOTHING, POSTED);
    expect([requester.value, requester.context.cursor]).toEqual(['awaitingAvailable', '2']);
    requester.notify(first);
    expect([requester.value, requester.context.pages]).toEqual(['awaitingAvailable', 1]);
  });

  it('repeats an accepted request only if the relay may have lost it', () => {
    const requester = createPure();
    requester.notify({ type: 'xstate.after.spread.requester.idle' }, POSTED, {
      type: 'relay.reached',
    });
    expect(requester.value).toBe('awaitingAvailable');
    requester.notify({ type: 'relay.reached', mayHaveLost: true } as SentEvent);
    expect(requester.value).toBe('opening');
  });

  it.each([
    ['leads back to itself', available({ answers: null, cursor: null, end: false })],
    ['is empty and not the last', available({ message_ids: [], cursor: '2', end: false })],
  ])('gives up on a peer whose page %s', (_, response) => {
    const requester = createPure();
    requester.notify({ type: 'xstate.after.spread.requester.idle' }, POSTED);
    requester.notify({ type: 'available.received', answer: response } as SentEvent);
    expect([requester.value, requester.context.outcome]).toEqual(['closing', 'misbehaved']);
  });

  it('closes a session that it cannot resume, without sending a request', () => {
    const [snapshot] = initialTransition(requesterMachine, requesterInput({ isContinued: true }));
    expect(snapshot.value).toBe('closing');
    expect(snapshot.context).toMatchObject({
      outcome: 'timedOut',
      code: 'MESH_ERR_GOSSIP_INTERRUPTED',
    });
  });
});

describe('progressOf', () => {
  const missing = [idOf('1'), idOf('2')];
  const asked = { missing, attempts: 0, requests: 0, tally: NO_TALLY };

  it('requests the remaining messages with fresh attempts after making progress', () => {
    const progress = progressOf({ ...asked, attempts: 3 }, [idOf('1')]);
    expect(progress).toEqual({ ...asked, missing: [idOf('2')], requests: 1 });
  });

  it('abandons at most the 1,000 messages of one request', () => {
    const many = { ...asked, missing: hexList(1_001), attempts: ATTEMPTS_MAX };
    expect(progressOf(many, []).missing).toEqual(many.missing.slice(-1));
  });

  it('skips messages that are never delivered, so that they do not block later ones', () => {
    const progress = progressOf({ ...asked, attempts: ATTEMPTS_MAX }, []);
    const tally = { ...NO_TALLY, skipped: 2 };
    expect(progress).toEqual({ missing: [], attempts: 0, requests: 1, tally });
  });
});

describe('nextRequest', () => {
  it('uses the next page’s cursor, or a separate marker for a reconciliation round', () => {
    const page = available({ cursor: '2', end: false });
    expect(nextRequest({ page, pages: 1, frame: null }).cursor).toBe('2');
    expect(nextRequest({ page, pages: 1, frame: '61' }).cursor).toBe('round-1');
  });
});
