/** Parses a recording, distinguishing an invalid file from a truncated one. */
import { setImmediate as nextTurn } from 'node:timers/promises';
import { isShallow, jsonIn } from '../../../../machines/kernel/json.ts';
import type { Chart } from '../../charts/chart.ts';
import { inspectError } from '../errors.ts';
import type { RecordingInfo } from '../ui/views.types.ts';
import type { LogRow } from '../ui/wire.types.ts';
import { LINE_CHARACTERS_MAX, RECORDING_BYTES_MAX, RECORDING_LINES_MAX } from './bounds.ts';
import {
  VERSION,
  headerSchema,
  lineSchema,
  type Header,
  type ReadLine,
  type RecordedActor,
  type RecordedStep,
} from './line.schema.ts';

export interface RecordedPath {
  first?: RecordedActor;
  readonly steps: RecordedStep[];
}

export interface Recorded {
  readonly info: RecordingInfo;
  readonly log: readonly LogRow[];
  /** The lines that change the tree's rows, in order. */
  readonly changes: readonly Extract<ReadLine, { type: 'log' | 'rows' }>[];
  readonly paths: ReadonlyMap<string, RecordedPath>;
  readonly machines: ReadonlyMap<string, Chart>;
}

/** Allows two extra lines for the header and the end. */
const LINES_MAX = RECORDING_LINES_MAX + 2;

/** The longest that parsing blocks the event loop before yielding. */
const SLICE_MS = 20;

/**
 * Reads a whole recording into memory. A truncated last line is ignored. Rejects with
 * MESH_ERR_INSPECT_RECORDING or MESH_ERR_INSPECT_RECORDING_NEWER.
 */
export async function readRecording(text: string): Promise<Recorded> {
  if (text.length > RECORDING_BYTES_MAX * 2) throw damaged(1, 'the file is too large');
  const lines = text.split('\n');
  if (lines.length > LINES_MAX + 1)
    throw damaged(1, `the file has too many lines (${lines.length})`);
  const { title, startedAtMs } = headerOf(lines[0] ?? '');
  const log: LogRow[] = [];
  const changes: Recorded['changes'][number][] = [];
  const paths = new Map<string, RecordedPath>();
  const machines = new Map<string, Chart>();
  const at = (path: string): RecordedPath => {
    const known = paths.get(path) ?? { steps: [] };
    paths.set(path, known);
    return known;
  };
  let [endedAtMs, end] = [startedAtMs, 'torn'];
  let sliceMs = performance.now();
  for (const [index, line] of lines.entries()) {
    if (index === 0 || line === '') continue;
    if (line.length > LINE_CHARACTERS_MAX)
      throw damaged(
        index + 1,
        `it has ${line.length} characters, and the limit is ${LINE_CHARACTERS_MAX}`,
      );
    if (performance.now() - sliceMs > SLICE_MS) {
      await nextTurn();
      sliceMs = performance.now();
    }
    const value = jsonIn(line);
    const { data } = lineSchema.safeParse(isShallow(value) ? value : undefined);
    if (data === undefined && index === lines.length - 1) break;
    if (data === undefined) throw damaged(index + 1, 'the line is not a valid entry');
    if (data.type === 'log' || data.type === 'rows') changes.push(data);
    if (data.type === 'log' || data.type === 'end') endedAtMs = Math.max(endedAtMs, data.atMs);
    if (data.type === 'chart') machines.set(data.key, data.chart);
    else if (data.type === 'actor') at(data.path).first = data;
    else if (data.type === 'end') end = data.why;
    else if (data.type === 'log') {
      const { type: _type, ...row } = data;
      log.push(row);
    } else if (data.type === 'step') {
      const { type: _type, path, ...step } = data;
      at(path).steps.push(step);
    }
  }
  const [firstSeq, lastSeq] = [log[0]?.seq ?? 0, log.at(-1)?.seq ?? 0];
  const info = { title, startedAtMs, endedAtMs, firstSeq, lastSeq, end };
  return { info, log, changes, paths, machines };
}

const damaged = (line: number, found: string) =>
  inspectError(
    'MESH_ERR_INSPECT_RECORDING',
    `Cannot read the recording at line ${line}: ${found}.`,
  );

function headerOf(line: string): Header {
  const { success, data } = headerSchema.safeParse(jsonIn(line));
  if (!success) throw damaged(1, 'the header is missing or invalid');
  if (data.version > VERSION)
    throw inspectError(
      'MESH_ERR_INSPECT_RECORDING_NEWER',
      `The recording has format version ${data.version} (written by release ${data.writer}), but this release reads only version ${VERSION}.`,
    );
  return data;
}
