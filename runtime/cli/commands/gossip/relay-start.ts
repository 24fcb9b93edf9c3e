import { join } from 'node:path';
import { shellWord } from '../../../../machines/kernel/shell-word.ts';
import { ensureHome } from '../../../system/home.ts';
import { startRelay } from '../../../gossip/relay/relay.ts';
import { serveTree } from '../../../mesh/control/standalone.ts';
import { createLogger } from '../../../mesh/telemetry/logger.ts';
import { cliError } from '../../errors.ts';
import type { Run } from '../../command.ts';
import { serveUntilSignal } from '../../serve-until-signal.ts';
import { count, text } from '../../../library/commands/option-values.ts';

/** Stores messages for peers until SIGTERM (exit 0) or Ctrl-C (exit 130). */
export const run: Run = async (invocation) => {
  const { home, options, out, settings } = invocation;
  const port = count(invocation, 'port', { min: 0, max: 65_535 });
  const { log, meshId, sources } = await settings();
  const host = text(options['host']);
  const publicUrls = text(options['publicUrl'])
    ?.split(',')
    .map((url) => url.trim().replace(/(?<!\/)\/+$/, ''));
  const wrong = publicUrls?.find((url) => !/^https?:\/\//.test(url) || !URL.canParse(url));
  if (wrong !== undefined)
    throw cliError('MESH_ERR_CLI_USAGE', `--public-url: "${wrong}" is not an http or https URL.`);
  const logger = createLogger({ level: log });
  await using served = new AsyncDisposableStack();
  return await serveUntilSignal(async () => {
    const relay = await startRelay({
      path: join(ensureHome(home).home, 'relay.sqlite'),
      logger: logger.line,
      ...(port === undefined ? {} : { port }),
      ...(host === undefined ? {} : { host }),
      ...(publicUrls === undefined ? {} : { publicUrls }),
      // Without a mesh id, the relay serves any mesh.
      ...(sources['mesh_id'] === 'default' ? {} : { meshId }),
    });
    served.use(await serveTree({ home, name: 'relay', tree: relay.tree, logger: logger.line }));
    const url = publicUrls?.[0] ?? relay.url;
    out.data({ url, pid: process.pid, home }, () => url);
    out.note(
      `The relay is listening. Peers connect with --relay ${shellWord(url)}. Press Ctrl-C to stop it.`,
    );
    if (host === undefined && publicUrls === undefined)
      out.note(
        'The relay is reachable only from this computer. To accept remote peers: --host 0.0.0.0',
      );
    return relay;
  });
};
