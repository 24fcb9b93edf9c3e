import { describe, expect, it } from 'vitest';
import { checkSupervisorSpec, checkedRoot } from '../../supervisor/check-spec.ts';
import { onMisfitOf } from '../../supervisor/durable/resume-options.ts';
import { childSpec, type AnyChildSpec, type SupervisorSpec } from '../../supervisor/index.ts';
import { SupervisedWorld, child, obedientMachine } from '../support/supervised.ts';
import { thrownBy } from '../support/thrown-code.ts';

/** A spec as a program without types may hand it in. */
const root = (fields: object): SupervisorSpec => ({ id: 'root', type: 'supervisor', ...fields });
const worker = (fields: object): SupervisorSpec =>
  root({ children: [{ ...child('a'), ...fields }] });
const backoff = { minMs: 1, maxMs: 2, factor: 2, jitter: 0.5, resetAfterMs: 10 };

const refusals: readonly (readonly [SupervisorSpec, string, string])[] = [
  [root({ id: undefined }), 'id', 'the root'],
  [root({ id: '' }), 'id', 'the root'],
  [root({ id: 'a/b' }), 'id', 'the root'],
  [root({ id: 'x'.repeat(201) }), 'id', 'the root'],
  [root({ type: 'worker' }), 'type', 'root'],
  [root({ strategy: 'one_for_none' }), 'strategy', 'root'],
  [root({ intensity: -1 }), 'intensity', 'root'],
  [root({ intensity: Number.NaN }), 'intensity', 'root'],
  [root({ intensity: '3' }), 'intensity', 'root'],
  [root({ periodMs: 0 }), 'periodMs', 'root'],
  [root({ maxChildren: -1 }), 'maxChildren', 'root'],
  [root({ autoShutdown: 'sometimes' }), 'autoShutdown', 'root'],
  [root({ templates: {} }), 'templates', 'root'],
  [root({ templates: [{ id: 'a' }] }), 'logic', 'root/a'],
  [worker({ resume: { from: 'snapshot', remember: 1 } }), 'resume.remember', 'root/a'],
  [root({ children: {} }), 'children', 'root'],
  [root({ children: [null] }), 'the spec', 'a child of root'],
  [root({ children: [child('a'), child('a')] }), 'children', 'root'],
  [root({ strategy: 'simple_one_for_one' }), 'children', 'root'],
  [
    root({
      strategy: 'simple_one_for_one',
      autoShutdown: 'any_significant',
      children: [child('a')],
    }),
    'autoShutdown',
    'root',
  ],
  [worker({ id: undefined }), 'id', 'a child of root'],
  [worker({ logic: undefined }), 'logic', 'root/a'],
  [worker({ logic: () => {} }), 'logic', 'root/a'],
  [worker({ type: 'job' }), 'type', 'root/a'],
  [worker({ restart: 'always' }), 'restart', 'root/a'],
  [worker({ shutdown: -1 }), 'shutdown', 'root/a'],
  [worker({ shutdown: 'later' }), 'shutdown', 'root/a'],
  [worker({ ready: true }), 'ready', 'root/a'],
  [worker({ startTimeoutMs: -5 }), 'startTimeoutMs', 'root/a'],
  [worker({ mailbox: 'lose' }), 'mailbox', 'root/a'],
  [worker({ resume: 'maybe' }), 'resume', 'root/a'],
  [worker({ resume: { from: 'fresh' } }), 'resume.from', 'root/a'],
  [worker({ resume: { history: 20 } }), 'resume.from', 'root/a'],
  [
    worker({ resume: { from: 'snapshot', durability: { everyMs: -1, everyEvents: 1 } } }),
    'resume.durability.everyMs',
    'root/a',
  ],
  [
    worker({ resume: { from: 'snapshot', durability: { everyMs: 1, everyEvents: 0 } } }),
    'resume.durability.everyEvents',
    'root/a',
  ],
  [worker({ resume: { from: 'snapshot', version: 2 } }), 'resume.version', 'root/a'],
  [worker({ resume: { from: 'snapshot', migrate: 'x' } }), 'resume.migrate', 'root/a'],
  [worker({ resume: { from: 'snapshot', migrate: () => 1 } }), 'resume.version', 'root/a'],
  [worker({ resume: { from: 'snapshot', failuresMax: 0 } }), 'resume.failuresMax', 'root/a'],
  [worker({ backoff: { ...backoff, minMs: -1 } }), 'backoff.minMs', 'root/a'],
  [worker({ backoff: { ...backoff, maxMs: 0 } }), 'backoff.maxMs', 'root/a'],
  [worker({ backoff: { ...backoff, factor: 0.5 } }), 'backoff.factor', 'root/a'],
  [worker({ backoff: { ...backoff, jitter: 2 } }), 'backoff.jitter', 'root/a'],
  [worker({ backoff: { resetAfterMs: -1 } }), 'backoff.resetAfterMs', 'root/a'],
  [worker({ backoff: { maxMs: -1 } }), 'backoff.maxMs', 'root/a'],
  [worker({ backoff: 100 }), 'backoff', 'root/a'],
  [worker({ backoff: null }), 'backoff', 'root/a'],
  [root({ children: [{ id: 'sub', children: [] }] }), 'type', 'root/sub'],
  [worker({ significant: true }), 'significant', 'root/a'],
  [worker({ significant: true, restart: 'transient' }), 'significant', 'root/a'],
];

