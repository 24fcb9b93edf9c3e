/** Restate's server, which holds the state that the other systems keep in PostgreSQL. */
import { spawn, type ChildProcess } from 'node:child_process';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { eventually } from '../../support/until.ts';

export const RESTATE_SERVER = join(
  import.meta.dirname,
  `../node_modules/@restatedev/restate-server-linux-${process.arch}/bin/restate-server`,
);
const ADMIN = 'http://127.0.0.1:9070';
const INGRESS_PORT = 8080;

const SETTINGS = {
  // The default, and the same durability as PostgreSQL's: the log is synced before each answer.
  RESTATE_LOG_SERVER__ROCKSDB_DISABLE_WAL_FSYNC: 'false',
  // These two favour Restate: one small server needs no more partitions, and ours keeps no history either.
  RESTATE_DEFAULT_NUM_PARTITIONS: '1',
  RESTATE_DEFAULT_JOURNAL_RETENTION: '0s',
  // Its check for a new release always fails here.
  RESTATE_LOG_FILTER: 'error,octocrab=off',
  // No telemetry, no search for a public address, and no request to a cloud's metadata service.
  RESTATE_DISABLE_TELEMETRY: 'true',
  DO_NOT_TRACK: '1',
  RESTATE_ADVERTISED_ADDRESS: 'http://127.0.0.1:5122',
  RESTATE_ADMIN__ADVERTISED_ADDRESS: ADMIN,
  RESTATE_INGRESS__ADVERTISED_ADDRESS: `http://127.0.0.1:${INGRESS_PORT}`,
  AWS_EC2_METADATA_DISABLED: 'true',
  AWS_REGION: 'none',
};

let server: ChildProcess | undefined;

/** Starts the server once, and registers the service on `servicePort`. Returns the port for callers. */
export async function startRestate(servicePort: number): Promise<number> {
  const options = '--no-logo --bind-ip 127.0.0.1 --advertised-host 127.0.0.1 --listen-mode tcp';
  server ??= spawn(RESTATE_SERVER, options.split(' '), {
    cwd: tmpdir(),
    stdio: 'inherit',
    env: { ...process.env, ...SETTINGS },
  });
  await eventually(async () => {
    const response = await fetch(`${ADMIN}/deployments`, {
      method: 'POST',
      headers: { 'content-type': 'application/json' },
      body: JSON.stringify({ uri: `http://127.0.0.1:${servicePort}` }),
    });
    if (!response.ok) throw new Error(await response.text());
  });
  return INGRESS_PORT;
}
