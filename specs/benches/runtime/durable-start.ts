/** Processor seconds until so many durable machines run: at their first start, and at the next one. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { startTree } from '../../../runtime/library/start-tree.ts';
import { systemClock } from '../../../runtime/system/clock.system.ts';
import { openJournal } from '../../../runtime/library/storage/journal/journal.sqlite.ts';
import type { Figures } from './figures.ts';
import { lampMachine } from './lamp.ts';

async function startSeconds(folder: string, size: number): Promise<number> {
  const children = Array.from({ length: size }, (_, at) => ({
    id: `lamp-${at}`,
    logic: lampMachine,
    resume: 'snapshot' as const,
  }));
  const before = process.cpuUsage();
  const journal = openJournal({ path: join(folder, 'journal.db'), clock: systemClock });
  const tree = await startTree({ id: 'root', type: 'supervisor', children }, { journal });
  // An answer comes after the commit of all before it.
  await new Promise((answer) => void tree.send(`root/lamp-${size - 1}`, { type: 'ask', answer }));
  const { user, system } = process.cpuUsage(before);
  await tree.stop();
  journal.close();
  return (user + system) / 1e6;
}

async function seconds(size: number, isRestart: boolean): Promise<number> {
  const folder = await mkdtemp(join(tmpdir(), 'bench-durable-'));
  try {
    const first = await startSeconds(folder, size);
    return isRestart ? await startSeconds(folder, size) : first;
  } finally {
    await rm(folder, { recursive: true });
  }
}

export const figures: Figures = {
  first: (size) => seconds(size, false),
  again: (size) => seconds(size, true),
};
