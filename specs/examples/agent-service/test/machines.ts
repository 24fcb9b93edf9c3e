/** Tests each machine alone, against its invariants and its behaviour file. */
import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { modelTests, type ModelTests } from 'mycelium-actors/testing';
import { createEmptyActor, initialTransition } from 'xstate';
import { accountMachine } from '../actors/account.machine.ts';
import { agentMachine } from '../actors/agent.machine.ts';
import { runMachine } from '../actors/run.machine.ts';
import { toolMachine } from '../actors/tool.machine.ts';
import type { ToolEntry } from '../actors/transcript.ts';

const ref = createEmptyActor();
const call = { id: 'c1', name: 'refund_order', arguments: '{"order":7,"dollars":20}' };
const entry: ToolEntry = { kind: 'tool', call, outcome: 'done', text: 'Refunded.' };

const behaviour = (name: string) => ({ file: `${import.meta.dirname}/${name}.behaviour` });

function register({ cases, uncovered }: ModelTests, expectedGaps: string[] = []): void {
  for (const { name, run } of cases) void it(name, run);
  void it('covers the transitions', () => assert.deepEqual(uncovered, expectedGaps));
}

await describe('account', () => {
  const tests = modelTests(accountMachine, {
    snapshot: behaviour('account'),
    events: [
      { type: 'reserve', runId: 'ann.1', turn: 1, from: ref },
      { type: 'reserve', runId: 'ann.2', turn: 1, from: ref },
      { type: 'settle', runId: 'ann.1', spent: 440_000 },
      { type: 'run.changed', run: { id: 'ann.1', title: 'Hello', status: 'idle' } },
    ],
    serialize: (context) => ({ ...context, spent: Math.min(context.spent, 500_000) }),
    always: {
      'a run is listed once': ({ context }) => context.runs.length <= 1,
      'only tokens that are left are reserved': ({ context: { spent, reserved } }) => {
        const { 'ann.1': first = 0, 'ann.2': second = 0 } = reserved;
        return first === 0 || spent + first + second <= 500_000;
      },
    },
  });
  register(tests);
});

await describe('run', () => {
  const tests = modelTests(runMachine, {
    snapshot: behaviour('run'),
    input: { id: 'ann.1' },
    events: [
      ...['ann', 'eve'].flatMap(
        (user) =>
          [
            { type: 'prompt', user, text: `I am ${user}.` },
            { type: 'decide', user, position: 1, isApproved: true },
            { type: 'cancel', user },
            { type: 'share', user, guest: `friend-of-${user}` },
            { type: 'unshare', user, guest: 'friend-of-ann' },
          ] as const,
      ),
      { type: 'mesh.joined', user: 'ann' },
      { type: 'mesh.left', user: 'ann' },
      { type: 'budget.reserved', turn: 1, allowance: 100 },
      { type: 'reply.streamed', text: 'Hel', attempt: 1 },
      { type: 'reply.finished', text: 'Hello.', tokens: 60 },
      { type: 'approval.requested', call, from: ref },
      { type: 'tool.started', call },
      { type: 'tool.finished', entry },
    ],
    outputs: { agent: [{ problem: null }, { problem: 'The model is down.' }] },
    always: {
      'a stranger leaves no trace': ({ context: { transcript, guests } }) =>
        !JSON.stringify([transcript, guests]).includes('eve'),
      'an idle run has no draft': (state) => !state.matches('idle') || state.context.draft === null,
    },
  });
  register(tests);
});

await describe('agent', () => {
  const tests = modelTests(agentMachine, {
    snapshot: behaviour('agent'),
    input: { run: ref, history: [], allowance: 100 },
    outputs: {
      askModel: [
        { text: 'Hello.', calls: [], tokens: 50 },
        { text: '', calls: [call, call], tokens: 50 },
      ],
      tool: [entry],
    },
    always: {
      'the model is asked only while tokens are left': (state) =>
        !state.matches('thinking') || state.context.allowance > 0,
      'no tool call is forgotten': (state) =>
        state.matches('acting') || state.context.calls.length === 0,
    },
  });
  register(tests);
});

await describe('tool', () => {
  const tests = modelTests(toolMachine, {
    snapshot: behaviour('tool'),
    input: { run: ref, call },
    outputs: { callTool: ['Refunded.'] },
    always: {
      'the model learns what happened': (state) =>
        !state.matches('finished') || state.context.text !== '',
    },
  });
  // A valid refund takes only one way out of `checking`.
  register(tests, ['checking: always']);

  const firstState = (name: string, json: string) =>
    initialTransition(toolMachine, { run: ref, call: { ...call, name, arguments: json } })[0].value;

  void it('runs a lookup without approval', () => {
    assert.equal(firstState('find_order', '{"order":7}'), 'running');
  });
  void it('never runs an invalid call', () => {
    assert.equal(firstState('close_shop', '{}'), 'finished');
    assert.equal(firstState('find_order', '{"order":'), 'finished');
    assert.equal(firstState('refund_order', '{"order":7,"dollars":-1}'), 'finished');
  });
});
