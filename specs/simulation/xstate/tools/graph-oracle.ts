/** Compares the search with the traversals of `@xstate/graph`, which take each step with XState's own `transition`. */
import { getAdjacencyMap, getShortestPaths } from '@xstate/graph';
import { initialTransition, transition } from 'xstate';
import { exploreMachine, graphOptions } from '../../../../runtime/library/testing/index.ts';

/** A timer or an actor ends only once, which `@xstate/graph` does not know. This adds their events to each state as `spent`. */
function withSpentEvents(machine, options) {
  const next = (from, event) => {
    const [state, actions] = transition(machine, from, event);
    const started = actions.flatMap(({ type, params }) =>
      type === 'xstate.raise' || type === 'xstate.spawnChild' ? params.id : [],
    );
    const running = state._nodes.flatMap(({ after, invoke }) => [
      ...after.map(({ eventType }) => eventType),
      ...invoke.map(({ id }) => id),
    ]);
    const spent = [...from.spent, subjectOf(event)].filter(
      (id) => running.includes(id) && !started.includes(id),
    );
    return { ...state, spent: spent.sort() };
  };
  const traversal = {
    fromState: { ...initialTransition(machine, options.input)[0], spent: [] },
    events: (state) => options.events(state).filter((one) => !state.spent.includes(subjectOf(one))),
    serializeState: (state) => options.serializeState(state) + state.spent.join(),
    serializeEvent: options.serializeEvent,
  };
  return [{ transition: next }, traversal] as const;
}

const subjectOf = ({ type }) =>
  type.startsWith('xstate.after.') ? type : /^xstate\.(?:done|error)\.actor\.(.*)/.exec(type)?.[1];

/** Lists some of the states, edges and distances that only one side has. */
export function graphDifferences(machine, model, options = graphOptions(model)): string[] {
  const { serializeState: keyOf, serializeEvent } = options;
  const edge = (from, event, to) => `${keyOf(from)} — ${serializeEvent(event)} → ${keyOf(to)}`;
  const linesOf = (states, edges, distances) => {
    const byState = Map.groupBy(distances, ([state]) => keyOf(state));
    const shortest = (all) => Math.min(...all.map(([, steps]) => steps));
    return new Set([
      ...states.map(keyOf),
      ...edges.map(({ from, event, to }) => edge(from, event, to)),
      ...[...byState].map(([key, all]) => `${key} is ${shortest(all)} steps away`),
    ]);
  };

  const traversal = withSpentEvents(machine, options);
  const nodes = Object.values(getAdjacencyMap(...traversal));
  const expected = linesOf(
    nodes.map(({ state }) => state),
    nodes.flatMap(({ state: from, transitions }) =>
      Object.values(transitions).map(({ event, state: to }) => ({ from, event, to })),
    ),
    getShortestPaths(...traversal).map(({ state, weight }) => [state, weight]),
  );

  const { states, edges } = exploreMachine(machine, model);
  const found = linesOf(states, edges, [
    [states[0], 0],
    ...edges.map(({ to, prefix }) => [to, prefix.length + 1]),
  ]);

  return [
    ...[...expected.difference(found)].slice(0, 3).map((one) => `Only XState: ${one}`),
    ...[...found.difference(expected)].slice(0, 3).map((one) => `Only the search: ${one}`),
  ];
}
