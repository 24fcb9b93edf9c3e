import { describe, expect, it } from 'vitest';
import { coordinatorFrontMachine } from '../../../machines/coordinator/coordinator-front.machine.ts';
import { recoveryMachine, jitteredMs } from '../../../machines/coordinator/recovery.machine.ts';
import { stateguardMachine } from '../../../machines/coordinator/stateguard.machine.ts';
import { machineSuite } from '../../support/machine.suite.ts';
import { given, has, iff, when } from '../../support/model/invariants.ts';
import {
  coordinatorFrontModel,
  FRONT_ADDRESS,
  FRONT_CERTIFICATE,
  GUARD_VIEWS,
  successfulRecoveryModel,
  stateguardModel,
  SUMMARY,
} from '../../../runtime/built-in-machines/models/coordinator-models.ts';

const { EMPTY, ONLY_STORED, HELD, SUPERSEDED } = GUARD_VIEWS;

/** The view that a step brings, unless the guard is stale and must ignore it. */
const viewOf = (s) =>
  s.was('stale') && s.on === 'history.observed' ? undefined : (s.event.view ?? s.event.output);
const STATUSES = new Map([
  [EMPTY, 'empty'],
  [ONLY_STORED, 'recovering'],
  [HELD, 'ready'],
  [SUPERSEDED, 'stale'],
]);
const EARLIER = { ...SUMMARY, generation: 0 };

machineSuite(stateguardMachine, {
  ...stateguardModel,
  variants: [{ input: { served: EARLIER } }],
  invariants: {
    'takes the status that memory and history call for': when(
      viewOf,
      (s) => s.to === STATUSES.get(viewOf(s)),
    ),
    'becomes ready only on a view of a current state': when(
      (s) => s.is('ready') && !s.was('ready'),
      (s) => viewOf(s) === HELD,
    ),
    'stays stale until a state is swapped in': when(
      (s) => s.was('stale') && !s.is('stale', 'stopped', 'crash'),
      'state.swapped',
    ),
    'always has its current status and state published': when(
      (s) => !s.is('stopped', 'crash'),
      (s) =>
        has(s.last('publishStatus'), {
          status: s.to.split('.')[0],
          held: s.is('ready', 'stale') ? SUMMARY : null,
        }),
    ),
    'is unavailable after a history failure, unless it has a state in memory': when(
      'history.failed',
      (s) => (s.was('ready', 'stale') ? s.to === s.from : s.is('storeUnavailable')),
    ),
    'keeps the message of a failure': when(
      (s) => s.is('waiting') && !s.was('waiting') && !s.on.startsWith('after'),
      (s) => s.after.failure === (s.event.error ?? s.event).message,
    ),
    'forgets a failure on the next view': when(viewOf, (s) => s.after.failure === ''),
    'remembers the state that it served last': when(
      (s) => s.on !== 'init',
      (s) => s.after.served === (s.is('ready') ? SUMMARY : s.before.served),
    ),
  },
});

const isPeerFault = (s) =>
  s.on === 'after PEER_TIMEOUT_MS' ||
  ['peer_refused', 'wrong_seed', 'state_changed'].includes(s.event.output?.reason);
/** The steps since the latest discovery, including that one. */
const roundOf = (s) =>
  s.path().slice(s.path().findLastIndex(({ on }) => on === 'done discoverPeers'));
const askedPeers = (s) =>
  roundOf(s)
    .filter((one) => one.did('recoverFromPeer'))
    .map((one) => one.last('recoverFromPeer').peer);
const knownPeers = (s) => roundOf(s)[0].event.output;
const lastCheck = (s) => s.path().findLast(({ on }) => on === 'done checkState')?.event.output;
const jitterOf = (s) => (lastCheck(s)?.jitter === 0 ? 0.8 : 1);
/** The steps since the first check that found the state outdated. */
function whileBehind(s) {
  const isCurrent = (one) =>
    (one.on === 'state.current' && one.was('waiting')) ||
    one.event.output?.isNeeded === false ||
    one.event.output?.type === 'recovered';
  const steps = s.path().slice(s.path().findLastIndex(isCurrent) + 1);
  const first = steps.findIndex(({ event }) => event.output?.isNeeded);
  return first === -1 ? [] : steps.slice(first);
}
const failedRounds = (s) => whileBehind(s).filter(({ on }) => on === 'done checkState').length;
const retries = (s) => whileBehind(s).filter(({ on }) => on === 'after wait').length;

