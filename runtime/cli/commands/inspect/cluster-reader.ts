/**
 * The program with which the mesh opens an app's journal; see `mesh/actors/journal-readers.ts`. It
 * answers each line of input with one line. It loads all its code first, because the app's user may
 * not be able to read it. A running mesh of 0.6.0 starts it by this path.
 */
import { existsSync, lstatSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { withoutPasswords } from '../../../../machines/kernel/secrets.ts';
import { plainText } from '../../../../machines/kernel/terminal-text.ts';
import { journalError } from '../../../../supervisor/index.ts';
import { asCoded } from '../../../library/commands/errors.ts';
import { handleAppActors } from '../../../dashboard/views/app-actors-view.ts';
import type { ReaderCall } from '../../../mesh/actors/journal-readers.ts';
import { loadPg } from '../../../library/storage/postgres/connections.postgres.ts';
import { requestClient, type ClusterClient } from '../../../library/storage/keyed/file-requests.ts';
import type { Invocation } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { counted } from '../../../library/commands/output/format.ts';
import { withCluster } from '../../../library/commands/cluster/open-journal.ts';
import { importInto, restoreIn } from '../../../library/commands/cluster/cluster.ts';
import { callJournal } from '../../../library/commands/journal/journal.ts';

/** The app answers for its SQLite file, so the numbers may be anything. */
async function problemsOf(cluster: ClusterClient): Promise<string[][]> {
  const { supervisors, suspended } = await cluster.overview();
  const formatPath = (path: unknown) => plainText(String(path).slice(0, 200));
  const unowned = supervisors.filter((supervisor) => supervisor.unowned > 0);
  const slots = unowned.reduce((sum, supervisor) => sum + Number(supervisor.unowned as unknown), 0);
  const [first] = suspended.newest;
  return [
    slots > 0 && [
      'unowned',
      `${counted(slots, 'slot')} without an owner, in ${formatPath(unowned[0]?.path)}`,
    ],
    suspended.count > 0 && [
      'suspended',
      `${counted(Number(suspended.count as unknown), 'suspended actor')}, such as ${formatPath(first?.path)}`,
    ],
  ].filter((problem) => problem !== false);
}

let hasDropped = false;

function dropPrivileges({ rights: credentials }: ReaderCall, path = '/'): void {
  // In the user namespace of images, any user may own the journal.
  const user = credentials.isImage
    ? (lstatSync(path, { throwIfNoEntry: false })?.uid ?? 0)
    : credentials.user;
  if (hasDropped || user === null) return;
  process.setgroups?.([]);
  process.setgid?.(user);
  // The capabilities in a user namespace are lost only by a switch away from its user 0.
  if (credentials.isImage) process.setuid?.(0);
  process.setuid?.(user);
  hasDropped = true;
}

async function handleCall(call: ReaderCall): Promise<unknown> {
  const { method, args, url, schema, volume = '', mayLock } = call;
  const file = call.file && join(volume, join('/', call.file));
  // A read works on a temporary copy of a stopped app's file, and the sandbox has no other place for it.
  if (file) process.env['TMPDIR'] = volume;
  if (file && !existsSync('/dev/fd')) symlinkSync('/proc/self/fd', '/dev/fd');
  dropPrivileges(call, file);
  if (call.files) process.chdir(call.files);

  if (file && method === 'journal') return callJournal(file, args, mayLock);
  const invocation = {
    args: { journal: url ?? file, file },
    options: { schema },
  } as never as Invocation;
  if (file && !mayLock && (method === 'import' || method === 'restore'))
    throw journalError(
      'MESH_ERR_JOURNAL_LOCKED',
      `The app is running, and has ${call.file} open.`,
      {
        hint: 'Stop the app with `mesh stop`, and run the command again.',
      },
    );
  if (method === 'import') return importInto(invocation);
  if (method === 'restore') return restoreIn(invocation, String(args[0]));

  const access = /^(?:pause|resume|retry|delete|repair|replay|order)$/.test(method)
    ? 'write'
    : 'read';
  let result: unknown;
  const use = async (cluster: ClusterClient): Promise<void> => {
    const own = Object.hasOwn(cluster, method) && cluster[method as keyof ClusterClient];
    if (method === 'problems') result = await problemsOf(cluster);
    else if (method === 'page' || method === 'order')
      result = await handleAppActors(cluster, args[0] as never);
    else if (own) result = await (own as (...all: readonly unknown[]) => unknown)(...args);
    else throw cliError('MESH_ERR_CLI_USAGE', `There is no method named ${method}.`);
  };
  await (file && !mayLock ? use(requestClient(file)) : withCluster(invocation, use, access));
  return result;
}

if (import.meta.main) {
  await loadPg();
  for await (const line of createInterface({ input: process.stdin })) {
    const call = JSON.parse(line) as ReaderCall;
    const response = await handleCall(call).then(
      (result) => ({ result }),
      (thrown: unknown) => {
        const { code, message, hint } = asCoded(thrown);
        const inVolume = call.volume ? message.replaceAll(`${call.volume}/`, '') : message;
        return { error: { code, message: withoutPasswords(inVolume), hint } };
      },
    );
    process.stdout.write(`${JSON.stringify(response)}\n`);
  }
}
