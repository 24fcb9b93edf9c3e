import { savedText } from '../../../system/saved-text.ts';
import type { Invocation } from '../../command.ts';
import { text } from '../../../library/commands/option-values.ts';
import { readStdin } from '../../stdin.ts';

/** Large enough for the addresses of many servers. */
const INVITATION_BYTES_MAX = 64 * 1024;

/** Returns the value of `--join`, read from stdin if it is `-`. */
export async function invitationOf(options: Invocation['options']): Promise<string | undefined> {
  const given = text(options['join']);
  return given === '-' ? savedText(await readStdin(INVITATION_BYTES_MAX), 'stdin') : given;
}
