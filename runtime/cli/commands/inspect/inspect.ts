import { open, readFile, stat, type FileHandle } from 'node:fs/promises';
import { userInfo } from 'node:os';
import { shellWord } from '../../../../machines/kernel/shell-word.ts';
import { inspectError } from '../../../inspector/errors.ts';
import { startReplay } from '../../../inspector/inspector.ts';
import { RECORDING_BYTES_MAX } from '../../../inspector/recording/bounds.ts';
import { currentPerson } from '../../../mesh/access/current-person.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import type { PageLinkRequest } from '../../../mesh/team-page/page-control.ts';
import type { Invocation, Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { count, milliseconds, text } from '../../option-values.ts';
import { noteMissing } from '../../output/all-machines.ts';
import { onSignals, serviceExitCode } from '../../signals.ts';

const PORTS = { min: 0, max: 65_535 };

/** Prints the address of the inspector of a running mesh; it works once. */
export const show: Run = async (invocation) => {
  const { home, options, out } = invocation;
  const port = count(invocation, 'port', PORTS);
  const asked = connectControl(home).inspect({
    ...(port === undefined ? {} : { port }),
    allowSend: options['allowSend'] === true,
    ...(options['stately'] === true ? { stately: true } : {}),
    // The page shows all machines; scripts also get an address of each.
    machines: out.json,
  });
  out.data(await noteMissing(invocation, asked), ({ url, statelyUrl }) =>
    statelyUrl === undefined ? url : `${url}\n${statelyUrl}`,
  );
  out.note(
    'Open this link in a browser on this machine. It works once; run the command again for another.',
  );
};

/** Whom a login is for: somebody without a shell has none but his own. */
function loginOf({ args }: Invocation): PageLinkRequest {
  const me = currentPerson();
  const person = args['name'] ?? me?.name;
  if (me !== undefined && person !== me.name)
    throw cliError('MESH_ERR_CLI_USAGE', `${me.name} may have a link for himself only.`, {
      hint: 'Leave out the name.',
    });
  return person === undefined ? { operator: userInfo().username } : { person };
}

/** Prints a link that logs in to the page at a host of its own. */
export const link: Run = async (invocation) => {
  const { home, out } = invocation;
  const request = loginOf(invocation);
  const made = await connectControl(home).pageLink(request);
  out.data(made, () => made.url);
  const minutes = Math.round((Date.parse(made.validUntil) - Date.now()) / 60_000);
  const rights = request.person === undefined ? ', with all rights' : '';
  out.note(`It logs in ${request.person ?? 'you'} once, within ${minutes} minutes${rights}.`);
  if (made.problem !== null) out.note(`The page cannot be opened yet. ${made.problem}`);
};

/** Ends what logs somebody in to that page. */
export const logOut: Run = async (invocation) => {
  const { home, out } = invocation;
  const request = loginOf(invocation);
  const { ended } = await connectControl(home).pageLogOut(request);
  const whose = request.person ?? request.operator ?? '';
  out.data({ ended }, () => `${ended} logins and passkeys of ${whose} have ended.`);
};

/** Shows a recording in a browser, until Ctrl-C; no mesh takes part. */
export const openRecording: Run = async (invocation) => {
  const { args, out } = invocation;
  const port = count(invocation, 'port', PORTS);
  const path = args['file'] ?? '';
  const replay = await startReplay(await textOf(path), port === undefined ? {} : { port });
  const signals = onSignals();
  try {
    const url = replay.invite();
    out.data({ url, port: replay.port }, () => url);
    out.note('Open this link in a browser on this machine. It works once. Press Ctrl-C to stop.');
    return serviceExitCode(await signals.first);
  } finally {
    signals.release();
    await replay.close();
  }
};

async function textOf(path: string): Promise<string> {
  try {
    const { size } = await stat(path);
    if (size > RECORDING_BYTES_MAX * 2) throw new Error(`it has ${size} bytes`);
    return await readFile(path, 'utf8');
  } catch (cause) {
    throw inspectError('MESH_ERR_INSPECT_RECORDING', `Reading the recording ${path} failed.`, {
      cause,
    });
  }
}

/** A week: a recording is full long before. */
const FOR_MS_MAX = 7 * 24 * 60 * 60 * 1_000;

/** Writes down what happens in a running mesh, until Ctrl-C, or for as long as was asked. */
export const record: Run = async (invocation) => {
  const { home, options, out } = invocation;
  const forMs = milliseconds(invocation, 'for', FOR_MS_MAX);
  const path =
    text(options['out']) ?? `mesh-${new Date().toISOString().replaceAll(':', '-')}.jsonl`;
  const lines = connectControl(home).record(forMs === undefined ? {} : { forMs });
  const signals = onSignals();
  const reading = lines[Symbol.asyncIterator]();
  // The header is asked for first, so that a mesh that does not run leaves no file.
  const first = await reading.next();
  const file = await create(path);
  try {
    if (forMs === undefined) out.note(`Recording to ${path}. Press Ctrl-C to stop.`);
    const count = await write(file, first, reading, signals.signal);
    out.data({ path, lines: count }, () => path);
    out.note(`Look at it with \`mesh inspect open ${shellWord(path)}\`.`);
  } finally {
    signals.release();
    await file.close();
  }
};

/** Never one that is there: its mode would stay as it is, and others might read it. */
async function create(path: string): Promise<FileHandle> {
  try {
    return await open(path, 'wx', 0o600);
  } catch (cause) {
    throw cliError('MESH_ERR_CLI_OUTPUT', `The recording ${path} could not be created.`, { cause });
  }
}

/** Writes each line as it comes; the number of lines. After a signal the end is written here. */
async function write(
  file: FileHandle,
  first: IteratorResult<string>,
  reading: AsyncIterator<string>,
  signal: AbortSignal,
): Promise<number> {
  const aborted = new Promise<undefined>((resolve) => {
    signal.addEventListener('abort', () => resolve(undefined), { once: true });
  });
  let count = 0;
  for (let next: IteratorResult<string> | undefined = first; ; count++) {
    if (next === undefined) {
      await file.write(`${JSON.stringify({ type: 'end', why: 'asked', atMs: Date.now() })}\n`);
      // The connection is dropped, not awaited: it is its own end of the stream.
      void reading.return?.();
      return count + 1;
    }
    if (next.done === true) return count;
    await file.write(`${next.value}\n`);
    next = await Promise.race([reading.next(), aborted]);
  }
}
