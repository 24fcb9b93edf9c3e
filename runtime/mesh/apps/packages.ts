/**
 * Garbage-collects this server's packages. A package is in use while a plan, a deployment in an
 * app's history or an instance refers to it, or while it is being deployed. Each server collects
 * its own repo.
 */
import { join } from 'node:path';
import { setImmediate as turn } from 'node:timers/promises';
import { attemptAll } from '../../../machines/kernel/attempt-all.ts';
import type { Fabric } from '../../../actors/workload/ports/fabric.ts';
import type { Warn } from '../../../actors/workload/ports/instance.ts';
import { serialize } from '../../../machines/kernel/serialize.ts';
import type { Plan } from '../../../machines/workload/plan.ts';
import type { Logger } from '../../../supervisor/index.ts';
import { readUnverifiedManifest } from '../../workload/spore/pieces.ts';
import { RepoFolder } from '../../workload/spore/repo-folder.fs.ts';

/**
 * A user who published a package, or removed an app but kept its data, may still want to run it.
 */
const UNUSED_RETENTION_MS = 30 * 86_400_000;
/** Each version of an image is a whole package, so only this many successful ones are kept. */
const IMAGES_KEPT = 5;
/** Yield to the event loop after reading this many histories. */
const APPS_PER_TURN = 10;

export interface PackagesParts {
  readonly fabric: Pick<Fabric, 'watchPlans' | 'history' | 'instances'>;
  readonly folder: string;
  readonly warn: Warn;
  readonly logger?: Logger | undefined;
}

interface References {
  readonly plan: Plan;
  /** The version of each digest, newest first. */
  readonly versions: ReadonlyMap<string, string>;
}

export class Packages {
  /** Incremented whenever a plan changes. */
  changes = 0;
  readonly #parts: PackagesParts;
  readonly #repo: RepoFolder;
  /** The packages that each app refers to. A history is reread only when its plan changes. */
  readonly #references = new Map<string, References>();
  /** Digests that have dropped out of a history. */
  readonly #dropped = new Set<string>();
  /** The last digest of each removed app. */
  readonly #last = new Map<string, string>();
  /** Referenced packages that are not images. This saves 100 manifest reads in each deployment. */
  readonly #nonImages = new Set<string>();
  readonly #starting: string[] = [];
  /** Undefined while the plans are unknown, in which case nothing is removed. */
  #plans: readonly Plan[] | undefined;
  readonly #queue = serialize();
  #isScanDue = false;
  #onChange: (app: string) => Promise<void> = () => Promise.resolve();
  #unwatch = (): void => undefined;

