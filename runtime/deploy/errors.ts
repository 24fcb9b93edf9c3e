import { errorsOf } from '../../machines/kernel/coded-error.ts';
import { REQUEST_ERRORS } from '../../machines/workload/fabric-errors.ts';
import { COMMAND_ERRORS } from '../library/commands/errors.ts';

/** Scripts get the same codes as the command line, which is why most of them have `CLI` in their name. */
export const DEPLOY_ERRORS = {
  ...COMMAND_ERRORS,
  MESH_ERR_CLI_PROJECT_INVALID: {
    hint: 'Fix the problems listed in the message. No app was changed.',
    explain:
      'The file given to `mesh apply` or `mesh convert` is malformed or does not fit the mesh: an unknown key or app, a circular dependency, two apps with the same host, a missing source, a secret that is not set, a variable in a value, or an `unconverted` key.',
  },
  MESH_ERR_CLI_PROJECT_FAILED: {
    hint: 'See the remaining changes with `mesh apply --plan`.',
    explain:
      '`mesh apply` could not deploy one of the apps, or was interrupted. The apps it had changed were rolled back in reverse order; the message lists any that could not be. Data written by apps and release commands is not rolled back.',
  },
  MESH_ERR_CLI_DEPLOYMENT_REVERTED: {
    hint: 'Fix the error above, then build and deploy again.',
    explain:
      'The new instances did not start, so the previous version keeps running. No request was lost. The details contain the exit code, the last health check and the last lines of the log.',
  },
  MESH_ERR_CLI_DEPLOYMENT_FAILED: {
    hint: 'Fix the error above, then build and deploy again. See also `mesh logs APP`.',
    explain:
      'The new instances did not start, and no previous version was running. The app is not running.',
  },
  ...REQUEST_ERRORS,
  MESH_ERR_CLI_TIMED_OUT: {
    retryable: true,
    hint: 'Check `mesh status APP`, or wait longer with --timeout.',
    explain:
      'The deployment was not complete within the time limit of the command. It continues in ' +
      'the mesh.',
  },
  MESH_ERR_CLI_DETACHED: {
    hint: 'See the result with `mesh status APP`.',
    explain:
      'The command was interrupted while it waited for a deployment. The deployment continues ' +
      'in the mesh.',
  },
  MESH_ERR_DEPLOY_DATABASE: {
    hint: 'Choose other names with --name and --variable.',
    explain:
      '`mesh db add` never replaces an app, a volume, a variable or a secret that already exists, and never changes the version of a database. It also refuses an image without a volume. `mesh run` refuses to drop a command that has a secret.',
  },
  MESH_ERR_DEPLOY_CANCELLED: {
    hint: 'Repeat the call to deploy.',
    explain:
      'The signal given to `deployFolder`, `deploySpore` or `applyProject` was aborted before a deployment had started. No app was changed.',
  },
  MESH_ERR_CALL_ABORTED: {
    hint: 'Repeat the call.',
    explain:
      'The signal given to a library function was aborted. No partial file remains. A request that had already been sent to a Coordinator or a peer may still take effect.',
  },
} as const;

export const deployError = errorsOf(DEPLOY_ERRORS);
