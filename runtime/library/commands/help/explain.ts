import { ERROR_CATALOG, RENAMED_CODES } from '../../../cli/error-catalog.ts';
import type { Run } from '../../../cli/command.ts';
import { cliError } from '../../../cli/errors.ts';
import { nearest } from '../../../../machines/kernel/did-you-mean.ts';
import { exitCodeOf } from '../../../cli/exit-code.ts';

const LINE_COLUMNS = 80;

export const run: Run = async ({ args, out }) => {
  const input = args['code']?.toUpperCase();
  const code = RENAMED_CODES[input ?? ''] ?? input;
  if (code === undefined) {
    const codes = [...ERROR_CATALOG.keys()].sort();
    out.data(codes, () => codes.join('\n'));
    return;
  }
  const row = ERROR_CATALOG.get(code);
  if (row === undefined) {
    const suggestion = nearest(code, [...ERROR_CATALOG.keys()]);
    throw cliError(
      'MESH_ERR_CLI_UNKNOWN_CODE',
      `Unknown error code ${code}.${suggestion === undefined ? '' : ` Did you mean ${suggestion}?`}`,
    );
  }
  const { hint, explain } = row;
  const isRetryable = row.retryable === true;
  const exitCode = exitCodeOf({ code });
  out.data({ code, hint, explain, retryable: isRetryable, exitCode }, () =>
    [
      code === input ? code : `${input ?? ''} has been renamed to ${code}.`,
      '',
      wrap(explain),
      '',
      wrap(`What to do: ${hint}`),
      wrap(isRetryable ? 'Retrying may help.' : 'Retrying alone will not help.'),
      `Exit code: ${String(exitCode)}`,
    ].join('\n'),
  );
};

function wrap(text: string): string {
  const lines: string[] = [''];
  for (const word of text.split(' ')) {
    const line = lines.at(-1) ?? '';
    if (line !== '' && line.length + word.length >= LINE_COLUMNS) lines.push(word);
    else lines[lines.length - 1] = line === '' ? word : `${line} ${word}`;
  }
  return lines.join('\n');
}
