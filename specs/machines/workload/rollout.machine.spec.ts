import { describe, expect, it } from 'vitest';
import { rolloutMachine } from '../../../machines/workload/rollout.machine.ts';
import { SLOT, assignment } from '../../../runtime/built-in-machines/models/workload-samples.ts';
import { machineSuite } from '../../support/machine.suite.ts';
import {
  brokenInvariants,
  exploreSteps,
  given,
  has,
  iff,
  when,
  type Invariants,
} from '../../support/model/invariants.ts';
import {
  requestModel,
  rolloutModel,
} from '../../../runtime/built-in-machines/models/workload-models.ts';
import { contextAfter } from '../../support/model/steps.ts';

const OTHERS = {
  blue_green: ['permittingNext', 'replacing'],
  stop_first: ['proving', 'permitting', 'switching'],
} as const;

const CRASHED = { code: 'MESH_ERR_INSTANCE_EXITED', message: 'It exited.' };
const SLOTS = [SLOT, { ...SLOT, ordinal: 1 }, { ...SLOT, node: 'node-2' }];

/** Three slots on two agents. A report is a state, the fields of a report, or null if it is missing. */
const seen = (permissions: string, ...reports) => ({
  type: 'slots.changed',
  assignments: permissions
    .split(' ')
    .map((permission, at) => assignment({ ...SLOTS[at], permission })),
  reports: reports.flatMap((one, at) =>
    one === null
      ? []
      : { ...SLOTS[at], generation: 1, reason: null, ...(one.state ? one : { state: one }) },
  ),
});
const THREE_SLOTS = {
  serialize: undefined,
  samples: [
    seen('serve hold hold', 'launching', 'pending', 'pending'),
    seen('serve hold hold', { state: 'serving', generation: 0 }, 'pending', 'pending'),
    seen('serve hold hold', 'serving', 'pending', 'pending'),
    seen('serve serve hold', 'serving', 'draining', 'pending'),
    seen('serve serve serve', 'serving', 'serving', null),
    seen('serve serve serve', 'serving', 'serving', 'serving'),
    seen('serve serve serve', 'serving', 'serving', { state: 'serving', reason: CRASHED }),
    seen('serve serve serve', { state: 'failed', generation: 0 }, 'serving', 'serving'),
    seen('serve serve serve', 'serving', 'serving', { state: 'failed', reason: CRASHED }),
  ],
};

/** Each assignment, merged with its report for generation 1. */
const slotsOf = ({ after: { assignments, reports } }) =>
  assignments.map(({ node, ordinal, permission }) => ({
    permission,
    ...reports.find((report) => has(report, { node, ordinal, generation: 1 })),
  }));
const allAre = (s, ...states: string[]) =>
  slotsOf(s).length > 0 && slotsOf(s).every(({ state }) => states.includes(state));
const failedSlot = (s) =>
  slotsOf(s).find(({ state }) => ['failed', 'backing_off', 'crash_looping'].includes(state));
const badSlot = (s) => failedSlot(s) ?? slotsOf(s).find(({ reason }) => reason);
const pausedSlots = (s) => s.after.assignments.filter(({ permission }) => permission === 'hold');
const downSlots = (s) =>
  slotsOf(s).filter(({ permission, state }) => permission !== 'hold' && state !== 'serving');
const ends = (s, outcome: string) =>
  s.did('endDeployment') && has(s.last('endDeployment'), { app: 'hello', generation: 1, outcome });

const COMMON: Invariants = {
  'starts the stability period only when every slot of every process serves': when(
    (s) => s.is('watching') && !s.was('watching'),
    (s) => allAre(s, 'serving') && !s.after.isAhead && s.timers.stableTime === 5_000,
  ),
  'succeeds exactly when every slot serves at the end of that period': iff(
    (s) => ends(s, 'succeeded'),
    (s) => s.on === 'after stableTime' && allAre(s, 'serving'),
  ),
  'never keeps waiting when a slot has failed or all serve': when(
    (s) => s.is('proving', 'switching', 'replacing'),
    (s) => !failedSlot(s) && !allAre(s, 'serving'),
  ),
  'limits each phase to ten minutes': when(
    (s) => s.is('proving', 'switching', 'replacing') && s.to !== s.from,
    (s) => s.timers.PHASE_TIMEOUT_MS === 600_000,
  ),
  'reverts when a phase times out': when('after PHASE_TIMEOUT_MS', (s) => ends(s, 'reverted')),
  'waits only for other processes': when(
    (s) => s.is('waiting'),
    (s) => allAre(s, 'serving') && s.after.isAhead,
  ),
  'tolerates no crash until the stability period has ended': when(
    (s) => s.is('waiting', 'watching'),
    (s) => !badSlot(s),
  ),
  'reverts only for a bad slot, which it names, or after a timeout': when(
    (s) => ends(s, 'reverted'),
    (s) =>
      has(
        s.last('endDeployment').reason,
        badSlot(s)
          ? { node: badSlot(s).node, ...badSlot(s).reason }
          : { code: s.on === 'after PHASE_TIMEOUT_MS' && 'MESH_ERR_ROLLOUT_TIMEOUT' },
      ),
  ),
  'finishes with the outcome that the fabric has recorded, however it learns of it': when(
    ['deployment.ended', 'done endDeployment'],
    (s) =>
      s.was('crashing') ||
      s.to === (s.event.outcome ?? s.event.output).replace('failed', 'reverted'),
  ),
  'claims no outcome that the fabric has not reported': when(
    (s) => s.is('succeeded', 'reverted', 'superseded', 'stopped'),
    ['deployment.ended', 'done endDeployment'],
  ),
  'writes nothing once it is superseded or stopped': when(
    ['deployment.ended', 'mesh.stop'],
    (s) => s.running.length === 0,
  ),
  'permits only its own generation to serve': given('permitSlots', () => ({
    app: 'hello',
    generation: 1,
    permission: 'serve',
  })),
};

