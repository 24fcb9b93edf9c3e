/** The commands for SQLite journals and their non-keyed actors. */
import type { CommandSpec } from '../command.ts';

const STORED_ACTOR = [
  { name: '<file>', summary: 'journal file' },
  { name: '<path>', summary: 'path of the actor' },
];

export const JOURNAL_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'journal ls',
    summary: 'list quarantined actor snapshots',
    args: [{ name: '<file>', summary: 'journal file of a stopped tree' }],
    examples: ['mesh journal ls shop.sqlite', 'mesh journal ls shop.sqlite --json'],
    load: async () => (await import('./journal.ts')).ls,
  },
  {
    name: 'journal show',
    summary: "print a non-keyed actor's stored snapshot",
    args: STORED_ACTOR,
    examples: ['mesh journal show shop.sqlite shop/wallet'],
    load: async () => (await import('./journal.ts')).show,
  },
  {
    name: 'journal retry',
    summary: 'start a suspended non-keyed actor, or replay dead letters',
    args: STORED_ACTOR,
    examples: ['mesh journal retry shop.sqlite shop/wallet'],
    load: async () => (await import('./journal.ts')).retry,
  },
  {
    name: 'journal repair',
    summary: "replace a non-keyed actor's snapshot with an edited copy",
    args: [...STORED_ACTOR, { name: '<edited>', summary: 'edited output of `mesh journal show`' }],
    examples: ['mesh journal repair shop.sqlite shop/wallet wallet.json'],
    load: async () => (await import('./journal.ts')).repair,
  },
  {
    name: 'journal discard',
    summary: "move a non-keyed actor's state to the quarantine",
    args: STORED_ACTOR,
    examples: ['mesh journal discard shop.sqlite shop/wallet'],
    load: async () => (await import('./journal.ts')).discard,
  },
  {
    name: 'journal restore',
    summary: "restore an actor's quarantined snapshot",
    args: [
      { name: '<file>', summary: 'journal file of a stopped tree' },
      { name: '<path>', summary: 'path of the actor, as in `mesh journal ls`' },
    ],
    examples: ['mesh journal restore shop.sqlite shop/order-17'],
    load: async () => (await import('./journal.ts')).restore,
  },
  {
    name: 'journal backup',
    summary: 'write a consistent copy of a running or stopped SQLite journal',
    args: [
      { name: '<file>', summary: 'journal file' },
      { name: '<copy>', summary: 'file to create; it must not exist' },
    ],
    examples: ['mesh journal backup shop.sqlite backup.sqlite'],
    load: async () => (await import('./backup.ts')).backup,
  },
];
