/**
 * The label under which an actor's state is counted and listed: its active leaf states, followed by
 * those of its child machines, as in `pastDue > waiting` or `open.paid,open.packed`.
 */
import type { StateValue } from 'xstate';
import { leavesOf } from './releases/chart.ts';

/** A live or a persisted snapshot. It may come from a corrupt record. */
interface Labelled {
  readonly status?: string;
  readonly value?: StateValue;
  readonly children?: Readonly<
    Record<string, { readonly snapshot?: Labelled; getSnapshot?(): Labelled } | undefined>
  >;
}

/** The label of an actor that has no readable record, or is not in the state index yet. */
export const UNKNOWN_STATE = 'unknown';
/** The label and the path together must fit in a database index. */
const LABEL_CHARS_MAX = 400;
/** Separates the states of a machine from those of its children. */
export const LEVEL = ' > ';

export function stateLabel(snapshot: unknown): string {
  const top = (snapshot ?? {}) as Labelled;
  let label = leavesOf(top.value).join() || (top.status ?? UNKNOWN_STATE);
  for (let level = machinesIn(top); level.length > 0; level = level.flatMap(machinesIn)) {
    const leaves = new Set(level.flatMap(({ value }) => leavesOf(value)));
    if (leaves.size > 0) label += LEVEL + [...leaves].sort().join();
  }
  return label;
}

function machinesIn({ children }: Labelled): Labelled[] {
  const machines: Labelled[] = [];
  for (const id in children) {
    const snapshot = children[id]?.getSnapshot?.() ?? children[id]?.snapshot;
    if (snapshot?.status === 'active' && snapshot.value !== undefined) machines.push(snapshot);
  }
  return machines;
}

/** Returns a label that any database can store and index. */
export const storedLabel = (label: unknown): string =>
  String(label)
    .slice(0, LABEL_CHARS_MAX)
    .replaceAll(/[\p{Cc}\p{Cs}]/gu, ' ');

/** Whether an actor with this label is in every state that `wanted` names, or in a substate. */
export function isInState(label: string, wanted: string): boolean {
  const levels = label.split(LEVEL).map((level) => level.split(','));
  return wanted
    .split(LEVEL)
    .every((level, depth) =>
      level
        .split(',')
        .every((state) => levels[depth]?.some((one) => `${one}.`.startsWith(`${state}.`))),
    );
}
