/** Pure functions of the Flows view: which flow to follow, its lane groups, and its Mermaid text. */
import type { Flow, FlowParticipant, FlowStep, FlowSummary } from '../../../flows/flow.types.ts';

/** Follow mode leaves a running flow once it has been idle for this long, such as a sync with an offline peer. */
const IDLE_MS = 5_000;

/** Follow mode shows the flow with the latest step, but it stays with a flow that is still making progress. */
export function flowToFollow(
  flows: readonly FlowSummary[],
  shownId: number | undefined,
): FlowSummary | undefined {
  const latest = flows.toSorted((a, b) => a.updatedAtMs - b.updatedAtMs).at(-1);
  const shown = flows.find(({ id }) => id === shownId);
  const isBusy =
    shown?.outcome === 'running' && (latest?.updatedAtMs ?? 0) - shown.updatedAtMs < IDLE_MS;
  return isBusy ? shown : latest;
}

export interface LaneGroup {
  /** Undefined for a lane that belongs to no group. */
  readonly name: string | undefined;
  /** The index of its first lane. */
  readonly first: number;
  readonly lanes: FlowParticipant[];
}

export function laneGroups(participants: readonly FlowParticipant[]): LaneGroup[] {
  const groups: LaneGroup[] = [];
  for (const [first, lane] of participants.entries()) {
    const last = groups.at(-1);
    if (lane.group !== undefined && last?.name === lane.group) last.lanes.push(lane);
    else groups.push({ name: lane.group, first, lanes: [lane] });
  }
  return groups;
}

/** Keeps the lanes of one group and those without a group, and the steps between them. */
export function onlyGroup(
  flow: Flow,
  group: string | undefined,
): Pick<Flow, 'participants' | 'steps'> {
  if (!flow.participants.some((lane) => group !== undefined && lane.group === group)) return flow;
  const participants = flow.participants.filter((lane) => (lane.group ?? group) === group);
  const ids = new Set(participants.map(({ id }) => id));
  return { participants, steps: flow.steps.filter(({ from, to }) => ids.has(from) && ids.has(to)) };
}

/** The number of steps that were dropped before the step at `index`. */
export const droppedBefore = (steps: readonly FlowStep[], index: number): number =>
  (steps[index]?.seq ?? 0) - (steps[index - 1]?.seq ?? 0) - 1;

/** Mermaid ends a statement at `;` or a line break, starts a comment at `#` or `%%`, and renders HTML tags. */
const escaped = (text: string): string =>
  text.replaceAll(/\s+/g, ' ').replaceAll(/[#;%<>&]/g, (sign) => `#${sign.codePointAt(0)};`);

/** Returns a flow as the text of a Mermaid sequence diagram. */
export function flowToMermaid({ title, participants, steps }: Flow): string {
  const aliases = new Map(participants.map(({ id }, index) => [id, `p${index + 1}`]));
  const lanes = laneGroups(participants).flatMap(({ name, lanes: own }) => {
    const lines = own.map((lane) => `participant ${aliases.get(lane.id)} as ${escaped(lane.name)}`);
    if (name === undefined) return lines;
    return [`box transparent ${escaped(name)}`, ...lines.map((line) => `  ${line}`), 'end'];
  });
  const arrows = steps.flatMap(
    ({ from, to, name, detail, isReply, isFailure, isInferred }, index) => {
      const notes = [detail, isInferred && 'inferred'].filter(Boolean).join(', ');
      const arrow = `${isReply ? '--' : '-'}${isFailure ? 'x' : '>>'}`;
      const line = `${aliases.get(from)}${arrow}${aliases.get(to)}: ${escaped(notes ? `${name} (${notes})` : name)}`;
      const dropped = droppedBefore(steps, index);
      return dropped > 0 ? [`Note over p1: ${dropped} steps were dropped`, line] : [line];
    },
  );
  const lines = [`title ${escaped(title)}`, ...lanes, ...arrows];
  return `sequenceDiagram\n${lines.map((line) => `  ${line}\n`).join('')}`;
}
