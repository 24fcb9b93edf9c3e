import { describe, expect, it } from 'vitest';
import type { EventObject } from 'xstate';
import { supervisorModel } from '../../runtime/built-in-machines/models/supervisor-model.ts';
import { modelTests } from '../../runtime/library/testing/index.ts';
import { supervisorMachine, type SupervisorSpec } from '../../supervisor/index.ts';
import { machineSuite } from '../support/machine.suite.ts';
import { iff, when } from '../support/model/invariants.ts';
import { SupervisedWorld, child, deafMachine } from '../support/supervised.ts';
import { settle } from '../support/virtual-clock.ts';

machineSuite(supervisorMachine, {
  ...supervisorModel,
  invariants: {
    'runs only after its children have started': when(
      (s) => s.is('running') && !s.was('running'),
      'children.started',
    ),
    'restarts a group only after it has been running': when(
      (s) => s.is('restarting'),
      (s) => s.path().some((one) => one.is('running')),
    ),
    'obeys a stop once it has started': when(
      (s) => s.on === 'stop' && !s.was('idle'),
      (s) => s.is('stopping'),
    ),
    'never resumes after a stop': when(
      (s) => s.was('stopping'),
      (s) => s.is('stopping', 'stopped'),
    ),
    'is stopped exactly when its children are, or when it is killed': iff(
      (s) => s.is('stopped'),
      (s) => s.on === 'kill' || (s.on === 'children.stopped' && s.was('stopping')),
    ),
  },
});

/** A supervisor whose children become ready, and end, when they are told to. */
const slow: SupervisorSpec = {
  id: 'slow',
  type: 'supervisor',
  strategy: 'one_for_all',
  intensity: 100,
  shutdown: 1_000,
  children: [
    child('a', {
      logic: deafMachine,
      input: { onStart: () => 'wait' },
      ready: (snapshot) => (snapshot as { value?: unknown }).value === 'up',
      startTimeoutMs: 60_000,
      shutdown: 'infinity',
    }),
  ],
};

/** The real supervisor below a root; what moves the chart is done to it. */
class SlowWorld implements AsyncDisposable {
  readonly #world = new SupervisedWorld([]);
  #status = 'idle';

  async up(): Promise<void> {
    await this.#world.tree.start();
  }

  get status(): string {
    const { value } = (this.#world.tree.snapshotOf('root/slow') ?? {}) as { value?: string };
    // A supervisor that has ended is forgotten, and one that was not started is not known.
    this.#status = value ?? (this.#status === 'idle' ? 'idle' : 'stopped');
    return this.#status;
  }

  async cause({ type }: EventObject): Promise<void> {
    const { tree, clock } = this.#world;
    if (type === 'start') this.#quietly(tree.startChild('root', { ...slow, restart: 'temporary' }));
    if (type === 'children.started') tree.send('root/slow/a', { type: 'ready' });
    if (type === 'group.ended') tree.send('root/slow/a', { type: 'crash' });
    if (type === 'stop') this.#quietly(tree.terminateChild('root', 'slow'));
    if (type === 'children.stopped') tree.send('root/slow/a', { type: 'finish' });
    if (type === 'kill') {
      if (this.status !== 'stopping') this.#quietly(tree.terminateChild('root', 'slow'));
      await clock.advance(1_000);
    }
    await settle();
  }

  /** Answers of calls that the path does not wait for. */
  #quietly(answer: Promise<unknown>): void {
    // A start that is stopped, or a stop that is killed, is what the path wants.
    answer.catch(() => undefined);
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#world[Symbol.asyncDispose]();
  }
}

/** Why no supervisor takes a transition of the graph. */
const UNTAKEN: Readonly<Record<string, string>> = {
  'idle: kill → stopped': 'What was not started has nobody who could kill it.',
};

describe('the supervisor implementation', () => {
  const tests = modelTests(supervisorMachine, {
    events: supervisorModel.samples,
    // The other events are caused through a child or a new supervisor, and only where they are due.
    sendIgnored: (_, { type }) => type === 'stop',
    sut: async () => {
      const world = new SlowWorld();
      await world.up();
      return {
        apply: (event) => world.cause(event),
        check: ({ value }) => expect(world.status).toBe(value),
        dispose: () => world[Symbol.asyncDispose](),
      };
    },
  });
  const names = tests.cases.map(({ name }) => name);

  it.each(tests.cases.filter(({ name }) => !(name in UNTAKEN)))(
    'follows its statechart: $name',
    ({ run }) => run(),
  );

  it('takes every transition of its statechart', () => {
    expect(tests.uncovered).toEqual([]);
    expect(Object.keys(UNTAKEN).filter((name) => !names.includes(name))).toEqual([]);
  });
});
