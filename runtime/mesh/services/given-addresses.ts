/**
 * Records which addresses each instance was given. The list is in the instance's directory, so it
 * outlasts a restart of the mesh and disappears with the instance, also for a job or a command.
 */
import { appendFileSync, readFileSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { orNull } from '../../workload/process/proc.ts';

const FILE = 'addresses';

export class GivenAddresses {
  readonly #instances: string;
  #known = new Map<string, ReadonlySet<string> | null>();

  /** `instances` is the directory of all instances. */
  constructor(instances: string) {
    this.#instances = instances;
  }

  /** An empty name stands for the mesh itself, which needs an address only for a moment. */
  add(instance: string, names: readonly string[]): void {
    if (instance === '') return;
    this.#known.delete(instance);
    const path = join(this.#instances, instance, FILE);
    orNull(() => appendFileSync(path, `${names.join('\n')}\n`, { mode: 0o600 }));
  }

  /** Selects the names that an instance has. One without a list may have any of them. */
  among(names: readonly string[]): ReadonlySet<string> {
    if (names.length === 0) return new Set();
    const read = (instance: string) =>
      orNull(
        () => new Set(readFileSync(join(this.#instances, instance, FILE), 'utf8').split('\n')),
      );
    const instances = (orNull(() => readdirSync(this.#instances, { withFileTypes: true })) ?? [])
      .filter((entry) => entry.isDirectory() && !entry.name.startsWith('@'))
      .map(({ name }) => [name, this.#known.get(name) ?? read(name)] as const);
    this.#known = new Map(instances);
    return new Set(names.filter((name) => instances.some(([, own]) => own?.has(name) ?? true)));
  }
}
