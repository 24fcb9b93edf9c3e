/**
 * Explores a requester and a responder together. The relay, the stores and the verifier are
 * stand-ins, and the responder has one page with two messages, which it delivers one at a time.
 */
import { expect, it } from 'vitest';
import { requesterMachine } from '../../../machines/gossip/requester.machine.ts';
import { responderMachine } from '../../../machines/gossip/responder.machine.ts';
import { requesterInput } from '../../../runtime/built-in-machines/models/gossip-models.ts';
import { exploreTree } from '../../../runtime/library/testing/index.ts';
import { keyed } from '../../support/explore/saga.ts';

const [REQUESTER, RESPONDER] = ['peers/requester', 'peers/responder/a'];
const input = requesterInput();
const { session } = input;
// The inbox starts a new responder whenever a request finds none, as a permanent keyed actor does.
const responder = {
  id: 'one',
  logic: responderMachine,
  input: { peer: 'a', session },
  restart: 'permanent',
};
const spec = {
  id: 'peers',
  type: 'supervisor',
  children: [
    { id: 'requester', logic: requesterMachine, input, resume: 'snapshot' },
    { ...keyed('responder'), children: [responder] },
  ],
};

function optionsFor(ids, losses) {
  /** The outcomes of posting a message. While `world.losses` lasts, the relay can lose it. */
  const posting = (to, eventOf) => ({
    arrives: (_, message, send) => {
      send(to, eventOf(message));
      return { type: 'posted' };
    },
    'may be lost': (world, message, send) => {
      if (world.losses === 0) send(to, eventOf(message));
      else world.losses--;
      return { type: 'posted' };
    },
  });
  const asking = posting(RESPONDER, ({ cursor, ids: asked }) => ({
    type: 'question.received',
    question: { cursor, asked },
  }));
  const effects = {
    askAvailable: asking,
    askMessages: asking,
    admitQuestion: { admits: () => ({ isAdmitted: true }) },
    readAnswer: {
      reads: (_, { question: { cursor, asked } }) => ({
        answer: asked
          ? { session_id: session, cursor, envelopes: asked.slice(0, 1), gone: [] }
          : { session_id: session, answers: cursor, cursor: null, message_ids: ids, end: true },
      }),
    },
    sendAnswer: posting(REQUESTER, ({ answer: response }) => ({
      type: response.envelopes ? 'delivery.received' : 'available.received',
      answer: response,
    })),
    findMissing: {
      compares: ({ stored }, { page }) => ({
        type: 'found',
        missing: page.message_ids.filter((id) => !stored.includes(id)),
        frame: null,
      }),
    },
    verifyDelivery: {
      accepts: (_, { delivery }) => ({ settlement: {}, settled: delivery.envelopes }),
    },
    storeAccepted: {
      stores: (world, { accepted: { settled } }) => {
        const added = settled.filter((id) => !world.stored.includes(id));
        world.stored.push(...added);
        return { stored: added.length, duplicates: 0, quarantined: 0, refused: 0 };
      },
    },
    closeSession: { closes: (world, { outcome }) => void (world.outcome = outcome) },
  };
  return { effects, world: { stored: [], outcome: null, losses }, earlyTimers: 0 };
}

const completes = {
  'the session completes': ({ world, actors }) =>
    world.outcome === 'done' && actors[REQUESTER].status === 'done',
};

it('a session repeats no request if nothing is lost, however early a response arrives', async () => {
  const result = await exploreTree(spec, {
    ...optionsFor(['m1', 'm2'], 0),
    crashes: 0,
    duplicates: 0,
    always: { 'no request is repeated': ({ actors }) => actors[REQUESTER].context.attempts <= 1 },
    atRest: completes,
  });
  expect(result, result.mermaid).toMatchObject({ violation: undefined, isComplete: true });
});

it.each([
  { losses: 2, duplicates: 0, crashes: 0 },
  { losses: 0, duplicates: 1, crashes: 0 },
  { losses: 1, duplicates: 0, crashes: 1 },
])('a session stores every message despite %o', async ({ losses, ...faults }) => {
  const ids = ['m1', 'm2'];
  const result = await exploreTree(spec, {
    ...optionsFor(ids, losses),
    ...faults,
    onProgress: () => {},
    always: {
      'a completed session has stored everything': ({ world }) =>
        world.outcome !== 'done' || world.stored.length === ids.length,
    },
    atRest: completes,
  });
  expect(result, result.mermaid).toMatchObject({ violation: undefined, isComplete: true });
});
