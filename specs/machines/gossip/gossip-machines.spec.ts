import { inboxMachine } from '../../../machines/gossip/inbox.machine.ts';
import { outboxMachine } from '../../../machines/gossip/outbox.machine.ts';
import { requesterMachine } from '../../../machines/gossip/requester.machine.ts';
import { responderMachine } from '../../../machines/gossip/responder.machine.ts';
import { syncMachine } from '../../../machines/gossip/sync.machine.ts';
import {
  PEER,
  SESSION,
  inboxModel,
  outboxModel,
  requesterModel,
  responderModel,
  syncModel,
} from '../../../runtime/built-in-machines/models/gossip-models.ts';
import { machineSuite } from '../../support/machine.suite.ts';
import { given, has, iff, when } from '../../support/model/invariants.ts';

/** The steps after the latest one that passes the test. */
const since = (s, test) => s.path().slice(s.path().findLastIndex(test) + 1);
const outputOf = (s, effect: string) =>
  s.path().findLast(({ on }) => on === `done ${effect}`)?.event.output;
const asks = (s) => s.did('askAvailable') || s.did('askMessages');
const closes = (s, outcome: string) =>
  s.did('closeSession') && has(s.last('closeSession'), { peer: PEER, session: SESSION, outcome });
const isUnsent = (s) => since(s, asks).every(({ event }) => event.output?.type !== 'posted');
/** How often the current question was asked. After a relay outage, two attempts are left. */
const attemptsOf = (s) =>
  s.path().reduce((count, one) => {
    const isNew = one.was('deduplicating') || one.after.requests > one.before.requests;
    return (isNew ? 0 : one.was('offline') && asks(one) ? 2 : count) + Number(asks(one));
  }, 0);

const COUNTS = { stored: 1, duplicates: 2, quarantined: 3, refused: 4 };

