import { execFileSync, spawnSync } from 'node:child_process';
import { mkdirSync } from 'node:fs';
import { join } from 'node:path';
import { scratch, type Scratch } from './scratch.ts';

/** Mounts a file system in memory at `NAME` in a folder; `options` are those of tmpfs(5). */
export function tmpfs(folder: Scratch, options: string) {
  const path = folder.file('tmpfs');
  mkdirSync(path);
  execFileSync('mount', ['-t', 'tmpfs', '-o', options, 'tmpfs', path], { stdio: 'pipe' });
  return {
    path,
    /** From now on nothing can be written. */
    makeReadOnly: () => void execFileSync('mount', ['-o', 'remount,ro', path]),
    [Symbol.dispose]: () => void execFileSync('umount', [path]),
  };
}

/** Takes all the free space of a small file system, and returns the file that holds it. */
export function fillDisk(folder: string): string {
  const ballast = join(folder, 'ballast');
  spawnSync('sh', ['-c', 'cat /dev/zero >>"$0"', ballast]);
  return ballast;
}

/** Only root may mount, and not in every container. */
export function canMount(): boolean {
  using folder = scratch();
  try {
    using _ = tmpfs(folder, 'size=64k');
    return true;
  } catch {
    return false; // The reason is that of every refusal to mount; nothing can be done about it.
  }
}
