import { startPeer } from '../../../gossip/peer/start-peer.ts';
import { createFeed } from '../../../dashboard/feed/feed.ts';
import { serveTree } from '../../../mesh/control/standalone.ts';
import { createLogger } from '../../../mesh/telemetry/logger.ts';
import type { Run } from '../../command.ts';
import { count } from '../../../library/commands/option-values.ts';
import { relayOf } from './sync.ts';
import { serveUntilSignal } from '../../serve-until-signal.ts';

/** Syncs with other peers until SIGTERM (exit 0) or Ctrl-C (exit 130). */
export const run: Run = async (invocation) => {
  const { home, out, settings } = invocation;
  const feedPort = count(invocation, 'feedPort', { min: 0, max: 65_535 });
  const all = await settings();
  const { log, meshId } = all;
  const logger = createLogger({ level: log });
  await using served = new AsyncDisposableStack();
  return await serveUntilSignal(async () => {
    const peer = await startPeer({
      createFeed,
      home,
      meshId,
      relay: relayOf(home, all),
      logger: logger.line,
    });
    served.use(await serveTree({ home, name: 'peer', tree: peer.tree, logger: logger.line }));
    const feed = feedPort === undefined ? undefined : await peer.feed({ port: feedPort });
    const info = await peer.info();
    out.data({ ...info, feedUrl: feed?.url ?? null }, () => info.publicKey);
    out.note(
      `Peer ${info.peerId} runs in the mesh "${meshId}", with the relay ${info.relays.map(({ url }) => url).join(', ')}.`,
    );
    if (feed !== undefined) out.note(`Message feed: ${feed.url} (this link works once)`);
    out.note(`To sync with it from another computer: mesh peer add ${info.publicKey}`);
    return peer;
  });
};
