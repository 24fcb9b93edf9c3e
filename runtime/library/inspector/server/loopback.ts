import { workerData } from 'node:worker_threads';
import { releaseMemoryWhenIdle } from '../../../system/idle-memory.ts';
import { sessionAuth } from './authenticator.ts';
import { serveInspector, type CreateServerParts } from './inspector-server.ts';
import type { LocalServerOptions } from './link.types.ts';
import { Sessions } from './sessions.ts';

/** Runs a local inspector in this worker thread. It listens on 127.0.0.1 and uses one-time tokens. */
export async function serveOnLoopback<Extra>(createParts: CreateServerParts<Extra>): Promise<void> {
  releaseMemoryWhenIdle();
  const options = workerData as LocalServerOptions;
  const sessions = new Sessions();
  sessions.followKey = options.followKey;
  const permissions = { canSend: false, canChange: false };

  await serveInspector(
    {
      ...options,
      authenticator: sessionAuth({ ...options, sessions, permissions }),
      listen: { host: '127.0.0.1', port: options.port },
      onInvite: (token, tree) => sessions.invite(token, tree),
      onHead: ({ sendsTo, canChange }) =>
        Object.assign(permissions, { canSend: sendsTo.length > 0, canChange }),
    },
    createParts,
  );
}
