/**
 * Persistent port assignments: each app's service port on this server, and the additional ports of
 * instances.
 */
import { existsSync, readFileSync, readdirSync, rmSync } from 'node:fs';
import { mkdir } from 'node:fs/promises';
import { join } from 'node:path';
import type { PortPicker } from '../../actors/workload/ports/process.ts';
import { writeFileAtomic } from '../system/durable.ts';

/** Formats a name for use in an environment variable name. */
export const inCapitals = (name: string): string => name.toUpperCase().replaceAll('-', '_');

/** The variable that contains a service's address. */
export const serviceVariable = (name: string): string => `MESH_SERVICE_${inCapitals(name)}`;

/** Matches `${MESH_SERVICE_DB}` (group 1) and `$MESH_SERVICE_DB` (group 2). */
export const SERVICE_REFERENCE = /\$\{(MESH_SERVICE_\w+)\}|\$(MESH_SERVICE_\w+)/g;

/** Replaces `{address:APP}`. An unknown app is left as it is, because the text may be a template. */
export const withAppAddresses = (
  value: string,
  addresses: Readonly<Record<string, string>>,
): string =>
  value.replaceAll(
    /\{address:([a-z0-9-]+)\}/g,
    (all, app: string) => addresses[serviceVariable(app)] ?? all,
  );

/** Replaces references to service addresses. An unknown service is left as it is. */
export const withAddresses = (value: string, addresses: Readonly<Record<string, string>>): string =>
  withAppAddresses(value, addresses).replaceAll(
    SERVICE_REFERENCE,
    (all, braced: string | undefined, plain: string) => addresses[braced ?? plain] ?? all,
  );

/** The prefix of a marker file. Earlier releases ignore names that start with a dot. */
const RECENT = '.proxied-';

/** Stores each name's port in its own file in a folder. */
export class KeptPorts {
  readonly #folder: string;
  readonly #picker: PortPicker;
  readonly #ports = new Map<string, number>();
  readonly #recent = new Set<string>();

  constructor(folder: string, picker: PortPicker) {
    this.#folder = folder;
    this.#picker = picker;
    for (const name of existsSync(folder) ? readdirSync(folder) : []) {
      const port = name.startsWith('.') ? 0 : Number(readFileSync(join(folder, name), 'utf8'));
      if (port > 0) this.#ports.set(name, port);
      if (name.startsWith(RECENT)) this.#recent.add(name.slice(RECENT.length));
    }
  }

  get(name: string): number | undefined {
    return this.#ports.get(name);
  }

  names(): readonly string[] {
    return [...this.#ports.keys()];
  }

  /** Picks a free port that is not assigned to any name. */
  async free(): Promise<number> {
    for (;;) {
      const port = await this.#picker.pick();
      if (![...this.#ports.values()].includes(port)) return port;
    }
  }

  /**
   * Assigns `wanted`, or a free port, to the name. If the write fails, the assignment lasts until
   * this process exits.
   */
  async assign(name: string, wanted?: number): Promise<number> {
    const port = wanted ?? (await this.free());
    this.#ports.set(name, port);
    await mkdir(this.#folder, { recursive: true, mode: 0o700 });
    await writeFileAtomic(join(this.#folder, name), String(port));
    return port;
  }

  /** Assigns a service its first port, and records that this release did so. */
  async assignFirst(name: string): Promise<number> {
    this.#recent.add(name);
    const port = await this.assign(name);
    await writeFileAtomic(join(this.#folder, `${RECENT}${name}`), '');
    return port;
  }

  /** Whether the name got its port from a release in which TCP services always listened directly. */
  isFromEarlierRelease(name: string): boolean {
    return this.#ports.has(name) && !this.#recent.has(name);
  }

  /** Idempotent. */
  forget(name: string): void {
    if (this.#ports.delete(name)) rmSync(join(this.#folder, name), { force: true });
    if (this.#recent.delete(name)) rmSync(join(this.#folder, `${RECENT}${name}`), { force: true });
  }
}
