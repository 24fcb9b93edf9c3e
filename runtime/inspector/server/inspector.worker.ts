/** The worker thread of a local inspector, which listens on 127.0.0.1 and uses one-time tokens. */
import { workerData } from 'node:worker_threads';
import { giveBackMemoryWhenIdle } from '../../system/idle-memory.ts';
import { sessionDoor } from './door.ts';
import { serveInspector } from './inspector-server.ts';
import type { LocalServerOptions } from './link.types.ts';
import { Sessions } from './sessions.ts';

giveBackMemoryWhenIdle();
const options = workerData as LocalServerOptions;
const sessions = new Sessions();
await serveInspector({
  ...options,
  door: sessionDoor({ ...options, sessions }),
  listen: { host: '127.0.0.1', port: options.port },
  onInvite: (token) => sessions.invite(token),
});