machineSuite(recoveryMachine, {
  ...successfulRecoveryModel,
  input: { jitter: 0.5 },
  variants: [
    {
      outputs: {
        ...successfulRecoveryModel.outputs,
        checkState: [{ isNeeded: true, hasSeed: false, jitter: 0.5 }],
        recoverFromPeer: [],
        discoverPeers: [Array.from({ length: 33 }, (_, at) => `peer-${at}`)],
      },
    },
  ],
  invariants: {
    'looks for peers exactly when its state needs recovery': iff(
      (s) => s.did('discoverPeers'),
      (s) => s.event.output?.isNeeded,
    ),
    'asks each peer once, in order': when(
      (s) => s.did('recoverFromPeer'),
      (s) => askedPeers(s).every((peer, at) => peer === knownPeers(s)[at]),
    ),
    'asks the next of at most 32 peers exactly when a peer was at fault': iff(
      (s) => s.was('trying') && s.did('recoverFromPeer'),
      (s) => isPeerFault(s) && askedPeers(s.previous).length < Math.min(32, knownPeers(s).length),
    ),
    'waits 15 s while its state is current, less the latest jitter': when(
      (s) => s.is('waiting') && !s.was('waiting') && !failedRounds(s),
      (s) => s.timers.wait === 15_000 * jitterOf(s),
    ),
    'retries after 250 ms, and doubles the delay up to 15 s': when(
      (s) => s.is('waiting') && !s.was('waiting') && failedRounds(s) > 0,
      (s) =>
        s.timers.wait ===
        [250, 250, 500, 1_000, 2_000, 4_000, 8_000, 15_000][Math.min(7, retries(s))] * jitterOf(s),
    ),
    'starts the first round as soon as its state is outdated, and no other one': iff(
      (s) => s.on === 'state.outdated' && s.was('waiting') && s.is('checking'),
      (s) => s.on === 'state.outdated' && s.was('waiting') && failedRounds(s) === 0,
    ),
    'continues alone only with the seed, after four retries, if no peer is serving': when(
      (s) => s.did('continueAlone'),
      (s) => lastCheck(s).hasSeed && retries(s) >= 4 && s.event.output?.reason !== 'state_changed',
    ),
    'continues alone if it has the seed and finds no peer after four retries': when(
      (s) =>
        s.on === 'done discoverPeers' &&
        s.event.output.length === 0 &&
        lastCheck(s).hasSeed &&
        retries(s) >= 4,
      (s) => s.did('continueAlone'),
    ),
    'records either the recovered state or the reason for the failure': when(
      'done recoverFromPeer',
      ({ after, event: { output } }) =>
        after.recovered === (output.state ?? null) && after.failure?.reason === output.reason,
    ),
    'counts a timeout as a refusal': when(
      (s) => s.on === 'after PEER_TIMEOUT_MS' && s.was('trying'),
      (s) => s.after.failure.reason === 'peer_refused',
    ),
    'says so when it finds no peer, and otherwise keeps the last failure': when(
      (s) => s.was('discovering') && !s.is('stopped') && !s.is('discovering'),
      (s) =>
        s.is('trying')
          ? s.after.failure === s.before.failure
          : s.after.failure.reason === 'no_peers',
    ),
  },
});

machineSuite(coordinatorFrontMachine, {
  ...coordinatorFrontModel,
  invariants: {
    'is announced exactly while it listens': iff(
      (s) => s.is('listening'),
      (s) => s.running.includes('keepAnnounced') && s.running.includes('keepCertified'),
    ),
    'announces the address that it has opened': given('keepAnnounced', () => FRONT_ADDRESS),
    'crashes when its server closes by itself': when(
      (s) => s.on === 'front.ended' && s.was('listening'),
      (s) => s.did('crash'),
    ),
    'clears the failure when the certificate is renewed': when(
      (s) => s.on === 'certificate.renewed' && s.was('listening'),
      (s) => has(s.after, { certificate: FRONT_CERTIFICATE, failure: '' }),
    ),
    'keeps its certificate when a renewal fails': when(
      (s) => s.on === 'certificate.failed' && s.was('listening'),
      (s) =>
        s.is('listening') &&
        has(s.after, { certificate: s.before.certificate, failure: s.event.message }),
    ),
    'gives open calls three seconds, and waits longer than that': when(
      (s) => s.on === 'mesh.stop' && !s.was('draining'),
      (s) => s.last('drainFront').deadlineMs === 3_000 && s.timers.DRAIN_TIMEOUT_MS > 3_000,
    ),
    'is closed after the attempt to drain, whatever its result': iff(
      (s) => s.is('closed'),
      ['done drainFront', 'error drainFront', 'after DRAIN_TIMEOUT_MS'],
    ),
  },
});

describe('jitteredMs', () => {
  it('returns 15 seconds with up to 20 percent jitter either way', () => {
    expect([0, 0.5, 1].map((jitter) => jitteredMs(jitter))).toEqual([12_000, 15_000, 18_000]);
    expect(jitteredMs(1, 1_000)).toBe(1_200);
  });
});
