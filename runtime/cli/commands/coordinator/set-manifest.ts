import { basename, dirname, join, resolve } from 'node:path';
import { shellWord } from '../../../../machines/kernel/shell-word.ts';
import { connectTo, attest, readManifestFile } from '../../../deploy/coordinator/connection.ts';
import { readSignature, writeTo } from '../../../deploy/coordinator/owner-files.ts';
import {
  latestTransition,
  resolveTransition,
  setManifest,
  type SetManifestResult,
} from '../../../deploy/coordinator/set-manifest.ts';
import { isDigestOrPrefix } from '../../../deploy/digests.ts';
import { assertOutputFile } from '../../../library/commands/output/output-file.ts';
import type { Invocation, Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { text } from '../../../library/commands/option-values.ts';
import { shortDigest } from '../../../library/commands/output/format.ts';
import { commandFor, notePrinter, targetOf } from './target.ts';

/**
 * Sets a manifest on a Coordinator that the manifest itself lists, and saves the seed shares to
 * files.
 */
export const run: Run = async (invocation) => {
  const { args, options, out } = invocation;
  const target = targetOf(invocation);
  const path = args['file'] ?? '';
  const prepared = text(options['prepare']);
  if (prepared !== undefined) assertOutputFile(prepared, 'toSign');
  const file = readManifestFile(path);
  const previous = givenPrevious(invocation);
  if (prepared !== undefined) return prepare(invocation, file, previous, resolve(prepared));
  const shares = resolve(text(options['out']) ?? join(target.folder, 'seed-shares'));
  const result = await setManifest({
    ...target,
    manifest: path,
    previous,
    key: text(options['key']),
    policies: text(options['policies'])?.split(',').filter(Boolean),
    signature: text(options['signature']),
    out: shares,
    onProgress: notePrinter(out),
  });
  out.data(result, () => result.transition);
  if (result.rootCa === undefined) {
    out.note(`This manifest is already active as generation ${String(result.generation)}.`);
    return;
  }
  out.note(formatSummary(invocation, result, shares));
  const { manifest } = file;
  if (manifest.workloadOwnerKeyDigests.length === 0)
    out.note('This manifest lists no workload owner, so it can never be replaced.');
  if (manifest.seedShareOwnerKeys.length === 0)
    out.note(
      'This manifest lists no seed share owner, so the mesh cannot be recovered once all of its Coordinators have stopped.',
    );
};

/** Writes the file that `mesh coordinator sign` signs on another computer. */
async function prepare(
  invocation: Invocation,
  { bytes, manifest }: ReturnType<typeof readManifestFile>,
  given: string,
  path: string,
): Promise<undefined> {
  const { options, out } = invocation;
  await using client = await connectTo(targetOf(invocation));
  await attest(client, manifest);
  const signature = text(options['signature']);
  const wanted = signature === undefined ? given : readSignature(signature).previous;
  const previous =
    wanted === '' ? await latestTransition(client) : await resolveTransition(wanted, client);
  const toSign = {
    kind: 'ManifestToSign',
    version: 1,
    previous,
    manifest: String(Buffer.from(bytes)),
  };
  await writeTo(dirname(path), basename(path), `${JSON.stringify(toSign, null, 2)}\n`);
  out.data({ prepared: path, previous: previous || null }, () => path);
  out.note(
    `Copy this file to the computer with the owner's key, and run: mesh coordinator sign ${shellWord(basename(path))} --key FILE`,
  );
}

function givenPrevious({ options }: Invocation): string {
  const input = text(options['previous']) ?? '';
  if (input === '' || isDigestOrPrefix(input)) return input;
  throw cliError(
    'MESH_ERR_CLI_USAGE',
    `--previous must be a transition hash in hex, not "${input}".`,
  );
}

function formatSummary(
  invocation: Invocation,
  { generation, transition, shares: files }: SetManifestResult,
  folder: string,
): string {
  const set = `Set the manifest: generation ${String(generation)}, transition ${shortDigest(transition)}.`;
  if (files.length === 0) return `${set} Certificates are in ${folder}.`;
  const lines = files.map(({ path }) => `  ${path}`);
  return [
    `${set} Give each seed share to its owner. They cannot be downloaded again:`,
    ...lines,
    `To replace it later: ${commandFor(invocation, ['set-manifest', 'FILE', '--previous', transition])}`,
  ].join('\n');
}
