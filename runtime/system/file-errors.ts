import {
  CodedError,
  codeOf,
  errorsOf,
  type ErrorTable,
} from '../../machines/kernel/coded-error.ts';

/** The errno codes for a full disk, an exceeded quota and the file size limit. */
const NO_SPACE = new Set(['ENOSPC', 'EDQUOT', 'EFBIG']);

export const isNoSpace = (error: unknown): boolean => NO_SPACE.has(codeOf(error) ?? '');

export const FILE_ERRORS = {
  MESH_ERR_FILE_WRITE: {
    hint: 'Check that the directory exists and is writable.',
    explain: 'The file named in the message could not be written. No partial file is left behind.',
  },
  MESH_ERR_FILE_NO_SPACE: {
    retryable: true,
    hint: 'Free some space on the file system, then try again.',
    explain: 'The disk filled up, or a quota was exceeded, while a file was being written.',
  },
  MESH_ERR_FILE_ENCODING: {
    hint: 'Save it as UTF-8.',
    explain:
      'Text files may be UTF-8, UTF-16 or UTF-32, with any line endings. This file uses a legacy encoding such as ' +
      'Windows-1252, mixes encodings, or is binary. Legacy encodings cannot be detected reliably, ' +
      'so Mesh does not guess.',
  },
} as const satisfies ErrorTable;

export const fileError = errorsOf(FILE_ERRORS);

/**
 * Wraps an operating system error from a write in a coded error. Coded errors pass through
 * unchanged.
 */
export function fileFailure(attempted: string, cause: unknown): CodedError {
  if (cause instanceof CodedError) return cause;
  const errno = codeOf(cause) ?? '';
  const options = { cause, details: { errno } };
  return isNoSpace(cause)
    ? fileError('MESH_ERR_FILE_NO_SPACE', `${attempted}: there is no space left.`, options)
    : fileError('MESH_ERR_FILE_WRITE', `${attempted} failed${errno && ` with ${errno}`}.`, options);
}
