/** The storage of a mode, which outlives the processes that use it. */
import { openJournal } from '../../../runtime/library/storage/journal/journal.sqlite.ts';
import { openKeyedTree } from '../../../runtime/library/storage/keyed/keyed-tree.ts';
import { openSqliteStore } from '../../../runtime/library/storage/sqlite/store.sqlite.ts';
import { checkedTree, createTree } from '../../../supervisor/create-tree.ts';
import type { SupervisorSpec, Tree, TreeOptions } from '../../../supervisor/index.ts';
import { createKeyedTree } from '../../../supervisor/keyed/keyed-tree.ts';
import { MemoryJournal, diskFull } from '../../support/memory-journal.ts';
import { VirtualClock } from '../../support/virtual-clock.ts';
import type { KillSwitch } from './kill-switch.ts';
import type { Mode } from './modes.ts';
import { inPostgres } from './postgres-storage.ts';
import { ONLY_PROCESS, intercepted } from './stores.ts';
import type { World } from './world.ts';

export interface Storage {
  /** Creates the tree of a new process. */
  openTree(spec: SupervisorSpec, options: TreeOptions): Promise<Tree>;
  /** Resolves once no statement is in progress. */
  idle?(): Promise<void>;
  close?(): unknown;
}

const openSqlite = () => openJournal({ path: ':memory:', clock: new VirtualClock() });

/** Each process gets a copy of the journal, so that an earlier process cannot write to it. */
function inMemory(killSwitch: KillSwitch): Storage {
  let journal = new MemoryJournal();
  return {
    async openTree(spec, options) {
      const isAlive = killSwitch.forNewProcess();
      journal = new MemoryJournal(journal.image());
      journal.onCommit = () => {
        if (!isAlive()) throw diskFull();
      };
      return createTree(spec, { ...options, journal });
    },
  };
}

function inSqlite({ kind }: Mode): Storage {
  const journal = openSqlite();
  return {
    openTree: async (spec, options) =>
      kind === 'keyed'
        ? openKeyedTree(checkedTree(spec), { ...options, journal })
        : createTree(spec, { ...options, journal }),
    close: () => journal.close(),
  };
}

/** A killed process never gets an answer from its store again. */
function inKillableSqlite(killSwitch: KillSwitch): Storage {
  const journal = openSqlite();
  const never = new Promise(() => {});
  return {
    openTree(spec, options) {
      const isAlive = killSwitch.forNewProcess();
      const store = intercepted(openSqliteStore(options.clock, journal), async (name, call) => {
        const isWrite = name === 'commit' || name === 'post';
        if (!isAlive({ isWrite })) return never;
        const result = await call();
        return isAlive({ isWrite }) ? result : never;
      });
      return createKeyedTree(spec, options, { ...ONLY_PROCESS, open: async () => store });
    },
    close: () => journal.close(),
  };
}

export function storageFor(mode: Mode, world: World, killSwitch: KillSwitch): Storage {
  if (mode.isInPostgres) return inPostgres(world);
  if (mode.kind === 'keyed' && mode.isKilledInSteps) return inKillableSqlite(killSwitch);
  // Opening SQLite takes longer than most programs, so only the modes that need it use it.
  return mode.kind === 'keyed' || mode.resume?.parts ? inSqlite(mode) : inMemory(killSwitch);
}
