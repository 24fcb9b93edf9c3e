/**
 * `mesh peer invite` and `mesh peer join`: a one-line invitation that makes two peers each other's
 * contacts.
 */
import { hostname } from 'node:os';
import { setTimeout as pause } from 'node:timers/promises';
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { peerError } from '../../../gossip/errors.ts';
import { PEER_NAME, runningPeer, withPeerApi } from '../../../gossip/peer/control-socket.ts';
import {
  answerText,
  invite as makeInvitation,
  keepRelay,
  keptRelay,
  readInvitation,
  type PeerInvitation,
} from '../../../gossip/peer/invitations.ts';
import type { RunningPeer } from '../../../gossip/peer/peer-control.ts';
import { ensurePeerFolder } from '../../../gossip/peer/peer-home.ts';
import type { Peer } from '../../../gossip/peer/start-peer.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import type { Invocation, Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { count, text } from '../../option-values.ts';
import { readStdin } from '../../stdin.ts';
import { peerName } from './message-lines.ts';
import { relayOf } from './sync.ts';

const LINE_BYTES_MAX = 16 * 1024;
const WAIT_S_DEFAULT = 30;
const POLL_MS = 100;

function checkedName(name: string): string {
  if (PEER_NAME.test(name)) return name.normalize('NFC');
  throw cliError('MESH_ERR_CLI_USAGE', `"${name}" is not a valid peer name.`);
}

export const invite: Run = async (invocation) => {
  const { args, home, out, settings } = invocation;
  const guest = checkedName(args['name'] ?? '');
  const all = await settings();
  const [info, peers] = await withPeerApi(home, all.meshId, (api) =>
    Promise.all([api.info(), api.peers()]),
  );
  if (peers.some(({ name }) => name === guest))
    throw cliError('MESH_ERR_CLI_USAGE', `A peer named ${guest} already exists.`, {
      hint: 'Choose another name, or remove the existing peer first: mesh peer rm NAME',
    });
  const running = info.relays.map(({ url }) => url);
  const own = await ownRelay(invocation);
  const relays = own ?? (running.length > 0 ? running : relayOf(home, all));
  const from = { key: info.publicKey, name: hostname().slice(0, 63), meshId: info.meshId };
  const line = await makeInvitation(ensurePeerFolder(home), guest, {
    ...from,
    relays: [...relays],
  });
  out.data({ name: guest, line, relays }, () => `mesh peer join ${line}`);
  out.note(`Send this line privately to ${guest}. It can be used once, within seven days.`);
  out.note(
    own
      ? `This mesh acts as the relay at ${own.join(', ')}, so ${guest} must be able to reach that port. To use another address: --at HOST:PORT`
      : `${guest} must be able to reach the relay ${relays.join(' or ')}.`,
  );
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
  const said = args['line'] ?? '';
  const invitation = readInvitation(said === '-' ? String(await readStdin(LINE_BYTES_MAX)) : said);
  const waitS = count(invocation, 'timeout', { min: 1, max: 3_600 }) ?? WAIT_S_DEFAULT;
  const given = text(options['name']);
  const name = given === undefined && !PEER_NAME.test(invitation.name) ? 'mesh' : given;
  const { meshId, relays } = invitation;
  const paths = ensurePeerFolder(home);
  const running = await runningPeer(home);
  const { relay, meshId: ownMeshId } = await settings();
  const info = await running?.info();
  const used =
    info?.relays.map(({ url }) => url) ?? (relay.length > 0 ? relay : keptRelay(paths)?.urls);
  assertSameMeshAndRelay(invitation, info?.meshId ?? ownMeshId, used);
  const { startPeer } = await import('../../../gossip/peer/start-peer.ts');
  const peer: RunningPeer & Partial<Pick<Peer, 'stop'>> =
    running ?? (await startPeer({ home, meshId, relay: relays }));
  try {
    const host = { publicKey: invitation.key, name: checkedName(name ?? invitation.name) };
    const row = await peer.addPeer(host);
    if (keptRelay(paths) === undefined) await keepRelay(paths, { urls: relays });
    const { id } = await peer.send({ to: row.peerId, text: answerText(invitation.token) });
    const shown = peerName(row.peerId, row.name);
    if (!(await isAnswered(peer, row.peerId, id, waitS)))
      throw peerError(
        'MESH_ERR_PEER_INVITATION',
        `${shown} has not added this peer: ${await failureReason(peer)}.`,
      );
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

/**
 * A peer sends through the first of its relays that responds, so all of its contacts must use the
 * same relays.
 */
function assertSameMeshAndRelay(
  { relays, meshId }: PeerInvitation,
  ownMeshId: string,
  used: readonly string[] | undefined,
): void {
  if (meshId !== ownMeshId)
    throw peerError(
      'MESH_ERR_PEER_INVITATION',
      `The invitation is for a different mesh, "${meshId}".`,
      {
        hint: 'Set mesh_id in mesh.toml, or MESH_ID, to that name.',
      },
    );
  if (used?.some((url) => relays.includes(url.replace(/\/$/, ''))) === false)
    throw peerError(
      'MESH_ERR_PEER_INVITATION',
      `The invitation uses the relay ${relays.join(', ')}, but this peer uses ${used.join(', ')}.`,
      { hint: 'Join with a separate peer: mesh --home FOLDER peer join LINE' },
    );
}

async function isAnswered(peer: RunningPeer, from: string, id: string, waitS: number) {
  const deadline = AbortSignal.timeout(waitS * 1_000);
  for (; !deadline.aborted; await pause(POLL_MS)) {
    const answers = await peer.messages({ from, kind: 'direct' });
    if (answers.some(({ replyTo }) => replyTo === id)) return true;
  }
  return false;
}

async function failureReason(peer: RunningPeer): Promise<string> {
  const [sent] = await peer.messages({ from: 'me', kind: 'direct', limit: 1 });
  const [delivery] = sent?.deliveries ?? [];
  if (delivery?.arrivedAt) return 'the invitation has already been used';
  const later = 'The join completes automatically during a later `mesh sync`';
  return delivery?.state === 'sent'
    ? `its peer is not running. ${later}`
    : `the relay ${(await peer.info()).relays.map(({ url }) => url).join(', ')} is not responding. ${later}`;
}
