/** Describes how this process isolates the instances that it starts, for `mesh doctor`. */
import { readFileSync } from 'node:fs';
import { whyNoImages, type Obstacle } from '../image/support.ts';
import { appUserRange } from './app-user.ts';
import { orNull } from './proc.ts';
import { programOnPath } from './program.ts';
import { findSandbox } from './sandbox.ts';

export interface Isolation {
  /** Whether each app runs as its own user. */
  readonly hasOwnUsers: boolean;
  /** Why new instances get no sandbox and how to fix that, or null if they get one. */
  readonly noSandbox: { readonly reason: string; readonly advice: string } | null;
  /** Why container images cannot run, or null if they can. */
  readonly noImages: Obstacle | null;
  /** The path of each helper program, or null if it is not on the PATH. */
  readonly programs: Readonly<Record<'setpriv' | 'prlimit' | 'pasta', string | null>>;
}

export async function detectIsolation(): Promise<Isolation> {
  const { missing, hint } = await findSandbox();
  return {
    hasOwnUsers: process.platform === 'linux' && process.getuid?.() === 0 && !!appUserRange(),
    noSandbox: missing === null ? null : { reason: missing, advice: hint ?? '' },
    noImages: await whyNoImages(),
    programs: {
      setpriv: programOnPath('setpriv'),
      prlimit: programOnPath('prlimit'),
      pasta: programOnPath('pasta'),
    },
  };
}

/** Counts the nested pid namespaces of a process. Returns null if the process is gone. */
function depthOf(pid: number): number | null {
  const status = orNull(() => readFileSync(`/proc/${pid}/status`, 'latin1'));
  return (
    /^NSpid:(.*)$/m
      .exec(status ?? '')?.[1]
      ?.trim()
      .split(/\s+/).length ?? null
  );
}

/** Whether a running instance shares the pid namespace of its mesh, which no sandbox does. */
export function isUnsandboxed(pid: number, meshPid: number): boolean {
  const depth = depthOf(pid);
  return depth !== null && depth === depthOf(meshPid);
}
