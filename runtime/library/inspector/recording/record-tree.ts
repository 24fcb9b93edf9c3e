/** Records a tree's activity for later replay. */
import { setImmediate as nextTurn, setTimeout as pause } from 'node:timers/promises';
import type { AnyMachineSnapshot } from 'xstate';
import type { Tree } from '../../../../supervisor/index.ts';
import { VERSION as WRITER } from '../../../system/version.ts';
import { DELTA_PERIOD_MS, LOG_ROWS_MAX, Ring } from '../recorder/ring.ts';
import { activeOf } from '../recorder/chart-registry.ts';
import { Recorder, type Delta } from '../recorder/recorder.ts';
import { shown } from '../recorder/redact.ts';
import type { Step } from '../ui/wire.types.ts';
import {
  CONTEXT_CHARACTERS,
  RECORDING_BYTES_MAX,
  RECORDING_LINES_MAX,
  ROWS_IN_A_LINE,
} from './bounds.ts';
import { FORMAT, VERSION, type Header, type RecordedLine } from './line.schema.ts';

export interface RecordOptions {
  /**
   * Stops the recording after flushing pending events. Without it, recording continues until the
   * tree stops or the size limit is reached.
   */
  readonly signal?: AbortSignal;
  /** The recording's title. Defaults to the root's path. */
  readonly title?: string;
  /** The size limit in bytes. Default 64 MiB. */
  readonly bytesMax?: number;
}

/**
 * Yields the lines of a recording as JSON, without newlines: first the current state, then the
 * changes, ten times a second. Secrets are redacted. It finishes with a line that gives the reason
 * when `signal` aborts, the tree stops or the size limit is reached.
 */
export async function* recordTree(
  tree: Tree,
  options: RecordOptions = {},
): AsyncGenerator<string, void, undefined> {
  const { signal, title = tree.path, bytesMax = RECORDING_BYTES_MAX } = options;
  const writer = new LineWriter(tree);
  const ended = new AbortController();
  // Reading `tree.ended` would tell `startTree` that the program handles the end.
  tree.monitor(tree.path, () => ended.abort());
  const stopped = AbortSignal.any([ended.signal, ...(signal ? [signal] : [])]);
  let [bytes, lines] = [0, 0];
  const header: Header = {
    format: FORMAT,
    version: VERSION,
    writer: WRITER,
    title,
    startedAtMs: Date.now(),
  };
  try {
    yield JSON.stringify(header);
    for (let isFirst = true; ; isFirst = false) {
      const isLast = stopped.aborted;
      // Observers are notified on a later turn, so wait for the initial state and for the final
      // events.
      if (isFirst || isLast) await nextTurn();
      for (const line of isFirst ? writer.first() : writer.next()) {
        const text = JSON.stringify(line);
        bytes += Buffer.byteLength(text) + 1;
        lines++;
        if (bytes > bytesMax || lines > RECORDING_LINES_MAX) {
          yield end('full');
          return;
        }
        yield text;
      }
      if (isLast) break;
      // After an abort, the loop runs once more to flush the remaining events.
      await pause(DELTA_PERIOD_MS, undefined, { signal: stopped }).catch(() => undefined);
    }
    yield end(ended.signal.aborted ? 'the tree ended' : 'asked');
  } finally {
    writer.close();
  }
}

const end = (why: string): string =>
  JSON.stringify({ type: 'end', why, atMs: Date.now() } satisfies RecordedLine);

interface TakenStep {
  readonly path: string;
  readonly step: Omit<Step, 'context'>;
  readonly context: unknown;
}

/** Converts the recorder's new data into lines of a recording. */
class LineWriter {
  readonly #recorder: Recorder;
  /** The same capacity as the log, so that a slow consumer loses steps and log rows together. */
  readonly #steps = new Ring<TakenStep>(LOG_ROWS_MAX);
  readonly #charts = new Set<string>();
  /**
   * Each actor's last context. Comparing references is enough, because XState creates a new object
   * for each change.
   */
  readonly #contexts = new Map<string, unknown>();
  /** The sequence number of the last log row. */
  #seq = 0;

  constructor(tree: Tree) {
    this.#recorder = new Recorder(tree, (path, step, context) =>
      this.#steps.push({ path, step, context }),
    );
  }

  close(): void {
    this.#recorder.close();
  }

  *first(): Generator<RecordedLine> {
    const delta = this.#recorder.all();
    this.#steps.clear();
    yield* this.#newCharts();
    for (const { path, incarnation, snapshot } of this.#recorder.actors()) {
      const { context, tags } = (snapshot ?? {}) as Partial<AnyMachineSnapshot>;
      this.#contexts.set(path, context);
      yield {
        type: 'actor',
        path,
        incarnation,
        active: activeOf(snapshot),
        tags: tags instanceof Set ? [...tags] : [],
        context: shown(context ?? null, CONTEXT_CHARACTERS),
      };
    }
    this.#seq = delta.log.at(-1)?.seq ?? 0;
    yield* rowsOf(delta, this.#seq);
  }

  *next(): Generator<RecordedLine> {
    const delta = this.#recorder.delta();
    const steps = this.#steps.toArray();
    this.#steps.clear();
    yield* this.#newCharts();
    for (const row of delta?.log ?? []) yield { type: 'log', ...row };
    for (const { path, step, context } of steps) {
      const isSame = this.#contexts.has(path) && this.#contexts.get(path) === context;
      this.#contexts.set(path, context);
      const line = {
        type: 'step',
        path,
        ...step,
        active: [...step.active],
        taken: [...step.taken],
      };
      yield (
        isSame ? line : { ...line, context: shown(context ?? null, CONTEXT_CHARACTERS) }
      ) as RecordedLine;
    }
    this.#seq = delta?.log.at(-1)?.seq ?? this.#seq;
    if (delta) yield* rowsOf(delta, this.#seq);
    for (const path of delta?.gone ?? []) this.#contexts.delete(path);
  }

  *#newCharts(): Generator<RecordedLine> {
    for (const [key, chart] of this.#recorder.charts.all()) {
      if (this.#charts.has(key)) continue;
      this.#charts.add(key);
      yield { type: 'chart', key, chart };
    }
  }
}

function* rowsOf({ actors, gone }: Delta, seq: number): Generator<RecordedLine> {
  const length = Math.max(actors.length, gone.length);
  for (let from = 0; from < length; from += ROWS_IN_A_LINE) {
    const to = from + ROWS_IN_A_LINE;
    yield { type: 'rows', seq, actors: actors.slice(from, to), gone: gone.slice(from, to) };
  }
}

/** Records until `signal` aborts or `forMs` have passed. Both are optional. */
export function recordFor(tree: Tree, forMs: number | undefined, signal: AbortSignal | undefined) {
  const signals = [signal, forMs === undefined ? undefined : AbortSignal.timeout(forMs)];
  return recordTree(tree, { signal: AbortSignal.any(signals.filter((one) => one !== undefined)) });
}
