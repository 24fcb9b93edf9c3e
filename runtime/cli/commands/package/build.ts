import { manifestView } from '../../../../machines/workload/manifest.schema.ts';
import { isCreationTime, packSpore } from '../../../deploy/spores.ts';
import { assertOutputFile } from '../../../library/commands/output/output-file.ts';
import type { Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { text } from '../../../library/commands/option-values.ts';
import { eventPrinter } from '../../output/deploy-events.ts';
import { byteCount } from '../../../library/commands/output/format.ts';
import { withPool } from '../../worker-pool.ts';

export const run: Run = async ({ args, options, out }) => {
  const createdAt = text(options['createdAt']);
  if (createdAt !== undefined && !isCreationTime(createdAt))
    throw cliError(
      'MESH_ERR_CLI_USAGE',
      `--created-at must be a time such as 2026-01-02T03:04:05Z, not "${createdAt}".`,
    );
  const file = text(options['out']);
  if (file !== undefined) assertOutputFile(file, 'spore');

  using onProgress = eventPrinter(out);
  const request = {
    source: args['source'] ?? '',
    key: text(options['key']) ?? '',
    manifest: text(options['manifest']),
    out: file,
    createdAt,
    onProgress,
  };
  const { path, digest, bytes, manifest } = await withPool((pool) => packSpore(request, pool));
  out.data({ path, digest, bytes, manifest: manifestView(manifest) }, () => path);
  out.note(`Built ${manifest.name} ${manifest.version}, ${byteCount(bytes)}, digest ${digest}`);
};
