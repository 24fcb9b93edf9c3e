/**
 * Removes packages safely while other processes are storing them. A command that finds its package
 * already stored writes a marker and then checks for the package again. A remover moves the package
 * aside and then checks for the marker again. One of the two always notices the other.
 */
import { existsSync, renameSync, rmSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { readdir, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { isDigest } from '../../../machines/kernel/ids.ts';
import { tempName } from './repo-temp.fs.ts';

const SUFFIX = '.spore';
/**
 * The time allowed from storing a package to deploying it. A project deploys its apps one at a
 * time.
 */
const PROTECTED_MS = 3_600_000;

const isYounger = (path: string, ageMs: number): boolean =>
  ageMs > 0 && (statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0) > Date.now() - ageMs;

export class RepoFolder {
  readonly #dir: string;

  readonly #onRemoved: ((digest: string) => void) | undefined;

  constructor(dir: string, onRemoved?: (digest: string) => void) {
    this.#dir = dir;
    this.#onRemoved = onRemoved;
  }

  async digests(): Promise<string[]> {
    const names = (await readdir(this.#dir)).filter((name) => name.endsWith(SUFFIX));
    return names.map((name) => name.slice(0, -SUFFIX.length)).filter(isDigest);
  }

  /** Returns whether the package is stored, and if so protects it for the upcoming deployment. */
  protect(digest: string): boolean {
    if (!existsSync(this.#pathOf(digest))) return false;
    writeFileSync(this.#markOf(digest), '', { mode: 0o600 });
    return existsSync(this.#pathOf(digest));
  }

  /** Removes the protection, once a plan refers to the package. */
  unprotect(digest: string): void {
    rmSync(this.#markOf(digest), { force: true });
  }

  /** Resets the package's storage time to now. */
  renew(digest: string): void {
    const [path, now] = [this.#pathOf(digest), new Date()];
    if (existsSync(path)) utimesSync(path, now, now);
  }

  /** True if the package is protected or was stored less than `minAgeMs` ago. */
  isRetained(digest: string, minAgeMs: number, file = this.#pathOf(digest)): boolean {
    return (
      isYounger(file, minAgeMs) || isYounger(this.#markOf(digest), Math.max(minAgeMs, PROTECTED_MS))
    );
  }

  /**
   * Resolves to false if the package is kept. Otherwise it is moved out of the repository
   * synchronously.
   */
  async remove(digest: string, minAgeMs: number): Promise<boolean> {
    const [path, trash] = [this.#pathOf(digest), join(this.#dir, tempName())];
    if (!existsSync(path)) return true;
    if (this.isRetained(digest, minAgeMs)) return false;
    renameSync(path, trash);
    if (this.isRetained(digest, minAgeMs, trash)) {
      renameSync(trash, path);
      return false;
    }
    this.unprotect(digest);
    this.#onRemoved?.(digest);
    await rm(trash);
    return true;
  }

  readonly #pathOf = (digest: string): string => join(this.#dir, `${digest}${SUFFIX}`);
  readonly #markOf = (digest: string): string => join(this.#dir, `.${digest}.wanted`);
}
