/** Plays the script of a program, and records what a user can observe after each step. */
import { stateFacts, takeWorldFacts, type Facts } from './facts.ts';
import type { Step } from './library.ts';
import { isStored, type Mode } from './modes.ts';
import { MAIN_PATH, PEER_PATH } from './peer.ts';
import { PlainSubject, type Expectations } from './plain-subject.ts';
import { START_TIMEOUT_MS } from './readiness.ts';
import { isRefusal, show, showError } from './show.ts';
import type { Subject } from './subject.ts';
import { TreeSubject } from './tree-subject.ts';
import { passTime } from './waiting.ts';
import { World } from './world.ts';

export interface Observation {
  readonly facts: Facts;
  /** The error that ended the run. */
  readonly failure?: string | undefined;
  /** The warnings so far. */
  readonly warnings: readonly string[];
  /** Whether the process may have been killed during the step. */
  readonly mayLoseEffects?: boolean;
  readonly hasOrphans?: boolean;
  /** The facts of the world's watcher. */
  readonly watched?: Facts | undefined;
}

export type Trace = readonly Observation[];

export interface PlayOptions extends Expectations {
  /** The events of a burst arrive one by one. */
  readonly isSpaced?: boolean;
  readonly skipsStop?: boolean;
}

/** A keyed actor starts with its first event. No machine handles this one. */
const FIRST_STEP: Step = { send: [{ type: 'hello' }] };

/** The options with which both XState and the tree play a script for this mode. */
export const playOptionsOf = (mode: Mode): PlayOptions => ({
  awaitsReady: mode.awaitsReady,
  afterCrash: mode.crashes && (isStored(mode) ? 'continues' : 'restarts'),
  // A keyed actor never gets `mesh.stop`, and neither does an actor that is still starting.
  skipsStop: mode.kind === 'keyed' || mode.awaitsReady,
});

class Player {
  readonly #subject: Subject;
  readonly #world: World;
  readonly #options: PlayOptions;
  #hasRestarted = false;

  constructor(subject: Subject, world: World, options: PlayOptions) {
    this.#subject = subject;
    this.#world = world;
    this.#options = options;
  }

  /** Ends early if the top machine finishes or fails. */
  async play(): Promise<Trace> {
    const startMs = this.#subject.clock.now();
    this.#world.elapsedMs = () => this.#subject.clock.now() - startMs;

    const trace: Observation[] = [];
    await this.#subject.start();
    await this.#wait(0);

    for (const [stepNumber, step] of this.#steps().entries()) {
      if (step.stop) return [...trace, await this.#stop()];

      if (this.#subject.failure === undefined) await this.#take(step);
      if (await this.#isActive()) await this.#subject.afterStep?.(stepNumber);

      const observation = await this.#observe(step);
      trace.push({ ...observation, watched: await this.#world.watcher?.facts(stepNumber) });
      if (!(await this.#isActive())) break;
    }
    return trace;
  }

  #steps(): Step[] {
    const { skipsStop, awaitsReady } = this.#options;
    const script = this.#subject.program.script.filter(({ stop }) => !(stop && skipsStop));
    return [FIRST_STEP, ...script, ...(awaitsReady ? [{ wait: START_TIMEOUT_MS }] : [])];
  }

  async #take({ send = [], ask, work, pick = 0, wait = 0, crash, kill }: Step): Promise<void> {
    if (kill) this.#subject.killAt?.(kill);
    if (crash) await this.#crash();
    if (ask) this.#subject.ask(ask);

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

  /** A stored actor runs no effect of a step that throws. In any other, some have already run. */
  async #crash(): Promise<void> {
    const { afterCrash } = this.#options;
    if (afterCrash === 'continues') await this.#subject.crash();
    if (afterCrash !== 'restarts') return;

    await this.#world.withoutEffects(() => this.#subject.crash());
    this.#subject.emitted.length = 0;
    this.#hasRestarted = true;
  }

  async #stop(): Promise<Observation> {
    await this.#subject.stop();
    const { failure, warnings, hasOrphans } = this.#subject;
    return { facts: takeWorldFacts(this.#world), failure, warnings: [...warnings], hasOrphans };
  }

  #wait(ms: number): Promise<void> {
    return passTime(this.#subject, this.#world, ms);
  }

  async #isActive(): Promise<boolean> {
    if (this.#subject.failure !== undefined) return false;
    return (await this.#subject.read(MAIN_PATH))?.status === 'active';
  }

  #refusalInChild(): string | undefined {
    const errors = this.#world.suspects
      .values()
      .map((actor) => showError(actor.getSnapshot().error));
    return errors.find(isRefusal);
  }

  async #observe(step: Step): Promise<Observation> {
    const { emitted, replies, program, hasBeenReady, hasOrphans } = this.#subject;
    const failure = this.#refusalInChild() ?? this.#subject.failure;
    const warnings = [...this.#subject.warnings];
    if (failure !== undefined) return { facts: {}, failure, warnings };

    const main = await this.#subject.read(MAIN_PATH);
    const peer = program.peer && (await this.#subject.read(PEER_PATH));
    const facts = {
      ...(main && stateFacts(main, 'main')),
      ...takeWorldFacts(this.#world),
      // A step that crashes a plain actor may already have reached the second one.
      requests: this.#hasRestarted ? '' : show(peer?.context.requests),
      reply: replies.splice(0).join('; '),
      emitted: emitted.splice(0).join('; '),
      ...(this.#options.awaitsReady && { ready: String(hasBeenReady) }),
    };

    // As documented, a listener misses what is emitted during the start.
    if (step === FIRST_STEP) facts.emitted = '';

    return { facts, warnings, hasOrphans, mayLoseEffects: step.kill !== undefined };
  }
}

function loadInXState(text: string, world: World, options: PlayOptions): PlainSubject | undefined {
  try {
    return new PlainSubject(text, world, options);
  } catch {
    // The shrinker has removed a state that is still a target.
    return undefined;
  }
}

/** Returns undefined if XState rejects the program, or if the program does not end. */
export async function traceInXState(
  text: string,
  options: PlayOptions,
  world = new World(),
): Promise<Trace | undefined> {
  await using subject = loadInXState(text, world, options);
  if (!subject) return undefined;

  const trace = await new Player(subject, world, options).play();
  return subject.isInvalid ? undefined : trace;
}

export async function traceInTree(text: string, mode: Mode, world = new World()): Promise<Trace> {
  await using subject = new TreeSubject(text, world, mode);
  return await new Player(subject, world, playOptionsOf(mode)).play();
}
