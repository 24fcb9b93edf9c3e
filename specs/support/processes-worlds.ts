/** The worlds that the processes suite runs in: this machine, and one that is only played. */
import { chmod, mkdtemp, rm, writeFile } from 'node:fs/promises';
import { createServer, type Server } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import type {
  ProcessSpec,
  Processes,
  HealthProbe,
  PortPicker,
} from '../../actors/workload/ports/process.ts';
import { systemClock } from '../../runtime/system/clock.system.ts';
import { systemRandom } from '../../runtime/system/random.system.ts';
import { createHealthProbe } from '../../runtime/workload/process/health.http.ts';
import { createPortPicker } from '../../runtime/workload/process/port-picker.ts';
import { createProcesses } from '../../runtime/workload/process/processes.execa.ts';
import { FakeHost } from './fake-processes.ts';
import { until } from './until.ts';
import { VirtualClock } from './virtual-clock.ts';

type SpecChanges = Partial<ProcessSpec> & { readonly port?: number };

/** A machine with the sample service on it, and one runtime's adapters. */
export interface ProcessesWorld extends AsyncDisposable {
  readonly processes: Processes;
  readonly health: HealthProbe;
  readonly ports: PortPicker;
  readonly homeId: string;
  /** A file without execute permission. */
  readonly unexecutable: string;
  /** The sample service in that mode, with an instance, a token and a log of its own. */
  readonly spec: (mode: string, changes?: SpecChanges) => ProcessSpec;
  /** The port as the next runtime has it, for which all that runs now is adopted. */
  readonly nextRuntime: () => Processes;
  /** A program that is no instance listens on that port, until the end. */
  readonly occupy: (port: number) => Promise<void>;
  /** Lets time pass until `check` holds; fails when that is not to be expected any more. */
  readonly until: (check: () => boolean | Promise<boolean>, what: string) => Promise<void>;
}

/** An HTTP service in one file; its head says which modes it has. */
export const SAMPLE_SERVICE = fileURLToPath(
  new URL('./sample-services/http-service.mjs', import.meta.url),
);
/** Of the virtual clock. */
const UNTIL_MS = 10_000;
const POLL_MS = 5;

function sampleSpec(home: string, folder: string, mode: string, changes: SpecChanges): ProcessSpec {
  const { port = 0, ...others } = changes;
  const token = systemRandom.hex(16);
  return {
    instance: `sample-${token.slice(0, 6)}`,
    command: process.execPath,
    args: [SAMPLE_SERVICE],
    env: { SAMPLE_MODE: mode, PORT: String(port), MESH_HOME_ID: home },
    cwd: folder,
    token,
    logPath: join(folder, 'sample.log'),
    onRuntimeDeath: 'keep',
    ...others,
  };
}

/** This machine. At the end, everything that carries the world's home id is killed. */
export async function createRealWorld() {
  const folder = await mkdtemp(join(tmpdir(), 'mesh-processes-'));
  const homeId = systemRandom.hex(16);
  const unexecutable = join(folder, 'plain.txt');
  await writeFile(unexecutable, '#!/bin/sh\n');
  await chmod(unexecutable, 0o644);
  const servers: Server[] = [];
  const processes = createProcesses({ clock: systemClock });
  return {
    folder,
    homeId,
    unexecutable,
    processes,
    health: createHealthProbe({ clock: systemClock }),
    ports: createPortPicker({ clock: systemClock, random: systemRandom }),
    spec: (mode, changes = {}) => sampleSpec(homeId, folder, mode, changes),
    nextRuntime: () => createProcesses({ clock: systemClock }),
    occupy: (port) =>
      new Promise((resolve, reject) => {
        const server = createServer().once('error', reject);
        servers.push(server);
        server.listen(port, '127.0.0.1', resolve);
      }),
    until,
    async [Symbol.asyncDispose]() {
      for (const server of servers) server.close();
      await endAll(processes, homeId);
      await rm(folder, { recursive: true, force: true });
    },
  };
}

async function endAll(processes: Processes, homeId: string): Promise<void> {
  await until(async () => {
    const left = await processes.strays(homeId, new Set());
    for (const identity of left) await processes.signal(identity, 'SIGKILL');
    return left.length === 0;
  }, 'an end of all processes');
}

/** A machine under a virtual clock. */
export async function createFakeWorld() {
  const clock = new VirtualClock();
  const host = new FakeHost(clock);
  const homeId = 'home';
  const unexecutable = '/srv/plain.txt';
  host.refuse('/missing/program', 'MESH_ERR_PROCESS_PROGRAM_MISSING');
  host.refuse('no-such-program', 'MESH_ERR_PROCESS_PROGRAM_MISSING');
  host.refuse(unexecutable, 'MESH_ERR_PROCESS_NOT_EXECUTABLE');
  return {
    machine: host,
    clock,
    homeId,
    unexecutable,
    processes: host.processes(),
    health: host.healthProbe(),
    ports: host.portPicker(),
    spec: (mode, changes = {}) => sampleSpec(homeId, '/srv', mode, changes),
    nextRuntime: () => host.processes(),
    occupy: async (port) => host.occupy(port),
    async until(check, what) {
      const deadline = clock.monotonicNow() + UNTIL_MS;
      while (!(await check())) {
        if (clock.monotonicNow() > deadline) throw new Error(`There was not ${what} in time.`);
        await clock.advance(POLL_MS);
      }
    },
    async [Symbol.asyncDispose]() {
      // Nothing of it is outside this process.
    },
  };
}
