import { stat } from 'node:fs/promises';
import { typedJson } from '../../../../machines/kernel/json.ts';
import type { SendRequest } from '../../../library/inspector/inspectors.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import { plainJson, readSavedText } from '../../../system/saved-text.ts';
import type { Run } from '../../command.ts';
import { cliError } from '../../errors.ts';

/** Maximum size of an event file; the runtime has the same limit. */
const EVENT_BYTES_MAX = 64 * 1024;

/** Sends an event to an actor. The mesh must have been started with `--allow-send`. */
export const run: Run = async ({ args, home, out }) => {
  const path = args['path'] ?? '';
  const event = parseEvent(await readEventText(args['event'] ?? ''));
  await connectControl(home).send({ path, event });
  out.data({ path, event: event.type }, () => `${event.type} was sent to ${path}`);
};

/** Returns the argument if it is JSON, or else the contents of the file that it names. */
async function readEventText(given: string): Promise<string> {
  if (given.trimStart().startsWith('{')) return given;
  try {
    const { size } = await stat(given);
    if (size > EVENT_BYTES_MAX) throw new Error(`the file is too large (${size} bytes)`);
    return plainJson(readSavedText(given));
  } catch (cause) {
    throw cliError('MESH_ERR_CLI_USAGE', `Cannot read the event file ${given}.`, { cause });
  }
}

function parseEvent(text: string): SendRequest['event'] {
  let value: unknown;
  try {
    value = typedJson(text);
  } catch (cause) {
    throw cliError('MESH_ERR_CLI_USAGE', 'Cannot read the event as JSON.', { cause });
  }
  const { type } = (value ?? {}) as { type?: unknown };
  if (typeof type === 'string') return value as SendRequest['event'];
  throw cliError('MESH_ERR_CLI_USAGE', 'The event needs a type, as in {"type":"open"}.');
}
