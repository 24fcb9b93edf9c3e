import { hash } from 'node:crypto';
import { resolve, dirname, basename } from 'node:path';
import { readManifest } from '../../../../actors/coordinator/read-history.ts';
import { coordinatorPaths } from '../../../coordinator/coordinator-identity.ts';
import { ownerKeyPath, readOwnerKey, signSet } from '../../../coordinator/owner-keys.ts';
import { readPrepared, writeTo } from '../../../deploy/coordinator/owner-files.ts';
import { getManifest } from '../../../deploy/coordinator/set-manifest.ts';
import type { Run } from '../../command.ts';
import { text } from '../../../library/commands/option-values.ts';
import { shortDigest } from '../../../library/commands/output/format.ts';
import { commandFor, folderOf, notePrinter, targetOf } from './target.ts';

/** Prints the active manifest exactly as it was set. */
export const show: Run = async (invocation) => {
  const { out } = invocation;
  const target = { ...targetOf(invocation), onProgress: notePrinter(out) };
  const { generation, transition, text: manifest } = await getManifest(target);
  out.data({ generation, transition, manifest }, () => manifest.trimEnd());
  out.note(
    `Generation ${String(generation)}, transition ${shortDigest(transition)}. To replace it: ` +
      commandFor(invocation, ['set-manifest', 'FILE', '--previous', transition]),
  );
};

/** Signs a prepared manifest. Works offline, without a Coordinator. */
export const sign: Run = async (invocation) => {
  const { args, options, out } = invocation;
  const file = resolve(args['file'] ?? '');
  const { previous, manifest: content } = readPrepared(file);
  const manifest = Buffer.from(content);
  const { trustDomain, policies } = readManifest(manifest);
  const keyPath =
    text(options['key']) ??
    ownerKeyPath(coordinatorPaths(folderOf(invocation)).keys, 'workload-owner');
  const key = readOwnerKey(keyPath, 'workload-owner');
  const signed = signSet(key, { manifest, previous: Buffer.from(previous, 'hex') });
  const signature = {
    kind: 'ManifestSignature',
    version: 1,
    previous,
    ownerKey: Buffer.from(signed.ownerKey).toString('base64'),
    ownerSignature: Buffer.from(signed.ownerSignature).toString('base64'),
  };
  const name = `${basename(file)}.sig`;
  const path = await writeTo(dirname(file), name, `${JSON.stringify(signature, null, 2)}\n`);
  const digest = hash('sha256', manifest);
  out.data({ signature: path, manifest: digest, previous: previous || null }, () => path);
  const replaced =
    previous === '' ? 'as the first manifest' : `to replace ${shortDigest(previous)}`;
  const count = Object.keys(policies).length;
  out.note(`Signed ${shortDigest(digest)} ${replaced}: ${trustDomain}, ${String(count)} policies.`);
};
