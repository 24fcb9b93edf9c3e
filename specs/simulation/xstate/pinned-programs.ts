/**
 * A small program for each cause of a difference, past or present. While its cause is in
 * `known-causes.ts`, the program must differ from XState in its mode. Afterwards, it must not, unless
 * it is refused.
 */
import type { ModeName } from './modes.ts';

interface PinnedProgram {
  readonly mode: ModeName;
  /** The fields of the top machine's config. */
  readonly main: string;
  /** The fields of the machine `child`, which `main` can start, and of `leaf`, which `child` can start. */
  readonly child?: string;
  readonly leaf?: string;
  /** Whether higher-order logic wraps each machine. */
  readonly isWrapped?: boolean;
  readonly script: string;
  /** The accepted cause of which this is another example. */
  readonly cause?: string;
  /** What the error says, if the tree refuses the program. */
  readonly refusal?: RegExp;
}

const A = "{ send: [{ type: 'a' }] }";
const B = "{ send: [{ type: 'b' }] }";

const INPUT = "input: { me: 'worker' }";
const spawnRef = (src: string, id = 'k') =>
  `assign({ ref: ({ spawn }) => spawn('${src}', { id: '${id}', ${INPUT} }) })`;

export const PINNED_PROGRAMS: Readonly<Record<string, PinnedProgram>> = {
  'orphans-are-stopped': {
    mode: 'supervised',
    child: `
      invoke: { src: 'callback', ${INPUT} },
      on: { a: { actions: () => { throw new Error('failed'); } } }`,
    main: `
      invoke: { id: 'k', src: 'child', onError: { actions: seen('error') } },
      on: { a: { actions: forwardTo('k') } }`,
    script: A,
  },
  'sends-are-queued': {
    mode: 'keyed',
    main: `
      on: {
        a: { actions: sendTo(({ self }) => self, { type: 'own' }) },
        b: { actions: seen('b') },
        own: { actions: seen('own') },
      }`,
    script: "{ send: [{ type: 'a' }, { type: 'b' }] }",
  },
  'ref-send-to-stopping-child': {
    mode: 'supervised',
    child: "on: { bye: { actions: note('bye') } }",
    main: `
      initial: 'open',
      states: {
        open: {
          invoke: { id: 'k', src: 'child', ${INPUT} },
          on: {
            a: {
              target: 'closed',
              actions: ({ self }) => self.getSnapshot().children.k.send({ type: 'bye' }),
            },
          },
        },
        closed: {},
      }`,
    script: A,
  },
  'state-outside-context': {
    mode: 'restored',
    main: `
      entry: ${spawnRef('customLogic')},
      on: { a: { actions: ({ context }) => context.ref.send({ type: 'a' }) } }`,
    script: A,
  },
  'wrapped-child-starts-late': {
    mode: 'durable',
    isWrapped: true,
    child: "entry: sendParent({ type: 'up' })",
    main: `
      on: {
        a: { actions: [${spawnRef('child')}, sendTo(({ self }) => self, { type: 'own' })] },
        up: { actions: seen('up') },
        own: { actions: seen('own') },
      }`,
    script: A,
  },
  'wrapped-machine-misses-stop': {
    mode: 'supervised',
    isWrapped: true,
    main: `
      initial: 'open',
      states: { open: {}, over: { type: 'final' } },
      on: { 'mesh.stop': { target: '.over', actions: note('stop') } }`,
    script: '{ stop: true }',
  },
  'wrapped-machine-has-no-calls': {
    mode: 'supervised',
    isWrapped: true,
    main: `invoke: { src: 'call', ${INPUT}, onDone: { actions: seen('done') } }`,
    script: '{ wait: 30 }',
  },
  'wrapped-machine-is-not-ready-again': {
    mode: 'gatedRestored',
    isWrapped: true,
    main: "initial: 'm1', states: { m1: { on: { a: 'm2' } }, m2: {} }",
    script: A,
  },
  'calls-are-managed': {
    mode: 'supervised',
    main: `invoke: { src: 'call', ${INPUT}, onSnapshot: { actions: seen('snapshot') } }`,
    script: '{ wait: 30 }',
  },
  'change-in-place': {
    refusal: /without `assign`/,
    mode: 'durable',
    main: "on: { a: { actions: [({ context }) => { context.n++; }, seen('a')] } }",
    script: A,
  },
  'action-sees-end-of-step': {
    mode: 'durable',
    main: `
      initial: 'before',
      states: {
        before: { on: { a: 'after' } },
        after: { entry: ({ self }) => record('main', self.getSnapshot().value) },
      }`,
    script: A,
  },
  'effect-is-not-seen-yet': {
    mode: 'durable',
    child: "on: { b: { actions: seen('b') } }",
    main: `
      entry: ${spawnRef('child')},
      on: {
        a: {
          actions: [
            ({ context }) => context.ref.send({ type: 'b' }),
            raise({ type: 'look' }),
          ],
        },
        look: { actions: assign({ peeked: ({ context }) => peek(context.ref) }) },
      }`,
    script: A,
  },
  'work-sees-later-state': {
    mode: 'durable',
    child: "on: { b: { actions: seen('b') } }",
    main: `
      entry: ${spawnRef('child')},
      on: {
        a: {
          actions: [
            spawnChild('callbackWatchesRef', { input: ({ context }) => ({ ref: context.ref }) }),
            sendTo('k', { type: 'b' }),
          ],
        },
        changed: { actions: seen('changed') },
      }`,
    script: A,
  },
  'action-throws-late': {
    cause: 'effect-is-not-seen-yet',
    mode: 'durable',
    child: `
      on: { a: { actions: [() => { throw new Error('failed'); }, sendParent({ type: 'up' })] } }`,
    main: `
      invoke: { id: 'k', src: 'child', onError: { actions: seen('error') } },
      on: { a: { actions: forwardTo('k') }, up: { actions: seen('up') } }`,
    script: A,
  },
  'ref-send-comes-late': {
    cause: 'effect-is-not-seen-yet',
    mode: 'durable',
    main: `
      on: {
        a: {
          actions: [
            ({ self }) => self.send({ type: 'first' }),
            sendTo(({ self }) => self, { type: 'second' }),
          ],
        },
        first: { actions: seen('first') },
        second: { actions: seen('second') },
      }`,
    script: A,
  },
  'work-starts-late': {
    cause: 'work-sees-later-state',
    mode: 'durable',
    child: "entry: sendParent({ type: 'up' })",
    main: `
      invoke: [{ src: 'callbackGreets', ${INPUT} }, { src: 'child' }],
      on: { tick: { actions: seen('tick') }, up: { actions: seen('up') } }`,
    script: '',
  },
  'child-queue-waits': {
    mode: 'durable',
    child: `
      entry: sendTo(({ self }) => self, { type: 'own' }),
      on: { own: { actions: seen('own') }, b: { actions: seen('b') } }`,
    main: `on: { a: { actions: [${spawnRef('child')}, sendTo('k', { type: 'b' })] } }`,
    script: A,
  },
  'ref-send-to-stopped-child': {
    cause: 'effect-is-not-seen-yet',
    mode: 'durable',
    main: `
      entry: ${spawnRef('callback')},
      on: { a: { actions: [({ context }) => context.ref.send({ type: 'bye' }), stopChild('k')] } }`,
    script: A,
  },
  'displaced-child-is-listed': {
    mode: 'durable',
    main: `
      entry: [spawnChild('child'), spawnChild('child')],
      on: { a: { actions: assign({ childCount: ({ self }) => Object.keys(self.getSnapshot().children).length }) } }`,
    script: A,
  },
  'last-step-is-not-stored': {
    refusal: /output\.average/,
    mode: 'keyed',
    main: `
      initial: 'open',
      states: { open: { on: { a: 'closed' } }, closed: { type: 'final' } },
      output: () => ({ average: NaN })`,
    script: A,
  },
  'bigint-in-chart': {
    mode: 'keyed',
    main: "on: { a: { actions: raise({ type: 'deposit', data: 10n }) } }",
    script: A,
  },
  'observable-snapshot-is-refused': {
    mode: 'batched',
    main: `invoke: { src: 'eventObservable', ${INPUT}, onSnapshot: { actions: seen('snapshot') } }`,
    script: '',
  },
  'frozen-part': {
    refusal: /freezes the items/,
    mode: 'parts',
    main: `
      after: {
        10: { actions: assign({ rows: () => rows(80) }) },
        20: { actions: assign({ n: ({ context }) => (context.rows[0].n = 1) }) },
      }`,
    script: '{ wait: 20 }',
  },
  'undefined-in-message': {
    mode: 'keyed',
    main: "on: { a: { actions: assign({ form: ({ event }) => ({ note: 'old', ...event.patch }) }) } }",
    script: "{ send: [{ type: 'a', patch: { note: undefined } }] }",
  },
  'sleep-drops-queued-events': {
    mode: 'sleeping',
    main: `
      on: {
        a: { actions: ({ self }) => self.send({ type: 'r1' }) },
        r1: { actions: [seen('r1'), ({ self }) => self.send({ type: 'r2' })] },
        r2: { actions: [seen('r2'), ({ self }) => self.send({ type: 'r3' })] },
        r3: { actions: seen('r3') },
      }`,
    script: A,
  },
  'child-id-is-lost': {
    mode: 'restored',
    child: "after: { 10: { actions: sendParent(({ self }) => ({ type: 'up', from: self })) } }",
    main: "entry: spawnChild('child'), on: { up: { actions: seen('up') } }",
    script: '{ wait: 10 }',
  },
  'session-id-changes': {
    mode: 'restored',
    main: `
      entry: assign({ session: ({ self }) => self.sessionId }),
      on: { a: { actions: assign({ isSameSession: ({ context, self }) => context.session === self.sessionId }) } }`,
    script: A,
  },
  'finished-child-never-completes': {
    mode: 'restored',
    main: `
      entry: ${spawnRef('promiseNow')},
      initial: 'idle',
      states: {
        idle: { on: { a: 'waiting' } },
        waiting: {
          invoke: {
            src: 'promiseWaitsForRef',
            input: ({ context }) => ({ ref: context.ref }),
            onDone: { actions: seen('done') },
          },
        },
      }`,
    script: A,
  },
  'delayed-event-repeats': {
    mode: 'restored',
    main: `
      invoke: { id: 'k', src: 'callback', ${INPUT} },
      on: { a: { actions: sendTo('k', { type: 'b' }, { delay: 10 }) } }`,
    script: `${A}, { wait: 20 }, { wait: 20 }`,
  },
  'snapshot-event-repeats': {
    mode: 'restored',
    main: `invoke: { src: 'promise', ${INPUT}, onSnapshot: { actions: seen('snapshot') } }`,
    script: '',
  },
  'listener-is-lost': {
    refusal: /a child with a listener/,
    mode: 'restored',
    child: "on: { a: { actions: emit({ type: 'notified' }) } }",
    main: `
      entry: [
        ${spawnRef('child')},
        ({ context, self }) => context.ref.on('notified', () => self.send({ type: 'changed' })),
      ],
      on: { a: { actions: forwardTo('k') }, changed: { actions: seen('changed') } }`,
    script: A,
  },
  'listener-of-finished-actor': {
    mode: 'keyed',
    main: `
      initial: 'first',
      states: {
        first: {
          always: {
            target: 'last',
            actions: assign({ ref: ({ spawn }) => {
              const ref = spawn('promise', { ${INPUT} });
              ref.subscribe(() => {});
              return ref;
            } }),
          },
        },
        last: { type: 'final' },
      }`,
    script: A,
  },
  'snapshot-of-stopped-wrapper': {
    mode: 'restored',
    isWrapped: true,
    child: 'on: {}',
    main: `
      initial: 'open',
      states: {
        open: {
          invoke: { src: 'child', ${INPUT}, onSnapshot: { target: 'closed', actions: assign({ last: ({ event }) => event }) } },
        },
        closed: {},
      }`,
    script: A,
  },
  'cleanup-of-late-callback': {
    mode: 'durable',
    main: `
      initial: 'open',
      on: { tick: { actions: seen('tick') } },
      states: {
        open: {
          invoke: { src: 'sentOnCleanup', input: ({ context }) => ({ me: 'worker ' + context.log.length }) },
          on: {
            a: { target: 'open', reenter: true },
            echo: { guard: ({ context }) => context.log.length < 3, target: 'open', reenter: true },
          },
        },
      }`,
    script: A,
  },
  'reply-to-earlier-run': {
    mode: 'restored',
    main: `
      on: {
        a: { actions: [reply(() => ({ type: 'kept' })), assign({ postponed: ({ event }) => [event] })] },
        b: { actions: raise(({ context }) => ({ ...context.postponed[0], type: 'c' })) },
        c: { actions: reply(() => ({ type: 'replied' })) },
      }`,
    script: "{ ask: { type: 'a' } }, { ask: { type: 'b' } }",
  },
  'shared-object-is-copied': {
    mode: 'restored',
    main: `
      entry: assign({ chosen: ({ context }) => context.cart }),
      on: { a: { actions: assign({ isChosen: ({ context }) => context.chosen === context.cart }) } }`,
    script: A,
  },
  'getter-becomes-a-value': {
    refusal: /the getter size/,
    mode: 'restored',
    main: `
      entry: assign({ cart: () => ({ items: [], get size() { return this.items.length; } }) }),
      on: { a: { actions: assign({ size: ({ context }) => (context.cart.items.push(0), context.cart.size) }) } }`,
    script: A,
  },
  'error-loses-class': {
    mode: 'restored',
    main: `
      entry: assign({ data: () => new Declined('card') }),
      on: { a: { actions: assign({ isDeclined: ({ context }) => context.data instanceof Declined }) } }`,
    script: A,
  },
  'stopped-child-has-no-state': {
    mode: 'restored',
    main: `
      entry: ${spawnRef('child')},
      on: {
        a: { actions: stopChild('k') },
        b: { actions: assign({ peeked: ({ context }) => peek(context.ref) }) },
      }`,
    script: `${A}, ${B}`,
  },
  'stopped-child-is-renamed': {
    mode: 'keyed',
    leaf: `
      entry: [
        assign({ ref: ({ spawn }) => spawn('transition') }),
        stopChild(({ context }) => context.ref),
      ]`,
    child: "invoke: { src: 'leaf' }",
    main: "invoke: { src: 'child' }",
    script: '',
  },
  'system-id-clashes': {
    mode: 'restored',
    child: `
      initial: 'open',
      states: {
        open: { after: { 10: 'over' } },
        over: { type: 'final', entry: spawnChild('transition', { id: 'k', systemId: 'tally' }) },
      }`,
    main: `
      entry: ${spawnRef('child')},
      on: { a: { actions: spawnChild('transition', { id: 'other', systemId: 'tally' }) } }`,
    script: `{ wait: 10 }, ${A}`,
  },
  'finish-fails-the-start': {
    mode: 'gatedRestored',
    main: `
      initial: 'm1',
      states: {
        m1: { on: { a: 'closing' } },
        closing: { after: { 10: 'closed' } },
        closed: { type: 'final' },
      }`,
    script: A,
  },
  'restored-past-ready': {
    mode: 'gatedRestored',
    main: `
      initial: 'm0',
      states: { m0: { on: { a: 'm1' } }, m1: { always: 'm2' }, m2: {} }`,
    script: A,
  },
  'parent-timer-overtakes-child': {
    mode: 'keyed',
    child: "after: { 10: { actions: sendParent({ type: 'up' }) } }",
    main: `
      invoke: { src: 'child' },
      after: { 10: { actions: seen('due') } },
      on: { up: { actions: seen('up') } }`,
    script: '{ wait: 15 }',
  },
  'forwarded-event-is-applied-twice': {
    mode: 'killed',
    main: `
      invoke: { id: 'k', src: 'promiseNow' },
      on: { a: { actions: [seen('a'), forwardTo('k')] } }`,
    script: "{ send: [{ type: 'a' }], kill: 2 }",
  },
  'second-after-is-dropped': {
    mode: 'restored',
    main: `
      type: 'parallel',
      states: {
        other: { on: { a: '#detour' } },
        region: {
          initial: 'waiting',
          states: {
            waiting: { after: { 50: { actions: seen('due') } }, on: { b: 'back' } },
            detour: { id: 'detour', always: 'back' },
            back: { type: 'history', history: 'deep' },
          },
        },
      }`,
    script: `${B}, ${A}, ${B}, { wait: 60 }`,
  },
  'fired-after-is-restored': {
    mode: 'restored',
    main: `
      initial: 'outer',
      states: {
        outer: {
          initial: 'waiting',
          states: {
            waiting: { after: { 20: { target: 'back', actions: seen('due') } } },
            back: { type: 'history' },
          },
        },
      }`,
    script: '{ wait: 30 }',
  },
  'last-emit-is-lost': {
    mode: 'durable',
    child: `
      initial: 'open',
      states: {
        open: { on: { a: { target: 'over', actions: emit({ type: 'notified' }) } } },
        over: { type: 'final' },
      }`,
    main: `
      entry: assign({
        ref: ({ spawn }) => {
          const ref = spawn('child', { id: 'k' });
          ref.on('notified', () => record('listener', 'notified'));
          return ref;
        },
      }),
      on: { a: { actions: forwardTo('k') }, 'mesh.resume': { actions: () => {} } }`,
    script: A,
  },
  'self-send-survives-a-crash': {
    mode: 'crashed',
    main: `
      on: {
        crash: { actions: [({ self }) => self.send({ type: 'own' }), fail] },
        own: { actions: seen('own') },
      }`,
    script: '{ crash: true }',
  },
  'finished-actor-loses-its-id': {
    mode: 'killed',
    main: `
      entry: assign({ self: ({ self }) => self }),
      initial: 'open',
      states: { open: { on: { a: 'closed' } }, closed: { type: 'final' } }`,
    script: "{ send: [{ type: 'a' }], kill: 2 }",
  },
  'restored-observable-snapshot-is-refused': {
    mode: 'restored',
    main: `
      entry: ${spawnRef('observable')},
      on: { a: { actions: assign({ kept: ({ context }) => context.ref.getSnapshot() }) } }`,
    script: A,
  },
  'reused-child-id': {
    mode: 'restored',
    main: `on: { a: { actions: ${spawnRef('callback')} } }`,
    script: `${A}, ${A}`,
  },
  'reused-timer-id': {
    mode: 'restored',
    main: `
      on: {
        a: { actions: raise({ type: 'due' }, { id: 't', delay: 50 }) },
        due: { actions: seen('due') },
      }`,
    script: `${A}, ${A}, { wait: 50 }`,
  },
};

export function pinnedText({ main, child, leaf, isWrapped, script }: PinnedProgram): string {
  function declaration(name: string, actors: string, fields = ''): string {
    const machines = `setup({ ...named, actors: { ${actors} } })`;
    const machine = `${machines}.createMachine({ context: ({ input }) => start(input), ${fields} })`;
    return `const ${name} = ${isWrapped ? `withLogging(${machine})` : machine};`;
  }

  return [
    declaration('leaf', '...work', leaf),
    declaration('child', '...work, leaf', child),
    declaration('main', '...work, child', main),
    `const script = [${script}];`,
  ].join('\n');
}
