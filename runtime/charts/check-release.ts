/**
 * Whether a new release of a machine can go on from what an older one has saved. The older one is its
 * chart as `mesh machine graph --format json` wrote it; the new one is asked by letting it continue from
 * each state in which an actor can have stood.
 */
import { createActor, type AnyStateMachine, type Snapshot, type StateValue } from 'xstate';
import { z } from 'zod';
import { errorMessage } from '../../machines/kernel/coded-error.ts';
import type { Chart, ChartState } from './chart.ts';
import { chartError } from './errors.ts';

const state = z.object({
  id: z.string(),
  key: z.string(),
  type: z.enum(['atomic', 'compound', 'parallel', 'final', 'history']),
  initial: z.string().optional(),
  get states() {
    return z.array(state);
  },
});
const schema = z.object({ name: z.string(), root: state });

type OldState = Pick<ChartState, 'id' | 'key' | 'type' | 'initial'> & {
  readonly states: readonly OldState[];
};

/** As much of a chart as says where an actor can stand. */
export interface OldChart extends Pick<Chart, 'name'> {
  readonly root: OldState;
}

/** What becomes of an actor that was saved in a state. */
export interface SavedState {
  readonly state: string;
  readonly canContinue: boolean;
  /** Why not. */
  readonly reason?: string;
}

/** Brings a persisted snapshot into the form of the new release, as `resume.migrate`. */
export type Migrate = (snapshot: unknown, version: string | undefined) => unknown;

/** MESH_ERR_CHART_OLD where the text is no chart. */
export function readChart(path: string, text: string): OldChart {
  try {
    return schema.parse(JSON.parse(text)) as OldChart;
  } catch (cause) {
    throw chartError('MESH_ERR_CHART_OLD', `Reading the chart ${path} failed.`, { cause });
  }
}

/** One row for each state without states in which an actor of the old release can have been saved. */
export const checkRelease = (
  { root }: OldChart,
  machine: AnyStateMachine,
  migrate: Migrate = (snapshot) => snapshot,
): SavedState[] =>
  [...placesIn(root)]
    .filter(({ leaf }) => leaf.type !== 'final' || leaf.id.includes('.'))
    .map(({ leaf, value }) => {
      const reason = refusalOf(machine, value ?? {}, migrate);
      return reason === undefined
        ? { state: leaf.id, canContinue: true }
        : { state: leaf.id, canContinue: false, reason };
    });

function refusalOf(
  machine: AnyStateMachine,
  value: StateValue,
  migrate: Migrate,
): string | undefined {
  const saved = { status: 'active', value, context: {}, children: {}, historyValue: {} };
  try {
    const snapshot = migrate(saved, undefined) as Snapshot<unknown>;
    const { status, error } = createActor(machine, { snapshot }).getSnapshot() as Snapshot<unknown>;
    return status === 'error' ? errorMessage(error) : undefined;
  } catch (error) {
    return errorMessage(error);
  }
}

interface Place {
  readonly leaf: OldState;
  /** Below the state that was asked; undefined where that is the leaf itself. */
  readonly value: StateValue | undefined;
}

function* placesIn(state: OldState): Generator<Place> {
  const states = state.states.filter(({ type }) => type !== 'history');
  if (states.length === 0) yield { leaf: state, value: undefined };
  for (const inner of states)
    for (const { leaf, value } of placesIn(inner))
      yield { leaf, value: valueOf(state, inner.key, value) };
}

/** Where the other regions of a parallel state are does not matter: they have places of their own. */
function valueOf(state: OldState, key: string, value: StateValue | undefined): StateValue {
  if (state.type !== 'parallel') return value === undefined ? key : { [key]: value };
  const regions = state.states.map((region) => [region.key, initialOf(region) ?? {}]);
  return { ...(Object.fromEntries(regions) as object), [key]: value ?? {} };
}

function initialOf(state: OldState): StateValue | undefined {
  const inner = state.states.find(({ key, id }) => key === state.initial || id === state.initial);
  if (state.type === 'parallel') return valueOf(state, state.states[0]?.key ?? '', undefined);
  return inner && valueOf(state, inner.key, initialOf(inner));
}
