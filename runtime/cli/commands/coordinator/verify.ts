import { join, resolve } from 'node:path';
import { verifyCoordinator, type MeshCheck } from '../../../deploy/coordinator/verify.ts';
import type { Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { text } from '../../../library/commands/option-values.ts';
import { paint } from '../../../library/commands/output/output.ts';
import { notePrinter, targetOf } from './target.ts';

/**
 * Checks a Coordinator against the owner's expected manifest, and saves its history and
 * certificates.
 */
export const run: Run = async (invocation) => {
  const { options, out } = invocation;
  const coordinator = { ...targetOf(invocation), onProgress: notePrinter(out) };
  const target = resolve(text(options['out']) ?? join(coordinator.folder, 'verified'));
  const manifest = text(options['manifest']);
  const report = await verifyCoordinator({ ...coordinator, manifest, out: target });
  const { ok, checks } = report;
  if (ok || !out.json) out.data(report, ({ checks }) => checks.map(formatCheck).join('\n'));
  if (ok) {
    out.note(
      `Verified the Coordinator. Saved its manifests, transitions and certificates to ${target}.`,
    );
    return;
  }
  const failed = checks.filter((check) => !check.ok).map(({ name }) => name);
  throw cliError(
    'MESH_ERR_CLI_VERIFICATION_FAILED',
    `The Coordinator failed these checks: ${failed.join(', ')}.`,
    {
      details: { report },
      hint: 'Do not trust this Coordinator. Ask the owner of the mesh what changed.',
    },
  );
};

const formatCheck = ({ name, ok, message, code }: MeshCheck): string =>
  ok
    ? `${paint(process.stdout, 'green', 'ok  ')}  ${name}`
    : `${paint(process.stdout, 'red', 'FAIL')}  ${name}: ${message ?? ''}` +
      (code === undefined ? '' : ` (${code})`);
