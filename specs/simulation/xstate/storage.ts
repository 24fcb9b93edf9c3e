/** The storage of a mode, which outlives the processes that use it. */
import { openJournal } from '../../../runtime/library/storage/journal/journal.sqlite.ts';
import { openKeyedTree } from '../../../runtime/library/storage/keyed/keyed-tree.ts';
import { checkedTree, createTree } from '../../../supervisor/create-tree.ts';
import type { SupervisorSpec, Tree, TreeOptions } from '../../../supervisor/index.ts';
import { MemoryJournal } from '../../support/memory-journal.ts';
import { VirtualClock } from '../../support/virtual-clock.ts';
import type { Mode } from './modes.ts';

export interface Storage {
  /** Creates the tree of a new process. */
  openTree(spec: SupervisorSpec, options: TreeOptions): Promise<Tree>;
  close?(): unknown;
}

function inMemory(): Storage {
  const journal = new MemoryJournal();
  return { openTree: async (spec, options) => createTree(spec, { ...options, journal }) };
}

function inSqlite({ kind }: Mode): Storage {
  const journal = openJournal({ path: ':memory:', clock: new VirtualClock() });
  return {
    openTree: async (spec, options) =>
      kind === 'keyed'
        ? openKeyedTree(checkedTree(spec), { ...options, journal })
        : createTree(spec, { ...options, journal }),
    close: () => journal.close(),
  };
}

/** Opening SQLite takes longer than most programs, so only the modes that need it use it. */
export const storageFor = (mode: Mode): Storage =>
  mode.kind === 'keyed' || mode.resume?.parts ? inSqlite(mode) : inMemory();
