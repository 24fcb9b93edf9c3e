/** Generates machines with a finite state graph. The programs of `../grammar/` log each step, so theirs is infinite. */
import { assign, createMachine, fromPromise, raise } from 'xstate';
import { seeded } from '../../../support/seeded.ts';

const SAMPLES = [{ type: 'a' }, { type: 'b', by: 1 }, { type: 'b', by: 2 }, { type: 'c.d' }];
const KEYS = ['p', 'q', 'r'];

/** Returns the machine, its model, and traversal options that share no code with the test tools. */
export function finiteMachine(seed: number) {
  const random = seeded(seed);
  const pick = (items) => items[Math.floor(random() * items.length)];
  const maybe = (chance: number, make: () => object) => (random() < chance ? make() : {});

  const count = assign({ n: ({ context, event }) => (context.n + (event.by ?? 1)) % 3 });
  const guard = (n = pick([0, 1, 2])) => ({ guard: ({ context }) => context.n === n });
  const transition = (targets, actions = [count, count, raise({ type: 'raised' })]) => ({
    ...maybe(0.8, () => ({ target: pick(targets) })),
    ...maybe(0.4, guard),
    ...maybe(0.5, () => ({ actions: pick(actions) })),
  });

  const handlers = (key: string, targets: string[]) => {
    const some = (types) => types.filter(() => random() < 0.6);
    const on = some(['a', 'b', 'c.*']).map((type) => [type, [0, 1].map(() => transition(targets))]);
    const ended = () => ({
      ...maybe(0.7, () => ({ target: pick(targets), reenter: random() < 0.5 })),
      actions: count,
    });
    return {
      on: {
        ...Object.fromEntries(on),
        ...maybe(0.3, () => ({ raised: transition(targets, [count]) })),
      },
      ...maybe(0.3, () => ({ after: { 10: ended() } })),
      ...maybe(0.3, () => ({
        invoke: { src: 'work', onDone: ended(), ...maybe(0.7, () => ({ onError: ended() })) },
      })),
      // Only the first state has one, so that they form no loop.
      ...maybe(key === 'p' ? 0.3 : 0, () => ({ always: { ...guard(), target: 'q' } })),
    };
  };

  const region = (depth: number) => {
    const inner = KEYS.map(() =>
      depth < 2 && random() < 0.4 / (depth + 1) ? nested(depth + 1) : {},
    );
    const targets = KEYS.flatMap((key, at) =>
      inner[at].states?.last ? [key, `${key}.last`] : key,
    );
    const states = KEYS.map((key, at) => [key, { ...inner[at], ...handlers(key, targets) }]);
    // History multiplies the states, so it is rare.
    const history = { last: { type: 'history', history: pick(['shallow', 'deep']) } };
    const end = maybe(0.15, () => ({ r: { type: 'final' } }));
    const hasEnd = 'r' in end && !inner[2].initial;
    return {
      initial: 'p',
      states: {
        ...Object.fromEntries(states),
        ...(hasEnd && end),
        ...maybe(depth === 1 ? 0.5 : 0, () => history),
      },
    };
  };
  const nested = (depth: number) =>
    depth === 1 && random() < 0.3
      ? { type: 'parallel', states: { left: region(2), right: region(2) } }
      : region(depth);

  const machine = createMachine(
    { id: 'm', context: { n: 0 }, ...region(0) },
    { actors: { work: fromPromise(async () => {}) } },
  );
  const ownEvents = ({ after, invoke }) => [
    ...after.map(({ eventType }) => ({ type: eventType })),
    ...invoke.flatMap(({ id }) =>
      ['done', 'error'].map((end) => ({ type: `xstate.${end}.actor.${id}` })),
    ),
  ];
  const isHandled = (state, event) =>
    event.type.includes('.error.') || machine.getTransitionData(state, event).length > 0;
  const options = {
    events: (state) =>
      state.status === 'active'
        ? [...SAMPLES, ...state._nodes.flatMap(ownEvents)].filter((one) => isHandled(state, one))
        : [],
    serializeEvent: ({ type, by = '' }) => `${type}${by}`,
    serializeState: ({ status, value, context, historyValue }) => {
      const history = Object.entries(historyValue).map(([at, nodes]) =>
        [at, ...nodes.map(({ id }) => id)].join(),
      );
      return JSON.stringify([status, value, context.n, history.sort()]);
    },
  };
  return { machine, model: { input: undefined, samples: SAMPLES }, options };
}
