/** A mesh in a process of its own, so that a spec can kill it. */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import type { CoordinatorLink } from '../../../runtime/coordinator/client/coordinator-link.ts';
import { connectControl } from '../../../runtime/mesh/control/client.ts';
import type { MeshControl } from '../../../runtime/mesh/control/mesh-control.ts';
import { MESH_MAIN, RELEASE, nodeArgs } from '../bundled.ts';

const PROGRAM = fileURLToPath(new URL('mesh-program.ts', import.meta.url));
const FAST_IMPORTS = new URL('../fast-imports.ts', import.meta.url).href;

/** Resolves when the mesh of `home` runs and answers. */
export async function startMeshProcess(home: string, nodes = 3, coordinator?: CoordinatorLink) {
  const link = coordinator === undefined ? [] : [JSON.stringify(coordinator)];
  // A release does not export the control server, so its own command runs the mesh.
  const isRelease = RELEASE !== undefined && coordinator === undefined;
  // `main-thread-guard.ts` looks for the names of source files in stack traces.
  const program = process.env['MESH_SPEC_GUARD'] ? [PROGRAM] : nodeArgs(PROGRAM, []);
  const args = isRelease
    ? [MESH_MAIN, 'up', '--json', '--home', home, '--port', '0', '--nodes', String(nodes)]
    : ['--import', FAST_IMPORTS, ...program, home, String(nodes), ...link];
  const child = spawn(process.execPath, args, {
    stdio: ['ignore', 'pipe', 'inherit'],
  });
  const ended = once(child, 'exit');
  const [line] = await Promise.race([
    once(createInterface({ input: child.stdout }), 'line') as Promise<[string]>,
    ended.then(() => Promise.reject(new Error('The mesh ended before it ran.'))),
  ]);
  const end = async (signal: NodeJS.Signals): Promise<void> => {
    child.kill(signal);
    await ended;
  };
  return {
    pid: child.pid ?? 0,
    edgeUrl: isRelease ? (JSON.parse(line) as { edgeUrl: string }).edgeUrl : line,
    control: connectControl(home),
    /** SIGKILL; resolves when it is gone. */
    kill: () => end('SIGKILL'),
    /** SIGSTOP, and SIGCONT after `ms`: to it, no time has passed but that of its clocks. */
    pause: async (ms) => {
      child.kill('SIGSTOP');
      await new Promise((resolve) => void setTimeout(resolve, ms));
      child.kill('SIGCONT');
    },
    /** SIGTERM, which ends its instances too; resolves when it is gone. */
    stop: () => end('SIGTERM'),
    [Symbol.asyncDispose]: async () => {
      if (child.exitCode === null && child.signalCode === null) await end('SIGTERM');
    },
  };
}

/** Processes of all instances. */
export const pidsOf = async (control: MeshControl): Promise<number[]> =>
  (await control.ps()).map(({ pid }) => pid ?? 0).toSorted();

/** Whether three instances of that spore serve `hello`, and nothing else is left of it. */
export const isSettled = async (control: MeshControl, digest: string): Promise<boolean> => {
  const { state, instances, endpoints } = await control.status('hello');
  return (
    state === 'running' &&
    endpoints.length === 3 &&
    instances.length === 3 &&
    instances.every((row) => row.role === 'active' && row.digest === digest)
  );
};
