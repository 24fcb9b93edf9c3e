/**
 * Formats transition coverage as an lcov tracefile for `genhtml`, editors and coverage services.
 * Each transition is reported as a branch on the source line that names its event.
 */
import type { Chart, ChartState, ChartTransition } from './chart.ts';
import type { Coverage } from './coverage.ts';

/** The state config key under which each kind of transition is defined. */
const KEY_OF: Readonly<Record<Exclude<ChartTransition['kind'], 'event'>, string>> = {
  after: 'after',
  always: 'always',
  done: 'onDone',
  error: 'onError',
};

/** `text` is the source of the module at `path`. */
export function lcovOf(chart: Chart, coverage: Coverage, path: string, text: string): string {
  const lines = new Map<number, number[]>();
  const offsets = offsetsOf(chart, text);
  for (const { source, event, index, count } of coverage.transitions) {
    const line = lineAt(text, offsets.get(`${source}|${event}|${index}`) ?? 0);
    lines.set(line, [...(lines.get(line) ?? []), count]);
  }
  const sorted = [...lines].toSorted(([a], [b]) => a - b);
  const branches = sorted.flatMap(([line, counts]) =>
    counts.map((count, at) => `BRDA:${line},0,${at},${count}`),
  );
  const taken = coverage.transitions.filter(({ count }) => count > 0).length;
  // A line is covered only if all of its transitions are.
  const data = sorted.map(([line, counts]) => `DA:${line},${Math.min(...counts)}`);
  const hit = sorted.filter(([, counts]) => !counts.includes(0)).length;
  return [
    'TN:',
    `SF:${path}`,
    ...branches,
    `BRF:${coverage.transitions.length}`,
    `BRH:${taken}`,
    ...data,
    `LF:${sorted.length}`,
    `LH:${hit}`,
    'end_of_record\n',
  ].join('\n');
}

/**
 * Finds each transition's source offset: the first matching key after its state's key. A generated
 * transition does not appear in the source and is attributed to its state.
 */
function offsetsOf({ name, root }: Chart, text: string): Map<string, number> {
  const offsets = new Map<string, number>();
  /** Returns the last offset within the state, after which the next state is defined. */
  const visit = (state: ChartState, from: number): number => {
    let last = from;
    for (const { id, kind, event } of state.transitions) {
      const offset = offsetOf(text, kind === 'event' ? event : KEY_OF[kind], from + 1);
      offsets.set(id, offset);
      last = Math.max(last, offset);
    }
    let next = offsetOf(text, 'states', from);
    for (const child of state.states) next = visit(child, offsetOf(text, child.key, next + 1));
    return Math.max(last, next);
  };
  visit(root, Math.max(0, text.search(new RegExp(`\\bid:\\s*['"]${escaped(name)}['"]`))));
  return offsets;
}

const escaped = (key: string): string => key.replaceAll(/\W/g, String.raw`\$&`);

/** The offset of a key, or `from` if it is not found. */
function offsetOf(text: string, key: string, from: number): number {
  const keys = new RegExp(`(?<=[{,\\s])(['"]?)${escaped(key)}\\1\\s*:`, 'g');
  keys.lastIndex = from;
  return keys.exec(text)?.index ?? from;
}

const lineAt = (text: string, offset: number): number => text.slice(0, offset).split('\n').length;
