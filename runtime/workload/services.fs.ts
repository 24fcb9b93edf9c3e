/** Ports that stay: the one at which each app is found on this machine, and the further ports of instances. */
import { existsSync, readFileSync, readdirSync, rmSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { PortPicker } from '../../actors/workload/ports/process.ts';
import { writeFileAtomic } from '../system/durable.ts';

/** As part of the name of a variable. */
export const inCapitals = (name: string): string => name.toUpperCase().replaceAll('-', '_');

/** A file for each name in a folder holds its port. */
export class KeptPorts {
  readonly #folder: string;
  readonly #picker: PortPicker;
  readonly #ports = new Map<string, number>();

  constructor(folder: string, picker: PortPicker) {
    this.#folder = folder;
    this.#picker = picker;
    for (const name of existsSync(folder) ? readdirSync(folder) : []) {
      const port = name.startsWith('.') ? 0 : Number(readFileSync(join(folder, name), 'utf8'));
      if (port > 0) this.#ports.set(name, port);
    }
  }

  get(name: string): number | undefined {
    return this.#ports.get(name);
  }

  names(): readonly string[] {
    return [...this.#ports.keys()];
  }

  /** One that no name has. */
  async free(): Promise<number> {
    for (;;) {
      const port = await this.#picker.pick();
      if (![...this.#ports.values()].includes(port)) return port;
    }
  }

  /** Gives the name that port, or a free one. Where it cannot be written down, it holds until this process ends. */
  async assign(name: string, wanted?: number): Promise<number> {
    const port = wanted ?? (await this.free());
    this.#ports.set(name, port);
    await mkdir(this.#folder, { recursive: true, mode: 0o700 });
    await writeFileAtomic(join(this.#folder, name), String(port));
    return port;
  }

  /** Idempotent. */
  forget(name: string): void {
    if (this.#ports.delete(name)) rmSync(join(this.#folder, name), { force: true });
  }
}
