/** Sends the calls of a `mesh cluster` command to the mesh, which opens the journal of `--app`. */
import { connectControl } from '../../../mesh/control/client.ts';
import type { ClusterClient } from '../../../library/storage/keyed/file-requests.ts';
import type { Invocation } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { text } from '../../../library/commands/option-values.ts';

/** Returns undefined without `--app`. `file` is a SQLite file in the app's volume. */
export function appCaller(invocation: Invocation, file = invocation.args['journal']) {
  // Reading `home` checks the state directory, which a command on a journal does not use.
  const { args, options } = invocation;
  const [app, schema] = [text(options['app']), text(options['schema'])];
  if (app === undefined) return undefined;
  if (args['journal']?.includes('://'))
    throw cliError('MESH_ERR_CLI_USAGE', '--app cannot be combined with a PostgreSQL URL.');
  return <Result>(method: string, ...given: unknown[]) =>
    connectControl(invocation.home).actors({
      app,
      method,
      args: given,
      file,
      schema,
    }) as Promise<Result>;
}

export function appClient(invocation: Invocation): ClusterClient | undefined {
  const call = appCaller(invocation);
  return (
    call && new Proxy({} as ClusterClient, { get: (_, name) => call.bind(null, String(name)) })
  );
}
