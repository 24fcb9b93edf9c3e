/** Sends the calls of `mesh cluster` and `mesh journal` to the mesh, which opens the journal of `--app`. */
import type { AppCall } from '../../../library/commands/command.ts';
import { text } from '../../../library/commands/option-values.ts';
import { storageType } from '../../../library/storage/postgres/postgres-journal.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import type { Invocation } from '../../command.ts';
import { cliError } from '../../errors.ts';

export function withAppCaller(invocation: Invocation): Invocation {
  const { journal } = invocation.args;
  const app = text(invocation.options['app']);
  const schema = text(invocation.options['schema']);

  function appCaller(file = journal): AppCall | undefined {
    if (app === undefined) return undefined;
    if (journal !== undefined && storageType(journal) === 'postgres')
      throw cliError('MESH_ERR_CLI_USAGE', '--app cannot be combined with a PostgreSQL URL.');
    return <Result>(method: string, ...args: unknown[]) =>
      connectControl(invocation.home).actors({
        app,
        method,
        args,
        file,
        schema,
      }) as Promise<Result>;
  }

  // A copy would read `home`, which checks the state directory. A command on a journal does not use it.
  return Object.assign(invocation, { appCaller });
}
