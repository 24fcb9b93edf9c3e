import { execFile } from 'node:child_process';
import { promisify } from 'node:util';

/** Runs a program without a shell and resolves with its output. Rejects if the program fails. */
export const execute = promisify(execFile);
