import { recoverCoordinator } from '../../../deploy/coordinator/recover.ts';
import type { Run } from '../../command.ts';
import { text } from '../../../library/commands/option-values.ts';
import { notePrinter, targetOf } from './target.ts';

/** Recovers a Coordinator with a seed share, after attesting it. */
export const run: Run = async (invocation) => {
  const { options, out } = invocation;
  const recovered = await recoverCoordinator({
    ...targetOf(invocation),
    key: text(options['key']),
    share: text(options['share']),
    manifest: text(options['manifest']),
    history: text(options['history']),
    force: options['force'] === true,
    onProgress: notePrinter(out),
  });
  out.data(recovered, () => recovered.transition);
};
