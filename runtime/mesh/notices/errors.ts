import { errorsOf, type ErrorTable } from '../../../machines/kernel/coded-error.ts';

/** Errors of alerts and alert channels. */
export const NOTICE_ERRORS = {
  MESH_ERR_NOTICE_INVALID: {
    hint: 'See `mesh help notify add`.',
    explain:
      'Where notices are to go could not be used: it is neither the address of a webhook (https://…) nor a mail ' +
      'address, its kind is not known, its name is taken, or it is to be told of something that does not exist. ' +
      'Nothing was added.',
  },
  MESH_ERR_NOTICE_UNDELIVERED: {
    retryable: true,
    hint: 'Correct what the message names, then try again.',
    explain:
      'A message to a receiver of notices could not be delivered: the server was not found or did not answer, its ' +
      'certificate is not trusted, or it refused the message, the address or the password. `mesh notify add` sends ' +
      'a first message and adds nothing where that fails; --untested leaves it out.',
  },
  MESH_ERR_NOTICE_UNKNOWN: {
    hint: 'List them with `mesh notify ls`.',
    explain:
      'Nobody of that name is told of failures. He may have been removed, also on another machine of the mesh. Names ' +
      'are given by `mesh notify add`, by default after the kind of the receiver.',
  },
} as const satisfies ErrorTable;

export const noticeError = errorsOf(NOTICE_ERRORS);