describe('checkedRoot', () => {
  it('makes a root without a type a supervisor, and leaves the given spec unchanged', () => {
    const spec = Object.freeze({ id: 'root', children: [child('a')] });
    expect(checkedRoot(spec)).toEqual({ ...spec, type: 'supervisor' });
  });

  it.each([
    ['nothing', undefined],
    ['a worker', child('a')],
    ['a machine', obedientMachine],
    ['another type', { id: 'a', type: 'worker' }],
  ])('refuses %s', (_, spec) => {
    expect(thrownBy(() => checkedRoot(spec))).toMatchObject({
      code: 'MESH_ERR_SUPERVISOR_SPEC_INVALID',
    });
  });
});

describe('checkSupervisorSpec', () => {
  it.each(refusals)('refuses %j and names the field %s of %s', (spec, field, at) => {
    expect(() => checkSupervisorSpec(spec)).toThrow(
      expect.objectContaining({
        code: 'MESH_ERR_SUPERVISOR_SPEC_INVALID',
        details: expect.objectContaining({ path: at, field }),
      }),
    );
  });

  it('refuses any other onMisfit than `suspend` and `fresh`', () => {
    const resume = { from: 'snapshot', onMisfit: 'hold', remember: false };
    expect(thrownBy(() => checkSupervisorSpec(worker({ resume })))).toMatchObject({
      code: 'MESH_ERR_SUPERVISOR_SPEC_INVALID',
      details: { field: 'resume.onMisfit' },
    });
  });

  it('accepts onMisfit: suspend, which overrides the default', () => {
    const resume = { from: 'snapshot', onMisfit: 'suspend', remember: false };
    checkSupervisorSpec(worker({ resume }));
    expect([onMisfitOf(resume), onMisfitOf({ ...resume, onMisfit: undefined })]).toEqual([
      'hold',
      'fresh',
    ]);
  });

  it('checks the whole tree before starting any child', () => {
    const sub = root({ id: 'sub', children: [child('a'), { ...child('b'), restart: 'x' }] });
    expect(thrownBy(() => checkSupervisorSpec(root({ children: [sub] })))).toMatchObject({
      details: { path: 'root/sub/b', field: 'restart' },
    });
  });

  it('accepts every valid combination of restart, shutdown and significant', () => {
    let accepted = 0;
    for (const restart of ['permanent', 'transient', 'temporary'])
      for (const shutdown of [0, 1, Infinity, 'brutal_kill', 'infinity', undefined])
        for (const autoShutdown of ['never', 'any_significant', 'all_significant'])
          for (const significant of [false, true]) {
            if (significant && (restart === 'permanent' || autoShutdown === 'never')) continue;
            const spec = { ...child('a'), restart, shutdown, significant, backoff };
            checkSupervisorSpec(root({ autoShutdown, children: [spec] }));
            accepted++;
          }
    expect(accepted).toBe(78);
  });

  it('refuses unknown fields', () => {
    expect(() => checkSupervisorSpec(root({ colour: 'blue' }))).toThrow(
      expect.objectContaining({ details: { field: 'colour' } }),
    );
  });
});

