/** Plays the script of a program, and records what a user can observe after each step. */
import { settle } from '../../support/virtual-clock.ts';
import { stateFacts, takeWorldFacts, type Facts } from './facts.ts';
import { evaluate, type Step } from './library.ts';
import type { Mode } from './modes.ts';
import { PlainSubject } from './plain-subject.ts';
import type { Subject } from './subject.ts';
import { TreeSubject } from './tree-subject.ts';
import { World } from './world.ts';

export interface Observation {
  readonly facts: Facts;
  /** The error that ended the run. */
  readonly failure?: string | undefined;
  /** The warnings so far. */
  readonly warnings: readonly string[];
}

export type Trace = readonly Observation[];

interface PlayOptions {
  /** The events of a burst arrive one by one. */
  readonly isSpaced?: boolean;
}

/** A keyed actor starts with its first event. No machine handles this one. */
const FIRST_STEP: Step = { send: [{ type: 'hello' }] };
/** Limits a wait during which timers without a delay keep setting each other. */
const TIMERS_PER_STEP_MAX = 1000;

class Player {
  readonly #subject: Subject;
  readonly #world: World;
  readonly #options: PlayOptions;

  constructor(subject: Subject, world: World, options: PlayOptions) {
    this.#subject = subject;
    this.#world = world;
    this.#options = options;
  }

  /** Ends early if the top machine finishes or fails. */
  async play(script: readonly Step[]): Promise<Trace> {
    const trace: Observation[] = [];
    await this.#subject.start();
    await this.#wait(0);

    for (const [stepNumber, step] of [FIRST_STEP, ...script].entries()) {
      if (this.#subject.failure === undefined) await this.#take(step);
      if (await this.#isActive()) await this.#subject.afterStep?.(stepNumber);

      trace.push(await this.#observe(stepNumber));
      if (!(await this.#isActive())) break;
    }
    return trace;
  }

  async #take({ send = [], work, pick = 0, wait = 0 }: Step): Promise<void> {
    for (const event of send) {
      this.#subject.send(event);
      if (this.#options.isSpaced) await this.#wait(0);
    }

    for (const job of work ? this.#world.jobsFor(work, pick) : []) {
      if (this.#world.running.has(job)) job[work]();
      await this.#wait(0);
    }

    await this.#wait(wait);
  }

  /** Fires the timers of the next `ms` milliseconds, and lets the program come to rest after each. */
  async #wait(ms: number): Promise<void> {
    const endMs = this.#subject.clock.now() + ms;
    let isOver = false;

    for (let timers = 0; !isOver && timers < TIMERS_PER_STEP_MAX; timers++) {
      await this.#rest();

      // Set last, this timer fires after all others that are due by then.
      const { clock } = this.#subject;
      const end = clock.setTimeout(() => (isOver = true), endMs - clock.now());
      await clock.step(0);
      clock.clearTimeout(end);
    }
  }

  /** A chain of commits takes several turns of the event loop. */
  async #rest(): Promise<void> {
    let activity: number;
    do {
      activity = this.#world.activity;
      await settle();
    } while (this.#world.activity !== activity);
  }

  async #isActive(): Promise<boolean> {
    return this.#subject.failure === undefined && (await this.#subject.read())?.status === 'active';
  }

  async #observe(stepNumber: number): Promise<Observation> {
    const { failure, emitted } = this.#subject;
    const warnings = [...this.#subject.warnings];
    if (failure !== undefined) return { facts: {}, failure, warnings };

    const snapshot = await this.#subject.read();
    const facts = { ...(snapshot && stateFacts(snapshot, 'main')), ...takeWorldFacts(this.#world) };

    // As documented, a listener misses what is emitted during the start.
    const events = emitted.splice(0);
    if (stepNumber > 0) facts['emitted'] = events.join('; ');

    return { facts, warnings };
  }
}

/** Returns undefined if XState rejects the program, or if the program does not end. */
export async function traceInXState(
  text: string,
  options: PlayOptions = {},
  world = new World(),
): Promise<Trace | undefined> {
  let program: ReturnType<typeof evaluate>;
  try {
    program = evaluate(text, world);
  } catch {
    // The shrinker has removed a state that is still a target.
    return undefined;
  }

  await using subject = new PlainSubject(program.main);
  const trace = await new Player(subject, world, options).play(program.script);
  return subject.isEndless ? undefined : trace;
}

export async function traceInTree(text: string, mode: Mode): Promise<Trace> {
  const world = new World();
  const { main, script } = evaluate(text, world);
  await using subject = new TreeSubject(main, world, mode);
  return await new Player(subject, world, {}).play(script);
}
