import { clock } from './virtual-time.ts';

/** The control socket gives most calls 30 seconds. */
const IN_CALL_MS_MAX = 25_000;

/** Holds the first command of a history at one of its slow steps. */
export class Pause {
  readonly #step: string | undefined;
  /** The digests that served before the command. */
  readonly #serving: readonly string[];
  readonly #resumed = Promise.withResolvers<void>();
  #isHeld = (_spec) => false;
  #isOver = false;
  isReached = false;

  constructor(step?: string, serving: readonly string[] = []) {
    this.#step = step;
    this.#serving = serving;
  }

  /** Returns a promise for the first arrival at the step. A step inside a call passes `killed`, which rejects it. */
  reach(step: string, killed?: Promise<void>): Promise<void> | undefined {
    if (step !== this.#step || this.isReached || this.#isOver) return undefined;
    this.isReached = true;
    if (killed === undefined) return this.#resumed.promise;

    clock.setTimeout(() => this.resume(), IN_CALL_MS_MAX);
    const death = killed.then(() => Promise.reject(new Error('The mesh was killed.')));
    return Promise.race([this.#resumed.promise, death]);
  }

  /** A rollout is held by failing health checks: those of a new version, or else those of one new instance. */
  onSpawn(first): void {
    if (first.command === 'worker' || !this.reach('rollout')) return;
    const field = this.#serving.includes(first.env.MESH_DIGEST) ? 'MESH_INSTANCE' : 'MESH_DIGEST';
    this.#isHeld = (spec) => spec?.env[field] === first.env[field];
  }

  isUnhealthy(spec): boolean {
    return !this.#isOver && this.#isHeld(spec);
  }

  resume(): void {
    this.#isOver = true;
    this.#resumed.resolve();
  }
}
