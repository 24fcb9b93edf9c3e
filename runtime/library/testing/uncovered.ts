/** Explains why a transition was not taken, and finds those that no data can make a machine take. */
import type { AnyStateMachine, AnyStateNode } from 'xstate';
import { nodeAt, nodesOf } from '../../../supervisor/durable/releases/chart.ts';
import { chartOf, statesOf, transitionIdOf, type ChartTransition } from '../charts/chart.ts';

export const transitionsOf = (machine: AnyStateMachine): ChartTransition[] =>
  [...statesOf(chartOf(machine).root)].flatMap(({ transitions }) => transitions);

/** The transitions that compete with this one, in their order. */
function competitorsOf(machine: AnyStateMachine, { source, event }: ChartTransition) {
  const node = nodeAt(machine, source);
  return (event === '' ? node?.always : node?.transitions.get(event)) ?? [];
}

/** The reasons by transition id. It assumes that every guard can be true or false. */
export function deadTransitions(machine: AnyStateMachine): Map<string, string> {
  const reached = new Set<AnyStateNode>();
  const live = new Set<string>();
  const enter = (node: AnyStateNode | undefined): void => {
    if (!node || reached.has(node)) return;
    reached.add(node);
    enter(node.parent);
    if (node.type === 'parallel') Object.values(node.states).forEach(enter);
    if (node.type === 'compound') node.initial.target.forEach(enter);
    // XState resolves the default target of a history state only when it is entered.
    if (node.type === 'history' && node.config.target) nodesOf(machine).forEach(enter);
    for (const competitors of [node.always ?? [], ...node.transitions.values()])
      for (const transition of competitors.slice(
        0,
        competitors.findIndex(({ guard }) => !guard) + 1 || undefined,
      )) {
        live.add(transitionIdOf(transition));
        transition.target?.forEach(enter);
      }
  };
  enter(machine.root);

  const whyDead = ({ source }: ChartTransition): string =>
    reached.has(nodeAt(machine, source) as AnyStateNode)
      ? 'an earlier transition for the same event has no guard, so it always wins'
      : `no path leads from the initial state to ${source}`;
  const dead = transitionsOf(machine).filter(({ id }) => !live.has(id));
  return new Map(
    dead.map((transition) => [
      transition.id,
      `The transition can never be taken: ${whyDead(transition)}.`,
    ]),
  );
}

const OPTIONS: Partial<Record<ChartTransition['kind'], string>> = {
  event: '`events`',
  done: '`outputs`',
  error: '`errors`',
};

/** The reason for a transition that is not dead. `failure` is the error of its step, if any. */
export function whyMissed(
  machine: AnyStateMachine,
  transition: ChartTransition,
  { isEntered, failure }: { readonly isEntered: boolean; readonly failure: string | undefined },
): string {
  const { id, source, event, kind, guard } = transition;
  const option = OPTIONS[kind] ?? '`input`, `events` or `outputs`';
  const competitors = competitorsOf(machine, transition);
  const at = competitors.findIndex((competitor) => transitionIdOf(competitor) === id);
  const code = competitors[at]?.guard;
  const oneLine = (text: string): string => text.replace(/\s+/g, ' ');
  if (failure !== undefined)
    return `Its step failed with every sample: "${oneLine(failure)}" If the data is at fault, set ${option}.`;
  if (!isEntered)
    return `The state ${source} was never entered. Cover a transition that leads to it.`;
  if (event.startsWith('xstate.done.state.') && at === 0 && guard === undefined)
    return `The state ${source} never reached a final state.`;
  if (guard !== undefined) {
    const name =
      typeof code === 'function' && /^(guard|inline)$/.test(guard)
        ? `\`${oneLine(String(code))}\``
        : guard;
    return `The guard ${name} was never true${at > 0 ? ' when the earlier ones were false' : ''}. Set ${option} to data that it accepts.`;
  }
  if (at > 0) return `An earlier guard was always true. Set ${option} to data that it rejects.`;
  return `No sample triggered it, or another transition or timer always came first. Check ${option}.`;
}