machineSuite(requesterMachine, {
  ...requesterModel(),
  outputs: { ...requesterModel().outputs, storeAccepted: [COUNTS] },
  variants: [
    requesterModel({ reconciles: true }),
    { samples: [{ type: 'relay.reached', mayHaveLost: true }] },
  ],
  invariants: {
    'accepts exactly the page that answers its latest question': iff(
      (s) => s.on === 'available.received' && s.to !== s.from,
      (s) =>
        (s.was('opening') || s.was('awaitingAvailable')) &&
        s.on === 'available.received' &&
        has(s.event.answer, { session_id: SESSION, answers: s.last('askAvailable').cursor }),
    ),
    'accepts exactly the delivery that answers its latest request': iff(
      (s) => s.did('verifyDelivery'),
      (s) =>
        (s.was('requesting') || s.was('awaitingDelivery')) &&
        s.on === 'delivery.received' &&
        s.event.answer.cursor === s.last('askMessages').cursor,
    ),
    'continues with the cursor of the last page, or with the next reconciliation frame': given(
      'askAvailable',
      (s) => {
        const pages = s
          .path()
          .filter((one) => one.did('findMissing'))
          .map((one) => one.event.answer);
        const frame = outputOf(s, 'findMissing')?.frame ?? null;
        const cursor = frame ? `round-${pages.length}` : (pages.at(-1)?.cursor ?? null);
        return {
          peer: PEER,
          session: SESSION,
          since: 0,
          cursor,
          frame,
          reconciles: s.after.reconciles,
        };
      },
    ),
    'requests only the messages that it lacks': given('askMessages', (s) => ({
      peer: PEER,
      session: SESSION,
      ids: outputOf(s, 'findMissing').missing,
    })),
    'verifies a delivery against what it requested': given('verifyDelivery', (s) => ({
      peer: PEER,
      asked: s.last('askMessages').ids,
      delivery: s.event.answer,
    })),
    'stores only what it has verified': iff(
      (s) => s.did('storeAccepted'),
      (s) => s.on === 'done verifyDelivery' && s.last('storeAccepted').accepted === s.event.output,
    ),
    'repeats a request exactly if nothing came of it, four times at most': when(
      'done storeAccepted',
      (s) =>
        s.did('askMessages') ===
        (outputOf(s, 'verifyDelivery').settled.length + s.before.delivery.gone.length === 0 &&
          attemptsOf(s.previous) < 4),
    ),
    'counts each question, and leaves two attempts after a relay outage': when(
      asks,
      (s) => s.after.attempts === attemptsOf(s),
    ),
    'waits a minute for each answer': when(
      (s) => s.is('awaitingAvailable', 'awaitingDelivery') && s.to !== s.from,
      (s) => s.timers.ANSWER_TIMEOUT_MS === 60_000,
    ),
    'asks an unanswered question exactly four times': when(
      'after ANSWER_TIMEOUT_MS',
      (s) => asks(s) === attemptsOf(s.previous) < 4,
    ),
    'resends when the relay is back exactly if the question may be lost': iff(
      (s) => s.on === 'relay.reached' && asks(s),
      (s) =>
        s.on === 'relay.reached' &&
        (s.was('offline') ||
          (s.was('awaitingAvailable', 'awaitingDelivery') &&
            attemptsOf(s.previous) < 4 &&
            (s.event.mayHaveLost || isUnsent(s.previous)))),
    ),
    'blames the peer for silence only if the relay took the question': when(
      (s) => s.on === 'after ANSWER_TIMEOUT_MS' && !asks(s),
      (s) => (isUnsent(s) ? s.is('offline') : closes(s, 'timedOut') && s.after.code),
    ),
    'closes with the code of a refusal': iff(
      (s) => closes(s, 'refused'),
      (s) => s.event.output?.type === 'refused' && s.after.code === s.event.output.code,
    ),
    'is done only after the last page, with nothing missing or skipped': when(
      (s) => closes(s, 'done'),
      ({ after }) =>
        after.page.end &&
        has(after, { missing: [], frame: null, code: null }) &&
        after.tally.skipped === 0,
    ),
    'blames the peer only for an empty or malformed page, or for messages that never came': when(
      (s) => closes(s, 'misbehaved'),
      (s) =>
        has(s.event.answer, { message_ids: [], end: false }) ||
        s.event.output?.type === 'malformed' ||
        s.after.tally.skipped > 0,
    ),
    'ends with the outcome that it has recorded': when(
      'done closeSession',
      (s) =>
        s.to === s.last('closeSession').outcome &&
        has(s.output, { outcome: s.to, tally: s.after.tally }),
    ),
    'adds the counts of each delivery to its tally': when(
      'done storeAccepted',
      ({ before, after, event }) =>
        Object.entries({ ...event.output, gone: before.delivery.gone.length }).every(
          ([name, count]) => after.tally[name] === before.tally[name] + count,
        ),
    ),
  },
});

machineSuite(responderMachine, {
  ...responderModel,
  invariants: {
    'reads the store exactly for an admitted question': iff(
      (s) => s.did('readAnswer'),
      (s) => s.event.output?.isAdmitted,
    ),
    'reads for the peer and the question that were admitted': given('readAnswer', (s) => ({
      peer: PEER,
      question: s.last('admitQuestion').question,
    })),
    'sends exactly the answer that it has read': iff(
      (s) => s.did('sendAnswer'),
      (s) =>
        s.event.output?.answer &&
        has(s.last('sendAnswer'), { peer: PEER, answer: s.event.output.answer }),
    ),
    'takes up the newest question': given('admitQuestion', (s) => ({
      peer: PEER,
      session: SESSION,
      hasAnswersLeft: true,
      question: s.path().findLast(({ on }) => on === 'question.received').event.question,
    })),
    'is idle only when no question waits, and then holds nothing': when(
      (s) => s.is('idle'),
      (s) =>
        since(s, (one) => one.did('admitQuestion')).every(({ on }) => on !== 'question.received') &&
        has(s.after, { question: null, next: null, answer: null }),
    ),
    'keeps a question that comes while it is busy': when(
      (s) => s.on === 'question.received' && !s.was('idle'),
      (s) => s.after.next === s.event.question,
    ),
    'counts every answer towards its limit': when(
      () => true,
      (s) => s.after.answers === s.path().filter((one) => one.did('sendAnswer')).length,
    ),
    'closes after a refusal': when(
      (s) => s.event.output?.isAdmitted === false,
      (s) => s.is('closed'),
    ),
  },
});

/** Whether an event came in since the effect last started. */
const isWoken = (s, effect: string) =>
  since(s, (one) => one.did(effect)).some(({ on }) => !on.includes(' '));