const INVARIANTS: Record<string, Invariants> = {
  blue_green: {
    'switches all slots together, and only when each has a ready candidate': when(
      (s) => s.did('permitSlots'),
      (s) =>
        allAre(s, 'candidate_ready', 'serving') &&
        has(s.last('permitSlots'), { slots: s.after.assignments }),
    ),
    'does not delay the switch': when(
      (s) => s.is('proving'),
      (s) => !allAre(s, 'candidate_ready', 'serving'),
    ),
  },
  stop_first: {
    'takes down one slot at a time, in order, while all earlier ones serve': when(
      (s) => s.did('permitSlots'),
      (s) =>
        downSlots(s).length === 0 && has(s.last('permitSlots'), { slots: [pausedSlots(s)[0]] }),
    ),
    'does not delay the next slot': when(
      (s) => s.is('replacing') && pausedSlots(s).length > 0,
      (s) => downSlots(s).length > 0,
    ),
  },
};

const REQUEST: Invariants = {
  'runs the release command only in its turn': when(
    (s) => s.did('runRelease'),
    (s) => s.on === 'done awaitTurn' && s.event.output === 'release',
  ),
  'publishes only after the release command, or without one': when(
    (s) => s.did('publishPlan'),
    (s) => s.on === 'done runRelease' || s.event.output === 'publish',
  ),
  'checks a stale draft again': when(
    (s) => s.event.output === 'draft',
    (s) => s.did('checkRequest'),
  ),
  'records every error and timeout': when(
    (s) => /^(?:error|after) /.test(s.on) && !s.was('recording'),
    (s) => s.did('recordFailure'),
  ),
};

const PREPARING = ['checking', 'rescuing', 'queued', 'releasing', 'publishing', 'recording'];
const STEPS = 'checkRequest rescueDatabases awaitTurn runRelease publishPlan recordFailure';

for (const strategy of ['blue_green', 'stop_first'] as const)
  machineSuite(rolloutMachine, {
    ...rolloutModel(strategy),
    unreachable: Object.fromEntries([
      ...OTHERS[strategy].map((state) => [`running.${state}`, `Not a step of ${strategy}.`]),
      ...PREPARING.map((state) => [`preparing.${state}`, 'Only a command enters it.']),
    ]),
    unused: Object.fromEntries(
      STEPS.split(' ').map((name) => [`actors: ${name}`, 'Only a command uses it.']),
    ),
    variants: [THREE_SLOTS],
    invariants: { ...COMMON, ...INVARIANTS[strategy] },
  });

it('a command keeps its invariants on every path', () => {
  const { steps } = exploreSteps(rolloutMachine, requestModel);
  expect(brokenInvariants(steps, REQUEST)).toEqual([]);
  expect(PREPARING.filter((state) => !steps.some((step) => step.is(state)))).toEqual([]);
});

describe('rollout', () => {
  const input = { app: 'hello', generation: 1, strategy: 'blue_green' };
  const assignments = [assignment({ permission: 'launch' })];
  const report = { ...SLOT, generation: 1, restarts: 0, updatedAtMs: 0, reason: null };

  it('supplies a reason for a slot that failed without one', () => {
    const reports = [{ ...report, state: 'failed' }];
    const seen = { type: 'slots.changed', assignments, reports };
    expect(contextAfter(rolloutMachine, input, seen)).toMatchObject({
      reason: { code: 'MESH_ERR_INSTANCE_FAILED', node: 'node-1' },
    });
  });
});