describe('childSpec', () => {
  it('infers input and snapshot from the logic', () => {
    const spec = childSpec({
      id: 'a',
      logic: obedientMachine,
      input: ({ incarnation }) => ({ note: () => incarnation }),
      ready: (snapshot) => snapshot.matches('up'),
    });
    expect(spec.id).toBe('a');
    // @ts-expect-error -- this machine takes no such input
    childSpec({ id: 'b', logic: obedientMachine, input: { note: 'not a function' } });
    // @ts-expect-error -- nor is there such a state
    childSpec({ id: 'c', logic: obedientMachine, ready: (snapshot) => snapshot.matches('down') });
  });
});

const refused = (field: string, found: string) =>
  expect.objectContaining({
    code: 'MESH_ERR_SUPERVISOR_SPEC_INVALID',
    details: expect.objectContaining({ field, found }),
  });

describe('a supervisor spec', () => {
  it('is refused if it contains itself at any depth', () => {
    const children: AnyChildSpec[] = [];
    const top = root({ children });
    children.push(root({ id: 'middle', children: [top] }));
    expect(() => checkSupervisorSpec(top)).toThrow(refused('children', '"itself"'));
  });

  it('may appear twice in a tree if it does not contain itself', () => {
    const shared = [child('x')];
    const at = (id: string) => root({ id, children: shared });
    expect(() => checkSupervisorSpec(root({ children: [at('a'), at('b')] }))).not.toThrow();
  });

  it('is refused if its tree exceeds the depth limit', () => {
    let spec = root({ id: 'leaf' });
    for (let level = 0; level < 10_000; level++) spec = root({ children: [spec] });
    expect(() => checkSupervisorSpec(spec)).toThrow(refused('children', '100'));
  });

  it.each([-1, 1.5, Number.NaN, -Infinity])('with an intensity of %d is refused', (intensity) => {
    expect(() => checkSupervisorSpec(root({ intensity }))).toThrow(
      refused('intensity', String(intensity)),
    );
  });

  it('is refused before anything starts if it is added below itself at run time', async () => {
    await using world = await SupervisedWorld.up([]);
    const children: AnyChildSpec[] = [];
    const loop = root({ id: 'loop', children });
    children.push(loop);
    await expect(world.tree.startChild('root', loop)).rejects.toEqual(
      refused('children', '"itself"'),
    );
    expect(world.children()).toEqual([]);
  });
});

describe('the mailbox option', () => {
  it.each([
    [{ capacity: 0 }, 'mailbox.capacity', '0'],
    [{ capacity: 2.5 }, 'mailbox.capacity', '2.5'],
    [{ overflow: 'forget' }, 'mailbox.overflow', '"forget"'],
    [{ onRestart: 'lose' }, 'mailbox.onRestart', '"lose"'],
    [{ whileStarting: 'wait' }, 'mailbox.whileStarting', '"wait"'],
    [{ whileStarting: 'stash' }, 'mailbox.whileStarting', '"stash"'],
    [null, 'mailbox', 'null'],
  ])('refuses %j and names the field %s', (mailbox, field, found) => {
    const bad = { ...child('a'), mailbox } as AnyChildSpec;
    expect(() => checkSupervisorSpec(root({ children: [bad] }))).toThrow(refused(field, found));
  });
});
