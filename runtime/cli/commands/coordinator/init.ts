import { join, relative } from 'node:path';
import { createFolder, type InitCoordinatorOptions } from '../../../deploy/coordinator/init.ts';
import type { Invocation, Run } from '../../command.ts';
import { text } from '../../../library/commands/option-values.ts';
import { commandFor, folderOf, notePrinter, parseAddress } from './target.ts';

/**
 * Creates a Coordinator's folder with its key, its configuration, the owner keys and a first
 * manifest.
 */
export const run: Run = async (invocation) => {
  const { options, home, out } = invocation;
  const folder = folderOf(invocation);
  const listen = text(options['listen']);
  const created = await createFolder({
    home,
    folder,
    join: options['join'] === true ? join(home, 'coordinator') : undefined,
    name: text(options['name']),
    ...(listen !== undefined && parseAddress('listen', listen)),
    history: text(options['history']),
    store: text(options['store']) as InitCoordinatorOptions['store'],
    trustDomain: text(options['trustDomain']),
    peerKeys: text(options['peerKeys'])?.split(',').filter(Boolean),
    immutable: options['immutable'] === true,
    onProgress: notePrinter(out),
  });
  const { manifest, nodeKey, owners, isNamed } = created;
  out.data(created, () => manifest ?? nodeKey);
  if (owners !== null) out.note(formatNextSteps(invocation, folder, Object.values(owners)));
  else
    out.note(
      isNamed
        ? `Created ${folder} and added the Coordinator to the manifest. Start it: ${commandFor(invocation, ['start'])}`
        : `Created ${folder}. Ask the owner of the mesh to add the node key above to the manifest, in both the` +
            ` Coordinator policy and referenceValues. Then run: ${commandFor(invocation, ['start'])}`,
    );
};

function formatNextSteps(invocation: Invocation, folder: string, keys: readonly string[]): string {
  const shownFolder = relative(process.cwd(), folder) || '.';
  const steps = [['start'], ['set-manifest', join(shownFolder, 'manifest.json')], ['verify']];
  return [
    `Created a Coordinator in ${folder}. These owner keys are secret; keep copies of them elsewhere:`,
    ...keys.map((key) => `  ${key}`),
    'Next:',
    ...steps.map((words) => `  ${commandFor(invocation, words)}`),
  ].join('\n');
}
