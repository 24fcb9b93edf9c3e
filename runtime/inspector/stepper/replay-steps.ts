/** Replays clicked transitions with XState's pure `transition`, which starts no actor and runs no effect. */
import { and, transition, type AnyMachineSnapshot, type AnyStateMachine } from 'xstate';
import type { AnyActorLogic, AnyActorScope, AnyEventObject, AnyStateNode } from 'xstate';
import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import { captionOf, chartOf, transitionIdOf, type ChartTransition } from '../../charts/chart.ts';
import { isWithin, lineagesOf, transitionsIn } from '../../charts/layout/plan.ts';
import { shown } from '../recorder/redact.ts';
import type { GuardResult, Position, Walk, WalkStep } from '../ui/stepper/wire.types.ts';

/** A step that evaluates more transitions is assumed to loop. */
const EVALUATIONS_MAX = 10_000;

type Definition = NonNullable<AnyStateNode['always']>[number];
type Decide = (id: string, evaluate: () => boolean) => boolean;
interface Checked {
  check(snapshot: unknown, args: unknown, self: unknown): boolean;
}

const definitionsIn = (node: AnyStateNode): Definition[] => [
  ...(node.always ?? []),
  ...[...node.transitions.values()].flat(),
  ...Object.values(node.states).flatMap(definitionsIn),
];

/** Runs `work` while `decide` replaces every guard. XState has no hook for this, so the definitions are changed and restored. */
function withGuardOverride<Result>(
  machine: AnyStateMachine,
  decide: Decide,
  work: () => Result,
): Result {
  const originals = definitionsIn(machine.root).map((one) => [one, one.guard] as const);
  for (const [one, guard] of originals) {
    const own = and((guard ? [guard] : []) as []) as unknown as Checked;
    const check: Checked['check'] = (snapshot, args) =>
      decide(transitionIdOf(one), () => own.check(snapshot, args, own));
    one.guard = Object.assign(() => false, { check });
  }
  try {
    return work();
  } finally {
    for (const [one, guard] of originals) Object.assign(one, { guard });
  }
}

const activeIn = (snapshot?: AnyMachineSnapshot): string[] =>
  (snapshot?._nodes ?? []).map(({ path }) => path.join('.'));

/** Finds a clicked transition again. An edit may have renamed its state, or changed the delay that is part of a timer's event. */
function find(possible: readonly ChartTransition[], id: string): ChartTransition | undefined {
  const kind = /\|(xstate\.\w+\.)/.exec(id)?.[1];
  const isOfState = (one: ChartTransition): boolean => id.startsWith(`${one.source}|`);
  const similar = possible.filter(({ event }) =>
    kind ? event.startsWith(kind) : id.includes(`|${event}|`),
  );
  return possible.find((one) => one.id === id) ?? similar.find(isOfState) ?? similar.at(-1);
}

function eventOf({ kind, event }: ChartTransition, data: unknown): AnyEventObject {
  if (kind === 'done' || kind === 'error')
    return { type: event, [kind === 'done' ? 'output' : 'error']: data };
  // Any event makes XState check the eventless transitions.
  const type = event.replace('*', 'any') || 'xstate.always';
  return { type, ...(data as object), ...(!event.includes('*') && { type }) };
}

function effectOf({ type, params }: { type: string; params?: unknown }): string[] {
  const { event, src, id } = (params ?? {}) as Partial<{
    event: { type: string };
    src: unknown;
    id: string;
  }>;
  if (!type.startsWith('xstate.'))
    return [params === undefined ? type : `${type} ${JSON.stringify(shown(params, 200))}`];
  // The transitions of timers and invocations are on the chart, and stopping them is implied.
  if (/cancel|stopChild/.test(type) || event?.type.startsWith('xstate.after.')) return [];
  const subject = event?.type ?? (typeof src === 'string' && !src.startsWith('xstate.') ? src : id);
  return [`${type.slice('xstate.'.length)} ${subject ?? ''}`.trim()];
}

export function replaySteps(machines: ReadonlyMap<string, AnyStateMachine>, walk: Walk): Position {
  const names = [...machines.keys()];
  const name = names.find((one) => one === walk.machine) ?? names[0] ?? '';
  const machine = machines.get(name) as AnyStateMachine;
  const chart = chartOf(machine);
  const [lineages, all] = [lineagesOf(chart.root), transitionsIn(chart.root)];
  let snapshot: AnyMachineSnapshot | undefined;
  let [taken, effects, guards] = [[] as string[], [] as string[], new Map<string, GuardResult>()];

  const take = ({ transition: id, data, forced }: WalkStep, index: number): void => {
    [taken, effects, guards] = [[], [], new Map()];
    const active = snapshot?.status === 'active' ? activeIn(snapshot) : [];
    const possible = all.filter(({ source }) => active.includes(source));
    const clicked = find(possible, id);
    if (index > 0 && !clicked) throw new Error('No active state has this transition.');
    // The clicked transition wins over its guard, and over the transitions that come before it.
    const competitors = possible.filter(
      (one) => one.event === clicked?.event && isWithin(lineages, one.source, clicked.source),
    );
    const wanted = new Map(competitors.map((one) => [one.id, one === clicked]));
    if (clicked && forced?.[clicked.id] === false) wanted.clear();
    for (const [one, result] of Object.entries(forced ?? {})) wanted.set(one, result);
    let evaluations = 0;
    const decide: Decide = (one, evaluate) => {
      if (++evaluations > EVALUATIONS_MAX) throw new Error('The eventless transitions never end.');
      let [actual, failure]: [boolean, string?] = [false];
      try {
        actual = evaluate();
      } catch (error) {
        failure = `threw: ${errorMessage(error)}`;
      }
      const [result, isForced] = [wanted.get(one) ?? actual, wanted.delete(one)];
      const known = all.find((other) => other.id === one);
      const isOverruled = result !== actual || failure !== undefined;
      if (known && (known.guard !== undefined || isOverruled) && !guards.has(one))
        guards.set(one, {
          transition: one,
          text: captionOf(known),
          result,
          ...(isOverruled && { actual: failure ?? `returned ${actual}` }),
        });
      if (failure !== undefined && !isForced) throw new Error(`A guard ${failure}`);
      if (result) taken.push(one);
      return result;
    };
    // `transition` computes the initial snapshot of its logic each time, so it gets a stub for the machine.
    const logic = {
      getInitialSnapshot: () => ({ status: 'active' }),
      transition: (_: unknown, event: AnyEventObject, scope: AnyActorScope): unknown =>
        snapshot
          ? machine.transition(snapshot, event, scope)
          : machine.getInitialSnapshot(scope, data),
    } as unknown as AnyActorLogic;
    const event = clicked ? eventOf(clicked, data) : { type: 'xstate.init' };
    const [next, actions] = withGuardOverride(machine, decide, () =>
      transition(logic, undefined, event),
    ) as [AnyMachineSnapshot, { type: string }[]];
    if (next.status === 'error') throw next.error;
    [snapshot, effects] = [next, actions.flatMap(effectOf)];
  };

  const problems = walk.steps.map((step, index) => {
    try {
      take(step, index);
      return null;
    } catch (error) {
      taken = [];
      return errorMessage(error);
    }
  });
  return {
    machine: name,
    machines: names,
    chart,
    active: activeIn(snapshot).filter((id) => id !== ''),
    status: snapshot?.status ?? 'error',
    context: shown(snapshot?.context ?? {}),
    taken,
    effects,
    guards: [...guards.values()],
    problems,
  };
}