machineSuite(syncMachine, {
  ...syncModel,
  variants: [{ outputs: { choosePeers: [0, 5].map((waitMs) => ({ starts: [], waitMs })) } }],
  invariants: {
    'starts exactly the sessions that were chosen': iff(
      (s) => s.did('startSessions'),
      (s) =>
        s.event.output?.starts.length > 0 &&
        s.last('startSessions').starts === s.event.output.starts,
    ),
    'waits exactly when nobody is due and no event came in meanwhile': when(
      'done choosePeers',
      (s) =>
        s.is('waiting') ===
        (s.event.output.starts.length === 0 && !isWoken(s.previous, 'choosePeers')),
    ),
    'looks at once after an event, or notes that it must': when(
      syncModel.samples.map(({ type }) => type),
      (s) => (s.was('waiting') ? s.did('choosePeers') : s.after.isAgain),
    ),
    'notes each peer that it hears from': when('peer.heard', (s) =>
      has(s.after, { heard: [PEER] }),
    ),
    'waits until the next peer is due, between 1 ms and 30 s': when(
      (s) => s.is('waiting'),
      (s) => s.timers.wait === { 0: 1, 5: 5, 600_000: 30_000 }[s.event.output.waitMs],
    ),
    'passes on every peer that it has heard from': when(
      (s) =>
        s.did('choosePeers') &&
        since(s.previous ?? s, (one) => one.did('choosePeers'))
          .concat(s)
          .some(({ on }) => on === 'peer.heard'),
      (s) => has(s.last('choosePeers'), { heard: [PEER] }),
    ),
    'has passed on all of them before it waits': when(
      (s) => s.is('waiting'),
      (s) => s.after.heard.length === 0,
    ),
  },
});

machineSuite(inboxMachine, {
  ...inboxModel,
  outputs: { ...inboxModel.outputs, handleMail: [['lease-1'], []] },
  invariants: {
    'handles exactly what it has leased': iff(
      (s) => s.did('handleMail'),
      (s) =>
        s.event.output?.leases?.length > 0 && s.last('handleMail').leases === s.event.output.leases,
    ),
    'acknowledges exactly what it has handled': iff(
      (s) => s.did('ackMail'),
      (s) => s.on === 'done handleMail' && s.last('ackMail').leases === s.event.output,
    ),
    'waits exactly when the inbox is empty and no wake-up came in meanwhile': when(
      (s) => s.event.output?.type === 'leased',
      (s) =>
        s.is('waiting') ===
        (s.event.output.leases.length === 0 && !isWoken(s.previous, 'leaseMail')),
    ),
    'reads at once after a batch or a wake-up': when(
      (s) => s.on === 'done ackMail' || (s.on === 'relay.woke' && !s.was('working')),
      (s) => s.did('leaseMail'),
    ),
    'notes a wake-up that comes while it works': when(
      (s) => s.on === 'relay.woke' && s.was('working'),
      (s) => s.after.isWoken,
    ),
    'backs off while the relay is unreachable, doubling from 1 s': iff(
      (s) => s.event.output?.type === 'unreachable',
      (s) =>
        s.timers.backoff === 1_000 * 2 ** s.before.failures && s.after.code === s.event.output.code,
    ),
    'forgets failures when the relay answers': when(
      (s) => s.event.output?.type === 'leased',
      (s) => has(s.after, { failures: 0, code: null }),
    ),
  },
});

machineSuite(outboxMachine, {
  ...outboxModel,
  variants: [{ outputs: { sendMail: [{ dueInMs: 0 }, { dueInMs: 900_000 }] } }],
  invariants: {
    'sends again at once exactly if a message was added meanwhile': when(
      ['done sendMail', 'after STEP_TIMEOUT_MS'],
      (s) => s.did('sendMail') === isWoken(s.previous, 'sendMail'),
    ),
    'sends a new message at once, or notes it if it is sending already': when('mail.added', (s) =>
      s.was('waiting') ? s.did('sendMail') : s.after.isAgain,
    ),
    'waits until the next message is due, between 1 ms and a minute': when(
      (s) => s.on === 'done sendMail' && s.is('waiting'),
      (s) => s.timers.wait === ({ 0: 1, 2_000: 2_000 }[s.event.output.dueInMs] ?? 60_000),
    ),
  },
});
