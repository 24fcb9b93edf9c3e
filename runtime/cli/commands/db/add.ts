import { addDatabase } from '../../../deploy/add-database.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import type { Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { text } from '../../../library/commands/option-values.ts';
import { timeoutMsOf } from '../../output/follow-deployment.ts';
import { onSignals } from '../../../library/commands/signals.ts';
import { withDeployContext } from '../../worker-pool.ts';

export const add: Run = async (invocation) => {
  const { args, options, home, out } = invocation;
  const app = text(options['for']);
  if (app === undefined)
    throw cliError('MESH_ERR_CLI_USAGE', 'Specify the app that uses the database with --for APP.');
  const wanted = {
    app,
    kind: args['kind'] ?? '',
    name: text(options['name']),
    namePrefix: invocation.typedApp,
    variable: text(options['variable']),
    image: text(options['image']),
    timeoutMs: timeoutMsOf(invocation),
  };
  const control = connectControl(home);
  // The first Ctrl-C removes a database that is new, and the second exits.
  const { signal, second, exitCode, release } = onSignals();
  void second.then(() => process.exit(exitCode()));
  const added = await withDeployContext(invocation, ({ pool, onProgress }) =>
    addDatabase({ ...control, pool }, { ...wanted, onProgress, signal }),
  ).finally(release);
  out.data(added, ({ database, variable, changed }) =>
    changed
      ? `${database} is running, and ${app} has its URL in ${variable}.`
      : `Nothing to change: ${database} exists, and ${app} already has ${variable}.`,
  );
  const backup = await control.backupStatus();
  out.note(
    backup?.schedule
      ? `The scheduled backups to ${backup.target} include ${added.database}.`
      : `No backup is scheduled. To back up ${added.database} every night: mesh backup TARGET --schedule "0 3 * * *"`,
  );
};
