/** The commands for databases. */
import type { CommandSpec } from '../../command.ts';
import { EXACT } from '../app/table.ts';

export const DB_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'db add',
    // Keeps running if the SSH connection drops, so that a database is never left half added.
    isService: true,
    summary: 'deploy a database with a new password, and give an app its URL as a secret',
    args: [
      { name: '<kind>', summary: 'postgres, mariadb, redis or valkey, with an optional :VERSION' },
    ],
    options: [
      { flags: '--for <app>', summary: 'app that uses the database (required)' },
      EXACT,
      {
        flags: '--name <name>',
        summary: 'app name of the database (default APP-db, APP-redis or APP-valkey)',
      },
      {
        flags: '--variable <name>',
        summary: 'secret that gets the URL (default DATABASE_URL or REDIS_URL)',
      },
      { flags: '--image <source>', summary: 'image to use instead of the official one' },
      {
        flags: '--timeout <seconds>',
        summary: 'maximum time to wait per deployment (default 600)',
      },
    ],
    examples: [
      'mesh db add postgres --for shop',
      'mesh --host root@203.0.113.7 db add redis:7 --for shop',
    ],
    load: async () => (await import('./add.ts')).add,
  },
];
