/** The world outside a program: it records effects, and holds the promises and callbacks that wait for it. */
import type { InspectionEvent } from 'xstate';
import type { Tree } from '../../../supervisor/index.ts';
import type { Facts } from './facts.ts';
import { show, withoutIds } from './show.ts';

export interface JobControls {
  /** Reports progress. */
  readonly tick?: () => void;
  readonly finish?: () => void;
}

export interface Job extends JobControls {
  readonly name: string;
}

/** Follows a run from outside, as the inspector does. */
export interface Watcher {
  /** The `inspect` option of `createActor` or of the tree. */
  inspect?(seen: InspectionEvent): void;
  /** Called before a tree starts. */
  onTree?(tree: Tree): void | Promise<void>;
  /** Called when a stored actor would reject an event, which XState therefore never gets. */
  onRejected?(type: string): void;
  /** Called after each step of the script, counted from 0. */
  facts(step: number): Facts | Promise<Facts>;
}

/** After a known difference, a program can reach an endless loop that it avoids under XState. */
const ACTIVITY_MAX = 5000;

export class World {
  /** The machines that a tree may fail alone. Their parents can handle that, so no report shows it. */
  readonly suspects = new Set<{ getSnapshot(): { error?: unknown } }>();
  /** The effects since the last step of the script, by the name of their actor. */
  effects = new Map<string, string[]>();
  readonly running = new Set<Job>();
  /** The features whose actions have run. */
  readonly reached = new Set<string>();
  /** Running work stops and starts again in a restart, as documented, so that is not recorded. */
  isRestarting = false;
  /** The transitions that the machines have logged, and the children that they have named. */
  transitions = 0;
  /** Returns the virtual time since the start of the run. */
  elapsedMs = (): number => 0;
  /** Grows for as long as the program does something. */
  activity = 0;
  readonly watcher: Watcher | undefined;

  constructor(watcher?: Watcher) {
    this.watcher = watcher;
  }

  record(actor: string | undefined, effect: string): void {
    const name = withoutIds(String(actor));
    this.effects.set(name, [...(this.effects.get(name) ?? []), withoutIds(effect)]);
    this.activity++;
  }

  /** Forgets the effects of `action`. */
  async withoutEffects(action: () => Promise<void>): Promise<void> {
    const earlier = this.effects;
    this.effects = new Map();
    await action();
    this.effects = earlier;
  }

  /** Lists a promise, callback or observable as running. Returns the function that cancels it. */
  startJob(kind: string, input, { tick, finish }: JobControls): () => void {
    if (this.activity > ACTIVITY_MAX) throw new Error('The program does not end.');
    const job: Job = {
      name: `${input?.me} ${kind} ${show(input)}`,
      tick,
      finish: finish && (() => this.running.delete(job) && finish()),
    };
    this.running.add(job);
    if (!this.isRestarting) this.record(input?.me, `${kind} starts`);

    return () => {
      if (this.running.delete(job) && !this.isRestarting) this.record(input?.me, `${kind} ends`);
    };
  }

  /** Picks running work by its name, because the order in which it started may differ. */
  jobsFor(control: keyof JobControls, pick: number): Job[] {
    const jobs = [...this.running].filter((job) => job[control]);
    const names = [...new Set(jobs.map(({ name }) => name))].sort();
    return jobs.filter(({ name }) => name === names[pick % names.length]);
  }
}
