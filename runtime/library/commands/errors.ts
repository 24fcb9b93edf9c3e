import {
  CodedError,
  codeOf,
  errorMessage,
  errorsOf,
} from '../../../machines/kernel/coded-error.ts';
import { fileFailure, isNoSpace } from '../../system/file-errors.ts';

/** The errors that any command can report. */
export const COMMAND_ERRORS = {
  MESH_ERR_CLI_USAGE: {
    hint: 'See `mesh --help`, or `mesh help COMMAND`.',
    explain:
      'The command line is invalid: an unknown command or option, a missing argument, or a ' +
      'value out of range. Nothing was done.',
  },
  MESH_ERR_CLI_INPUT: {
    hint: 'Specify a readable file in the expected format.',
    explain: 'An input file could not be read, or has the wrong format.',
  },
  MESH_ERR_CLI_OUTPUT: {
    hint: 'Specify a file in an existing, writable folder.',
    explain:
      'The output file could not be written, and the cause contains the system error. A command also refuses ' +
      'to replace a file of another format, and to write text under the extension of another format.',
  },
  MESH_ERR_CLI_FILE_SYSTEM: {
    hint: 'Check that the path exists, that its disk is mounted, and that this user has permission to use it.',
    explain:
      'The operating system refused to read or write a file or folder. The message gives the path and the reason.',
  },
  MESH_ERR_CLI_DEFECT: {
    hint: 'Report this bug with the command line and the stack trace, which MESH_DEBUG=1 prints.',
    explain: 'The command failed with an unexpected error, which is a bug.',
  },
  MESH_ERR_CLI_UNKNOWN_CODE: {
    hint: 'List all codes with `mesh explain`.',
    explain: 'This version has no error with that code.',
  },
} as const;

export const commandError = errorsOf(COMMAND_ERRORS);

/**
 * Converts any thrown value to a coded error. An error without a mesh code is reported as a bug,
 * unless the disk is full.
 */
export function asCoded(thrown: unknown): CodedError {
  if (thrown instanceof CodedError) return thrown;
  if (codeOf(thrown)?.startsWith('MESH_ERR_') === true) return CodedError.fromJSON(thrown);
  const message = errorMessage(thrown);
  if (isNoSpace(thrown)) return fileFailure('The command failed', thrown);
  return commandError('MESH_ERR_CLI_DEFECT', `The command failed: ${message}`, { cause: thrown });
}

/**
 * Converts a system error about a path to MESH_ERR_CLI_FILE_SYSTEM, so that it is not reported as a
 * bug. A full disk has its own code.
 */
export function fileError(thrown: unknown): unknown {
  const isPathError = thrown instanceof Error && 'syscall' in thrown && 'path' in thrown;
  if (!isPathError || isNoSpace(thrown)) return thrown;
  return commandError('MESH_ERR_CLI_FILE_SYSTEM', `The command failed: ${thrown.message}.`, {
    cause: thrown,
  });
}
