/**
 * Formats transition coverage as an lcov tracefile for `genhtml`, editors and coverage services.
 * Each transition is reported as a branch on the source line that names its event.
 */
import { statesOf, type Chart, type ChartState, type ChartTransition } from './chart.ts';
import type { Coverage } from './coverage.ts';

/** The state config key under which each kind of transition is defined. */
const KEY_OF: Readonly<Record<Exclude<ChartTransition['kind'], 'event'>, string>> = {
  after: 'after',
  always: 'always',
  done: 'onDone',
  error: 'onError',
};

/** `text` is the source of the module at `path`, and `variable` the machine's name in it. */
export function lcovOf(
  chart: Chart,
  coverage: Coverage,
  path: string,
  text: string,
  variable = 'default',
): string {
  const lines = new Map<number, number[]>();
  const offsets = offsetsOf(chart.root, text, startOf(chart, text, variable));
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
function offsetsOf(root: ChartState, text: string, start: number): Map<string, number> {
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
  visit(root, start);
  return offsets;
}

/** A module can have several machines with one id, or with none. Takes the one with the most of the chart's keys, and then the named one. */
function startOf({ name, root }: Chart, text: string, variable: string): number {
  const keys = [...statesOf(root)].flatMap((one) => [
    one.key,
    ...one.transitions.map(({ event }) => event),
  ]);
  const id = new RegExp(`\\bid:\\s*['"]${escaped(name)}['"]`);
  const named = text.search(`\\b(?:const|let|var|function|export) ${escaped(variable)}\\b`);
  const calls = text
    .matchAll(/\bcreateMachine\b(?=[(<])/g)
    .map(({ index }) => index)
    .toArray();

  const parts = [0, ...calls].map((start, at) => {
    const part = text.slice(start, calls[at]);
    const found = keys.filter((key) => offsetOf(part, key, 0) > 0).length + Number(id.test(part));
    const isNamed = named >= 0 && start === calls.find((call) => call > named);
    return { start: start + Math.max(0, part.search(id)), score: 2 * found + Number(isNamed) };
  });
  return parts.reduce((best, one) => (one.score > best.score ? one : best)).start;
}

const escaped = (key: string): string => key.replaceAll(/\W/g, String.raw`\$&`);

/** The offset of a key, or `from` if it is not found. */
function offsetOf(text: string, key: string, from: number): number {
  const keys = new RegExp(`(?<=[{,\\s])(['"]?)${escaped(key)}\\1\\s*:`, 'g');
  keys.lastIndex = from;
  return keys.exec(text)?.index ?? from;
}

const lineAt = (text: string, offset: number): number => text.slice(0, offset).split('\n').length;
