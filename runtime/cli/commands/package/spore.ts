import { shellWord } from '../../../../machines/kernel/shell-word.ts';
import type { SporeCheck } from '../../../../actors/workload/ports/spore.ts';
import { manifestView } from '../../../../machines/workload/manifest.schema.ts';
import { SPORE_ERRORS } from '../../../../machines/workload/spore-errors.ts';
import type { OnProgress } from '../../../deploy/deploy-context.ts';
import { generateKey } from '../../../deploy/keys.ts';
import { publishSpore, verifySpore } from '../../../deploy/spores.ts';
import type { Run } from '../../command.ts';
import { isDigestOrPrefix } from '../../../deploy/digests.ts';
import { cliError } from '../../errors.ts';
import { text } from '../../../library/commands/option-values.ts';
import { shortDigest } from '../../../library/commands/output/format.ts';
import { paint } from '../../../library/commands/output/output.ts';
import { createByteProgress } from '../../output/progress.ts';
import { withPool } from '../../worker-pool.ts';

/** Creates NAME.key and NAME.pub in the working directory. Never overwrites a file. */
export const keygen: Run = async ({ args, out }) => {
  const { name, id, keyPath, publicKeyPath } = await generateKey({ name: args['name'] ?? '' });
  out.data({ name, id, keyPath, publicKeyPath }, () => `${keyPath}\n${publicKeyPath}`);
  out.note(
    `Created the key pair. Keep ${keyPath} secret. To trust the packages it signs: mesh trust add ${shellWord(publicKeyPath)}`,
  );
};

/** Prints the five checks, and throws MESH_ERR_CLI_VERIFICATION_FAILED unless all of them pass. */
export const verify: Run = async ({ args, options, home, out }) => {
  const file = args['file'] ?? '';
  const app = text(options['app']);
  const digest = text(options['digest']);
  if (digest !== undefined && !isDigestOrPrefix(digest))
    throw cliError(
      'MESH_ERR_CLI_USAGE',
      `--digest must be a digest in lower-case hex, not "${digest}".`,
    );
  const progress = createByteProgress(out, `Verifying ${file}`);
  const onProgress: OnProgress = (event) => {
    if (event.type === 'verifying.progressed')
      progress.onProgress(event.doneBytes, event.totalBytes);
  };
  const { manifest, ...found } = await withPool((pool) =>
    verifySpore({ home, file, app, digest, onProgress }, pool),
  ).finally(progress.end);
  const report = manifest ? { ...found, manifest: manifestView(manifest) } : found;
  if (report.ok || !out.json) out.data(report, ({ checks }) => checks.map(formatCheck).join('\n'));
  if (report.ok) return;
  const failed = report.checks.filter(({ ok, code }) => !ok && code !== UNCHECKED);
  throw cliError(
    'MESH_ERR_CLI_VERIFICATION_FAILED',
    `Verifying ${file} failed: ${failed.map(({ name }) => name).join(', ')}.`,
    {
      details: { report },
      ...(failed[0]?.code === CONTAINER && { hint: SPORE_ERRORS[CONTAINER].hint }),
    },
  );
};

const UNCHECKED = 'MESH_ERR_SPORE_UNCHECKED';
const CONTAINER = 'MESH_ERR_SPORE_CONTAINER';

function formatCheck({ name, ok, code, message }: SporeCheck): string {
  if (ok) return `${paint(process.stdout, 'green', 'ok  ')}  ${name}`;
  if (code === UNCHECKED) return `${paint(process.stdout, 'dim', '-   ')}  ${name}: not checked`;
  return `${paint(process.stdout, 'red', 'FAIL')}  ${name}: ${message ?? ''} (${code ?? ''})`;
}

/** Prints only the digest on stdout. Works without a running mesh. */
export const publish: Run = async ({ args, home, out }) => {
  const { digest } = await withPool((pool) =>
    publishSpore({ home, file: args['file'] ?? '' }, pool),
  );
  out.data({ digest }, () => digest);
  out.note(`Published ${args['file'] ?? ''}. To deploy it: mesh run APP ${shortDigest(digest)}`);
};
