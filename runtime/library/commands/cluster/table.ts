/** The commands for keyed actors. */
import type { CommandSpec, OptionSpec } from '../command.ts';

const JOURNAL = {
  name: '[journal]',
  summary: 'postgres://… URL or SQLite file (default: DATABASE_URL)',
};
const ACTOR = { name: '<path>', summary: 'path of the actor, as in `mesh cluster ls`' };
const SCHEMA: OptionSpec = {
  flags: '--schema <name>',
  summary: 'PostgreSQL schema (default mesh)',
};
/** An actor must match each use of a filter. */
const FILTER: readonly OptionSpec[] = [
  {
    flags: '--state <state>',
    summary: 'select the actors in this state or its substates',
    isRepeated: true,
  },
  { flags: '--suspended', summary: 'select suspended and paused actors' },
  {
    flags: '--older-than <time>',
    summary: 'select the actors that entered their state at least this long ago',
    isRepeated: true,
  },
];
const WHERE: OptionSpec = {
  flags: '--where <field=value>',
  summary: 'select the actors with this value in one of their `fields`',
  isRepeated: true,
};
const SUPERVISOR: OptionSpec = {
  flags: '--supervisor <path>',
  summary: 'select the actors of one keyed supervisor',
};
const LIMIT: OptionSpec = {
  flags: '--limit <count>',
  summary: 'page size, at most 1000 (default 100)',
};
const CONFIRMATIONS: readonly OptionSpec[] = [
  { flags: '--confirm <code>', summary: 'change exactly what an earlier run has counted' },
  { flags: '--yes', summary: 'change whatever matches now, without counting first' },
];

const actors = () => import('./actors.ts');

const CHANGES = [
  ['pause', 'pause', 'suspend keyed actors and queue their messages', '--state charging'],
  ['resume', 'resume', 'resume paused or suspended keyed actors', '--suspended'],
  [
    'retry',
    'retry',
    'restart keyed actors from their last commit now',
    '--state charging --older-than 1h',
  ],
  ['delete', 'remove', 'delete keyed actors permanently', '--state cancelled'],
] as const;

export const CLUSTER_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'cluster ls',
    summary: 'list processes, slots, queued messages and dead letters, or selected actors',
    args: [JOURNAL],
    options: [
      {
        flags: '--find <key>',
        summary: 'list the actors whose key or path starts with this prefix',
      },
      ...FILTER,
      WHERE,
      {
        flags: '--failing',
        summary: 'select the actors that keep crashing, or are suspended because of an error',
      },
      {
        flags: '--calls',
        summary: 'select the actors with a call that waits for its turn or a retry',
      },
      SUPERVISOR,
      { flags: '--after <path>', summary: 'continue the list after this actor' },
      LIMIT,
      SCHEMA,
    ],
    examples: [
      'mesh cluster ls postgres://shop@db/shop --find 42',
      'mesh cluster ls --where customer=ann',
      'mesh cluster ls --state charging --older-than 1h',
    ],
    load: async () => (await import('./cluster.ts')).ls,
  },
  {
    name: 'cluster count',
    summary: 'count keyed actors by state',
    args: [JOURNAL],
    options: [...FILTER, SUPERVISOR, SCHEMA],
    load: async () => (await actors()).count,
  },
  {
    name: 'cluster show',
    summary: "print a keyed actor's stored snapshot and revision as JSON",
    args: [ACTOR, JOURNAL],
    options: [
      {
        flags: '--why',
        summary: 'explain how the actor got into its state, and what it waits for',
      },
      SCHEMA,
    ],
    load: async () => (await actors()).show,
  },
  {
    name: 'cluster history',
    summary: "list a keyed actor's latest steps",
    args: [ACTOR, JOURNAL],
    options: [
      { flags: '--log', summary: 'list its event log, with payloads, ids and senders' },
      { flags: '--newest', summary: 'list the log from its newest entry backwards' },
      { flags: '--after <number>', summary: 'continue the log after this entry' },
      LIMIT,
      SCHEMA,
    ],
    load: async () => (await actors()).history,
  },
  ...CHANGES.map(([verb, run, summary, filter]) => ({
    name: `cluster ${verb}`,
    summary,
    args: [
      {
        name: '<path>',
        summary: 'path of the actor, or of the supervisor with a filter',
      },
      JOURNAL,
    ],
    options: [
      ...FILTER,
      ...(verb === 'pause' || verb === 'retry' ? [WHERE] : []),
      ...CONFIRMATIONS,
      SCHEMA,
    ],
    examples: [
      `mesh cluster ${verb} shop/order/42`,
      `mesh cluster ${verb} shop/order ${filter} --yes`,
    ],
    load: async () => (await actors())[run],
  })),
  {
    name: 'cluster repair',
    summary: "replace a keyed actor's snapshot with an edited copy",
    args: [
      ACTOR,
      {
        name: '<file>',
        summary:
          'edited output of `mesh cluster show`, or a backup (SQLite file or postgres://… URL)',
      },
      JOURNAL,
    ],
    options: [SCHEMA],
    examples: ['mesh cluster repair shop/order/42 order.json'],
    load: async () => (await actors()).repair,
  },
  {
    name: 'cluster dead-letters',
    summary: 'list the dead letters of keyed actors, oldest first',
    args: [{ name: '<path>', summary: 'path of an actor or a keyed supervisor' }, JOURNAL],
    options: [
      ...FILTER,
      { flags: '--after <number>', summary: 'continue the list after this dead letter' },
      LIMIT,
      SCHEMA,
    ],
    load: async () => (await actors()).deadLetters,
  },
  {
    name: 'cluster replay',
    summary: 'queue dead letters for their actors again',
    args: [
      {
        name: '<target>',
        summary:
          'number of a dead letter, path of an actor, or path of a supervisor with --all or a filter',
      },
      JOURNAL,
    ],
    options: [
      ...FILTER,
      { flags: '--all', summary: "select all of the supervisor's actors" },
      ...CONFIRMATIONS,
      SCHEMA,
    ],
    examples: ['mesh cluster replay 17', 'mesh cluster replay shop/order --all --yes'],
    load: async () => (await actors()).replay,
  },
  {
    name: 'cluster import',
    summary: 'copy keyed actors from a SQLite file into PostgreSQL',
    args: [
      { name: '<file>', summary: 'journal file of a stopped tree' },
      { name: '[journal]', summary: 'postgres://… (default: DATABASE_URL)' },
    ],
    options: [SCHEMA],
    examples: ['mesh cluster import shop.sqlite'],
    load: async () => (await import('./cluster.ts')).importFile,
  },
  {
    name: 'cluster restore',
    summary: "restore a keyed actor's quarantined snapshot",
    args: [ACTOR, JOURNAL],
    options: [SCHEMA],
    examples: ['mesh cluster restore shop/order/42'],
    load: async () => (await import('./cluster.ts')).restore,
  },
];
