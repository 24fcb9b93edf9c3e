/** Answers the UI's requests from a recording instead of a live tree. */
import { drawnChart } from '../../charts/chart.ts';
import { machineRows } from '../recorder/chart-registry.ts';
import { STEPS_MAX } from '../recorder/ring.ts';
import type { InspectorRequest } from '../server/link.types.ts';
import type { RecordingInfo } from '../ui/views.types.ts';
import type { ActorDetails, Json, LogRow, MachineRow, Step, ActorRow } from '../ui/wire.types.ts';
import type { RecordedPath, Recorded } from './read-recording.ts';

const NOT_RECORDED = {
  available: false,
  why: 'A recording contains only actors and their events.',
  hint: 'Close the recording to see live data.',
} as const;

/** A loaded recording, shared by all its viewers. */
export class Replay {
  readonly #recorded: Recorded;

  constructor(recorded: Recorded) {
    this.#recorded = recorded;
  }

  get info(): RecordingInfo {
    return this.#recorded.info;
  }

  get log(): readonly LogRow[] {
    return this.#recorded.log;
  }

  /** Returns a new playback position at the end of the recording. Each viewer has its own. */
  moment(): Moment {
    return new Moment(this.#recorded);
  }

  /** Returns undefined if the recording does not contain the requested item. */
  async reply(request: InspectorRequest): Promise<unknown> {
    switch (request.what) {
      case 'tree':
        return this.moment().rows();
      case 'log':
        return this.log;
      case 'machines':
        return this.#machines();
      case 'machine':
        return drawnChart(this.#recorded.machines.get(request.key));
      case 'actor':
        return this.detailsAt(this.moment(), request.path);
      case 'coverage':
      case 'cluster':
      case 'view':
        return NOT_RECORDED;
      default:
        return undefined;
    }
  }

  /** Returns an actor's details at a position, with the surrounding steps. */
  detailsAt(moment: Moment, path: string): ActorDetails | undefined {
    const row = moment.row(path);
    if (row === undefined) return undefined;
    const { first, steps }: RecordedPath = this.#recorded.paths.get(path) ?? { steps: [] };
    const done = steps.findLastIndex(({ seq }) => seq <= moment.seq) + 1;
    const from = Math.max(0, Math.min(done - STEPS_MAX / 2, steps.length - STEPS_MAX));
    const shown = completed(first?.context ?? 'null', steps, from);
    const current = done === 0 ? undefined : shown[done - 1 - from];
    return {
      path,
      incarnation: first?.incarnation ?? 1,
      machine: row.machine,
      status: row.status,
      active: current?.active ?? first?.active ?? [],
      tags: [],
      accepts: [],
      context: current?.context ?? parsed(first?.context ?? 'null'),
      steps: shown,
    };
  }

  /** Returns the machines with their state counts at the end of the recording. */
  #machines(): MachineRow[] {
    const { machines, paths } = this.#recorded;
    const rows = this.moment().rows();
    const activeStates = rows.map(({ path, machine }) => {
      const known = paths.get(path);
      return { machine, active: known?.steps.at(-1)?.active ?? known?.first?.active ?? [] };
    });
    return machineRows(machines, activeStates);
  }
}

const parsed = (context: string): Json => JSON.parse(context) as Json;

/** Returns up to STEPS_MAX steps, filling in each omitted context from the previous step. */
function completed(first: string, steps: RecordedPath['steps'], from: number): Step[] {
  let context =
    steps.slice(0, from).findLast((step) => step.context !== undefined)?.context ?? first;
  return steps.slice(from, from + STEPS_MAX).map((step) => {
    context = step.context ?? context;
    return { ...step, context: parsed(context) };
  });
}

/** The rows that differ between two positions. */
interface Difference {
  readonly actors: readonly ActorRow[];
  readonly gone: readonly string[];
}

const STATUS_OF: Readonly<Partial<Record<LogRow['kind'], string>>> = {
  start: 'running',
  restart: 'running',
  stop: 'stopped',
  crash: 'crashed',
};

/** A seekable position in a recording, with the tree's rows at that point. */
export class Moment {
  readonly #recorded: Recorded;
  #rows = new Map<string, ActorRow>();
  /** The number of changes applied to the rows. */
  #done = 0;
  #seq = -1;

  constructor(recorded: Recorded) {
    this.#recorded = recorded;
    this.goTo(null);
  }

  /** The sequence number of the last log row applied. */
  get seq(): number {
    return this.#seq;
  }

  rows(): readonly ActorRow[] {
    return [...this.#rows.values()];
  }

  row(path: string): ActorRow | undefined {
    return this.#rows.get(path);
  }

  /**
   * Seeks to just after a log row, or to the end. Seeking forward applies only the new changes, and
   * seeking back replays from the start.
   */
  goTo(seq: number | null): Difference {
    const { info, changes } = this.#recorded;
    const to = seq === null ? info.lastSeq : Math.min(Math.max(seq, info.firstSeq), info.lastSeq);
    const before = this.#rows;
    if (to < this.#seq) this.#done = 0;
    this.#rows = to < this.#seq ? new Map() : new Map(before);
    for (; this.#done < changes.length; this.#done++) {
      const change = changes[this.#done];
      if (change === undefined || change.seq > to) break;
      if (change.type === 'log') this.#apply(change);
      else {
        for (const row of change.actors) this.#rows.set(row.path, row);
        for (const path of change.gone) this.#rows.delete(path);
      }
    }
    this.#seq = to;
    return {
      actors: this.rows().filter((row) => before.get(row.path) !== row),
      gone: [...before.keys()].filter((path) => !this.#rows.has(path)),
    };
  }

  #apply({ path, kind, state, atMs }: LogRow): void {
    const row = this.#rows.get(path);
    if (row === undefined) return;
    const status = STATUS_OF[kind];
    this.#rows.set(path, {
      ...row,
      state: state ?? row.state,
      events: row.events + (kind === 'event' ? 1 : 0),
      ...(status === undefined ? {} : { status, sinceMs: atMs }),
    });
  }
}
