/**
 * Stores the sparse files of a backup's `data/NAME` in `sparse/NAME.tar`. restic would read every
 * hole as zeros, and fill the holes during a restore.
 */
import { existsSync } from 'node:fs';
import { mkdir, readdir, rm } from 'node:fs/promises';
import { basename, join } from 'node:path';
import { isSparse } from '../../workload/data/copy.worker.ts';
import { TRANSFER_TIMEOUT_MS as timeout } from './data-control.ts';

export async function packSparseFiles(folder: string): Promise<void> {
  const { execa } = await import('execa');
  for (const name of await readdir(join(folder, 'data'))) {
    const options = { cwd: join(folder, 'data', name), timeout };
    const large = ['.', '-type', 'f', '-size', '+1M', '-printf', String.raw`%s %b %p\0`];
    // File names need not be UTF-8.
    const { stdout } = await execa('find', large, { ...options, encoding: 'latin1' });
    const paths = [...stdout.matchAll(/(\d+) (\d+) ([^\0]+\0)/g)]
      .filter(([, size, blocks]) => isSparse({ size: Number(size), blocks: Number(blocks) }))
      .map(([, , , path]) => path);
    if (paths.length === 0) continue;
    await mkdir(join(folder, 'sparse'), { recursive: true });
    const archive = join(folder, 'sparse', `${name}.tar`);
    await execa('tar', ['-cSf', archive, '--remove-files', '--null', '-T', '-'], {
      ...options,
      input: Buffer.from(paths.join(''), 'latin1'),
    });
  }
}

export async function unpackSparseFiles(folder: string): Promise<void> {
  const sparse = join(folder, 'sparse');
  const { execa } = await import('execa');
  for (const name of existsSync(sparse) ? await readdir(sparse) : []) {
    const cwd = join(folder, 'data', basename(name, '.tar'));
    await execa('tar', ['-xpf', join(sparse, name), '--no-same-owner'], { cwd, timeout });
    await rm(join(sparse, name));
  }
}
