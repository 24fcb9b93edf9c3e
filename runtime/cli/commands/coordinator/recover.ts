import { join, resolve } from 'node:path';
import { createTlsIdentity } from '../../../coordinator/attested-tls/tls-identity.ts';
import { coordinatorPaths } from '../../../coordinator/coordinator-identity.ts';
import { openShare } from '../../../coordinator/keyring.ts';
import { ownerKeyPath, publicBytesOf, readOwnerKey } from '../../../coordinator/owner-keys.ts';
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { systemClock } from '../../../system/clock.system.ts';
import type { Invocation, Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { text } from '../../option-values.ts';
import { shortDigest } from '../../output/format.ts';
import type { Output } from '../../output/output.ts';
import { keptTransitions, readKeptMesh, restoreMesh, shareFor, sharesIn } from './owner-files.ts';
import { addressOf, connectTo, folderOf, prove, readBytes, readManifestFile } from './target.ts';

/** Recovers a Coordinator with a seed share, after attesting it. */
export const run: Run = async (invocation) => {
  const { options, out } = invocation;
  const folder = folderOf(invocation);
  const keyPath =
    text(options['key']) ?? ownerKeyPath(coordinatorPaths(folder).keys, 'seed-share-owner');
  const key = readOwnerKey(keyPath, 'seed-share-owner');
  const { seed, salt } = openShare(readBytes(shareOf(invocation, folder, publicBytesOf(key))), key);
  // Each request needs its own copy, because the buffers are zeroed after sending.
  const secrets = () => ({ seed: seed.reveal().slice(), salt: salt.reveal().slice() });
  const { manifest } = readManifestFile(text(options['manifest']) ?? join(folder, 'manifest.json'));
  await using client = await connectTo(
    await addressOf(invocation),
    createTlsIdentity(systemClock.now(), key),
  );
  // The seed gives full control of the mesh, so attest the Coordinator before sending it.
  await prove(client, manifest);
  const kept = join(folder, 'verified');
  const said = text(options['history']);
  const { state } = await client.userApi.getStatus({});
  const isLost = state === 'empty' || state === 'storeUnavailable';
  const from = said === undefined ? kept : resolve(said);
  const isRestored = said !== undefined || (isLost && keptTransitions(kept).length > 0);
  if (isRestored) {
    await restoreMesh(client, readKeptMesh(from), secrets);
    out.note(`Restored the history from ${from}.`);
    if (state === 'ready') {
      show(out, keptTransitions(from));
      return;
    }
  }
  const isForced = options['force'] === true;
  const known = keptTransitions(from);
  try {
    const answer = await client.userApi.recover({
      ...secrets(),
      force: isForced,
      knownTransitionHash: Buffer.from(isForced ? '' : (known.at(-1) ?? ''), 'hex'),
    });
    const transition = Buffer.from(answer.transitionHash).toString('hex');
    const generation = Number(answer.generation);
    out.data({ transition, generation }, () => transition);
    out.note(
      `Recovered generation ${String(generation)}, transition ${shortDigest(transition)}. The mesh CA ` +
        'has a new key, so certificates issued earlier verify only against the root.',
    );
  } catch (error) {
    if (!isRestored || codeOf(error) !== 'MESH_ERR_COORDINATOR_PEER_AVAILABLE') throw error;
    show(out, known);
    out.note(
      'Another Coordinator is ready. This one will fetch its state from it within a few seconds.',
    );
  }
};

/** Prints the last transition of a restored history. */
function show(out: Output, transitions: readonly string[]): void {
  const transition = transitions.at(-1) ?? '';
  out.data({ transition, generation: transitions.length }, () => transition);
}

/**
 * Returns the share given with `--share`, or else the one in the folder that is encrypted for this
 * key.
 */
function shareOf({ options }: Invocation, folder: string, owner: Uint8Array): string {
  const said = text(options['share']);
  if (said !== undefined) return said;
  const at = join(folder, 'seed-shares');
  const found = sharesIn(at);
  const only = shareFor(at, owner) ?? (found.length === 1 ? found[0] : undefined);
  if (only !== undefined) return only;
  throw cliError(
    'MESH_ERR_CLI_USAGE',
    `Cannot recover: ${at} contains ${String(found.length)} seed shares, but none for this key. Specify one with --share.`,
  );
}
