import { errorsOf, type ErrorTable } from '../../../machines/kernel/coded-error.ts';

/** Errors of alerts and alert channels. */
export const ALERT_ERRORS = {
  MESH_ERR_NOTICE_INVALID: {
    hint: 'See `mesh help alerts add`.',
    explain:
      'The alert channel is invalid: the address is neither a webhook URL (https://…) nor an email address, the kind ' +
      'is unknown, the name is taken, or a filter refers to something that does not exist. Nothing was added.',
  },
  MESH_ERR_NOTICE_UNDELIVERED: {
    retryable: true,
    hint: 'Fix the problem named in the message, then try again.',
    explain:
      'A message to an alert channel could not be delivered: the server was not found or did not respond, its ' +
      'certificate is not trusted, or it rejected the message, the address or the password. `mesh alerts add` sends ' +
      'a test message and does not add the channel if that fails; --untested skips the test.',
  },
  MESH_ERR_NOTICE_UNKNOWN: {
    hint: 'List the alert channels with `mesh alerts ls`.',
    explain:
      'There is no alert channel with that name. It may have been removed, possibly from another server of the mesh. ' +
      '`mesh alerts add` assigns the names; by default a channel is named after its kind.',
  },
} as const satisfies ErrorTable;

export const alertError = errorsOf(ALERT_ERRORS);
