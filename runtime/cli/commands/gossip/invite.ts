/**
 * `mesh peer invite` and `mesh peer join`: a one-line invitation that makes two peers each other's
 * contacts.
 */
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import {
  assertSameMeshAndRelay,
  checkedName,
  invitePeer,
  joinPeer,
  unusedName,
} from '../../../deploy/peers.ts';
import { peerError } from '../../../gossip/errors.ts';
import { runningPeer, withPeerApi } from '../../../gossip/peer/control-socket.ts';
import {
  readSavedRelay,
  openInvitations,
  readInvitation,
  revokeInvitations,
} from '../../../gossip/peer/invitations.ts';
import type { RunningPeer } from '../../../gossip/peer/peer-control.ts';
import { ensurePeerFolder, peerPaths } from '../../../gossip/peer/peer-home.ts';
import type { Peer } from '../../../gossip/peer/start-peer.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import { savedText } from '../../../system/saved-text.ts';
import type { Invocation, Run } from '../../command.ts';
import { count, text } from '../../../library/commands/option-values.ts';
import { counted } from '../../../library/commands/output/format.ts';
import { table } from '../../../library/commands/output/table.ts';
import { readStdin } from '../../stdin.ts';
import { peerName } from './message-lines.ts';
import { relayOf } from './sync.ts';

const LINE_BYTES_MAX = 16 * 1024;
const WAIT_S_DEFAULT = 30;

export const invite: Run = async (invocation) => {
  const { args, home, out, settings } = invocation;
  const guest = checkedName(args['name'] ?? '');
  const all = await settings();
  // Check the name first, so that no relay is opened for an invitation that cannot be created.
  const [info] = await withPeerApi(home, all.meshId, (api) =>
    Promise.all([api.info(), unusedName(api, guest)]),
  );
  const running = info.relays.map(({ url }) => url);
  const own = await ownRelay(invocation);
  const relays = own ?? (running.length > 0 ? running : relayOf(home, all));
  const { invitation: line } = await withPeerApi(home, all.meshId, (api) =>
    invitePeer(api, { name: guest, relays }),
  );
  out.data({ name: guest, line, relays }, () => `mesh peer join ${line}`);
  out.note(`Send this line privately to ${guest}. It can be used once, within seven days.`);
  const open = openInvitations(peerPaths(home)).filter(({ name }) => name === guest);
  if (open.length > 1)
    out.note(`${guest} has ${open.length} open invitations. List them with: mesh peer invitations`);
  out.note(
    own
      ? `This mesh acts as the relay at ${own.join(', ')}, so ${guest} must be able to reach that port. To use another address: --at HOST:PORT`
      : `${guest} must be able to reach the relay ${relays.join(' or ')}.`,
  );
};

export const list: Run = async ({ home, out }) => {
  const rows = openInvitations(peerPaths(home));
  if (rows.length === 0) out.note('There are no open invitations.');
  if (rows.length === 0 && !out.json) return;
  out.data(rows, () =>
    table(
      ['id', 'name', 'expires'],
      rows.map(({ id, name, expiresAt }) => [id, name, expiresAt]),
    ),
  );
};

export const revoke: Run = async ({ args, home, out }) => {
  const nameOrId = args['invitation'] ?? '';
  const revoked = revokeInvitations(peerPaths(home), nameOrId);
  if (revoked.length === 0)
    throw peerError(
      'MESH_ERR_PEER_UNKNOWN',
      `No open invitation has the name or ID ${nameOrId.slice(0, 80)}.`,
      {
        hint: 'List them with `mesh peer invitations`. If it was already accepted, remove the contact with `mesh peer rm`.',
      },
    );
  out.data(revoked, () => revoked.map(({ id }) => id).join('\n'));
  out.note(`Revoked ${counted(revoked.length, 'invitation')}.`);
};

/** If a mesh is running and uses no external relay, makes it the relay and returns its URLs. */
async function ownRelay({ home, options }: Invocation): Promise<readonly string[] | undefined> {
  const at = text(options['at']);
  try {
    const { urls, isOwn } = await connectControl(home).openRelay(at === undefined ? {} : { at });
    return isOwn ? urls : undefined;
  } catch (error) {
    if (codeOf(error) === 'MESH_ERR_CONTROL_UNREACHABLE' && at === undefined) return undefined;
    throw error;
  }
}

export const join: Run = async (invocation) => {
  const { args, options, home, out, settings } = invocation;
  const input = args['line'] ?? '';
  const line = input === '-' ? savedText(await readStdin(LINE_BYTES_MAX), 'stdin') : input;
  const invitation = readInvitation(line);
  const waitS = count(invocation, 'timeout', { min: 1, max: 3_600 }) ?? WAIT_S_DEFAULT;
  const name = text(options['name']);
  const { meshId, relays } = invitation;
  const paths = ensurePeerFolder(home);
  const running = await runningPeer(home);
  const { relay, meshId: ownMeshId } = await settings();
  const info = await running?.info();
  const used =
    info?.relays.map(({ url }) => url) ?? (relay.length > 0 ? relay : readSavedRelay(paths)?.urls);
  assertSameMeshAndRelay(invitation, info?.meshId ?? ownMeshId, used);
  const { startPeer } = await import('../../../gossip/peer/start-peer.ts');
  const peer: RunningPeer & Partial<Pick<Peer, 'stop'>> =
    running ?? (await startPeer({ home, meshId, relay: relays }));
  try {
    const row = await joinPeer(peer, { invitation: line, name, timeoutMs: waitS * 1_000 });
    const shown = peerName(row.peerId, row.name);
    out.data(row, () => row.peerId);
    out.note(`${shown} and this peer are now contacts.`);
    if (!running)
      out.note(
        'Fetch messages once with `mesh sync`, or continuously with `mesh peer start`. Read them with `mesh msg ls`.',
      );
  } finally {
    await peer.stop?.();
  }
};