  constructor(parts: PackagesParts) {
    this.#parts = parts;
    this.#repo = new RepoFolder(parts.folder, (digest) =>
      parts.logger?.({
        level: 'info',
        message: `Removed the package ${digest}, which no app uses.`,
      }),
    );
  }

  /** Starts watching plans. `onChange` is called for each app that was redeployed or removed. */
  watch(onChange = this.#onChange): void {
    this.#onChange = onChange;
    this.#unwatch = this.#parts.fabric.watchPlans((plans) => {
      this.#plans = plans;
      this.changes++;
      if (this.#isScanDue) return;
      this.#isScanDue = true;
      void this.#inTurn(() => this.#removeDropped());
    });
  }

  async close(): Promise<void> {
    this.#unwatch();
    this.#plans = undefined;
    await this.#queue.idle();
  }

  /** Protects a package from removal until `work` has published a plan with it or failed. */
  async whileStarting<Result>(digest: string, work: () => Promise<Result>): Promise<Result> {
    this.#starting.push(digest);
    try {
      const result = await work();
      void this.#inTurn(async () => this.#repo.unprotect(digest));
      return result;
    } finally {
      this.#starting.splice(this.#starting.indexOf(digest), 1);
    }
  }

  /**
   * Removes the packages of a removed app. Its last package is removed only together with its data.
   */
  forget(app: string, withData: boolean): Promise<void> {
    return this.#inTurn(async () => {
      await this.#readHistories();
      const last = this.#last.get(app);
      if (withData && last !== undefined) this.#dropped.add(last);
      await this.#removeDropped();
    });
  }

  /**
   * A full collection. Also removes old packages that were never deployed or were left by a
   * previous runtime.
   */
  sweep(): Promise<void> {
    return this.#queue(async () => {
      await this.#removeDropped();
      const stored = new Set(await this.#repo.digests());
      for (const [app, digest] of this.#last) if (!stored.has(digest)) this.#last.delete(app);
      for (const { versions } of this.#references.values())
        for (const digest of versions.keys()) stored.delete(digest);
      await attemptAll(stored, (digest) => this.#remove(digest, UNUSED_RETENTION_MS));
    });
  }

  /** The known versions of each app. */
  async versions(): Promise<readonly References[]> {
    await this.#queue.idle();
    return [...this.#references.values()];
  }

  #inTurn(work: () => Promise<void>): Promise<void> {
    return this.#queue(work).catch((error: unknown) => {
      this.#parts.warn('removing unused packages', error);
    });
  }

  /**
   * Reads histories until no plan changes during a pass. Resolves to the value of `changes` that it
   * saw.
   */
  async #readHistories(): Promise<number> {
    let seen: number;
    do {
      seen = this.changes;
      this.#isScanDue = false;
      if (this.#plans === undefined) break;
      const plans = new Map(this.#plans.map((plan) => [plan.app, plan]));
      const changed = [...plans.values()].filter(({ app, generation, publishedAtMs }) => {
        const known = this.#references.get(app)?.plan;
        return known?.generation !== generation || known.publishedAtMs !== publishedAtMs;
      });
      for (const [at, plan] of changed.entries()) {
        if (at % APPS_PER_TURN === APPS_PER_TURN - 1) await turn();
        const history = await this.#parts.fabric.history(plan.app);
        const good = history.filter(({ outcome }) => outcome === 'succeeded');
        const newest = [...new Set(good.map(({ digest }) => digest))].slice(0, IMAGES_KEPT);
        const isKept = ({ digest }: Pick<Plan, 'digest'>, index: number): boolean =>
          index === 0 || newest.includes(digest) || !this.#isImage(digest);
        const referenced = [plan, ...history.filter(isKept)];
        const versions = new Map(referenced.map(({ digest, version }) => [digest, version]));
        await this.#replace(plan.app, { plan, versions });
      }
      for (const app of this.#references.keys()) if (!plans.has(app)) await this.#replace(app);
    } while (seen !== this.changes);
    return seen;
  }

  #isImage(digest: string): boolean {
    if (this.#nonImages.has(digest)) return false;
    const manifest = readUnverifiedManifest(join(this.#parts.folder, `${digest}.spore`));
    if (manifest && manifest.image === undefined) this.#nonImages.add(digest);
    return manifest?.image !== undefined;
  }

  async #replace(app: string, next?: References): Promise<void> {
    const before = this.#references.get(app);
    if (next) this.#references.set(app, next);
    else this.#references.delete(app);
    if (before === undefined) return;
    const { digest: last } = before.plan;
    for (const digest of before.versions.keys()) {
      if (next?.versions.has(digest)) continue;
      this.#nonImages.delete(digest);
      if (next || digest !== last) this.#dropped.add(digest);
    }
    if (next === undefined) {
      this.#last.set(app, last);
      if (!this.#isReferenced(last)) this.#repo.renew(last);
    }
    await this.#onChange(app).catch((error: unknown) =>
      this.#parts.warn(`removing old files of ${app}`, error),
    );
  }

  #isReferenced(digest: string): boolean {
    return this.#references.values().some(({ versions }) => versions.has(digest));
  }

  async #removeDropped(): Promise<void> {
    await this.#readHistories();
    for (const digest of this.#dropped)
      try {
        if (await this.#remove(digest, 0)) this.#dropped.delete(digest);
      } catch (error) {
        this.#parts.warn(`removing the package ${digest}`, error);
      }
  }

  /** Removes a package if it is unused. Resolves to false if it must be checked again later. */
  async #remove(digest: string, minAgeMs: number): Promise<boolean> {
    if (this.#plans === undefined || this.#repo.isRetained(digest, minAgeMs)) return false;
    const seen = await this.#readHistories();
    if (this.#isReferenced(digest)) return true;
    const records = await this.#parts.fabric.instances();
    // There must be no `await` between this check and the removal.
    if (this.#plans === undefined || seen !== this.changes) return false;
    if (this.#starting.includes(digest) || records.some((one) => one.digest === digest))
      return false;
    return this.#repo.remove(digest, minAgeMs);
  }
}
