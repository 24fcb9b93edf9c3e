import { existsSync } from 'node:fs';
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { peerError } from '../../../gossip/errors.ts';
import type { DeliveryView, PeerInfo } from '../../../gossip/message-view.ts';
import { PEER_NAME, withPeerApi } from '../../../gossip/peer/control-socket.ts';
import { revokeInvitations } from '../../../gossip/peer/invitations.ts';
import { peerPaths } from '../../../gossip/peer/peer-home.ts';
import { pastedHex } from '../../../system/saved-text.ts';
import { readPublicKey } from '../../../workload/spore/keys.fs.ts';
import type { Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { text } from '../../../library/commands/option-values.ts';
import { age, counted } from '../../../library/commands/output/format.ts';
import { formatGroup } from './group.ts';
import { peerName } from './message-lines.ts';

/** Prints this peer's public key, and generates the key if there is none. */
export const id: Run = async ({ home, out, settings }) => {
  const { meshId } = await settings();
  const { peerId, publicKey } = await withPeerApi(home, meshId, (api) => api.info());
  out.data({ peerId, publicKey, meshId }, () => publicKey);
  out.note(
    `This is peer ${peerId} of the mesh ${meshId}. To add it on another computer: mesh peer add ${publicKey}`,
  );
};

/** Adds a peer by its public key, given in hex or as a file. */
export const add: Run = async ({ args, options, home, out, settings }) => {
  const name = text(options['name']);
  if (name !== undefined && !PEER_NAME.test(name))
    throw cliError('MESH_ERR_CLI_USAGE', `--name "${name}" is not a valid peer name.`);
  const { meshId } = await settings();
  const publicKey = keyOf(args['key'] ?? '');
  const row = await withPeerApi(home, meshId, async (api) => {
    // About half of all ids are also valid keys, which nobody owns.
    const known = [...(await api.peers()), { ...(await api.info()), name: 'this peer' }];
    const mistaken = known.find(({ peerId }) => peerId === publicKey);
    if (mistaken)
      throw cliError(
        'MESH_ERR_CLI_USAGE',
        `This is the id of ${peerName(mistaken.peerId, mistaken.name)}, not a public key.`,
        { hint: 'Use the key that `mesh peer id` prints on that peer.' },
      );
    return api.addPeer({ publicKey, ...(name === undefined ? {} : { name }) });
  });
  out.data(row, () => row.peerId);
  out.note(`Added ${peerName(row.peerId, row.name)}. Fetch its messages now: mesh sync`);
  out.note(
    'For immediate delivery, both peers must add each other. Run `mesh peer add` on the other peer too, with the key that `mesh peer id` prints here.',
  );
};

/** Resolves a key argument to hex. Throws MESH_ERR_PEER_KEY. */
function keyOf(input: string): string {
  if (/^[0-9a-f]{64}$/.test(pastedHex(input))) return pastedHex(input);
  if (existsSync(input)) return Buffer.from(readPublicKey(input).publicKey).toString('hex');
  throw peerError(
    'MESH_ERR_PEER_KEY',
    `"${input.slice(0, 80)}" is neither a public key of 64 hex digits nor a file.`,
  );
}

const ID_SHOWN = 12;

export const ls: Run = async ({ home, out, settings }) => {
  const { meshId } = await settings();
  const rows = await withPeerApi(home, meshId, (api) => api.peers());
  if (rows.length === 0) out.note('There are no peers. Add one: mesh peer add KEY --name NAME');
  if (rows.length === 0 && !out.json) return;
  const { table } = await import('../../../library/commands/output/table.ts');
  const since = (time: string | null): string => (time === null ? '-' : age(time, Date.now()));
  out.data(rows, (rows) =>
    table(
      ['name', 'peer', 'state', 'last', 'asked', 'completed', 'misbehaved', 'invited'],
      rows.map((row) => [
        row.name ?? '-',
        row.peerId.slice(0, ID_SHOWN),
        row.rule ?? row.state,
        row.outcome ?? '-',
        since(row.queriedAt),
        since(row.completedAt),
        row.misbehaved,
        row.isInvited ? 'yes' : 'no',
      ]),
    ),
  );
};

export const rm: Run = async ({ args, home, out, settings }) => {
  const { meshId } = await settings();
  const nameOrId = args['peer'] ?? '';
  // Revoke first, so that an invitation accepted at this moment still ends with no contact.
  const revoked = revokeInvitations(peerPaths(home), nameOrId);
  const row = await withPeerApi(home, meshId, (api) => api.removePeer(nameOrId)).catch(
    (error: unknown) => {
      if (revoked.length === 0 || codeOf(error) !== 'MESH_ERR_PEER_UNKNOWN') throw error;
    },
  );
  if (row?.name) revoked.push(...revokeInvitations(peerPaths(home), row.name));
  if (revoked.length > 0) out.note(`Revoked ${counted(revoked.length, 'open invitation')}.`);
  if (row === undefined) return out.data({ revoked }, () => nameOrId);
  out.data(row, () => row.peerId);
  out.note('Stopped syncing with the peer. Its messages are kept.');
};

export const rotate: Run = async ({ home, out, settings }) => {
  const { meshId } = await settings();
  const changed = await withPeerApi(home, meshId, (api) => api.rotateKey());
  out.data(changed, () => changed.publicKey);
  out.note(
    'Replaced the key. Peers that know the old key accept the new one as soon as they learn of it.',
  );
  out.note('Back up this peer again, because earlier backups lack the new key.');
};

export const replace: Run = async ({ args, home, out, settings }) => {
  const { meshId } = await settings();
  const request = { who: args['peer'] ?? '', publicKey: keyOf(args['key'] ?? '') };
  const row = await withPeerApi(home, meshId, (api) => api.replacePeer(request));
  out.data(row, () => row.peerId);
  const name = peerName(row.peerId, row.name);
  out.note(
    `Replaced the key of ${name}. It cannot read messages that were encrypted for the lost key.`,
  );
};

/**
 * Mutes or blocks an author, regardless of which peer delivers the messages. `null` removes the
 * rule.
 */
export const ruleCommand =
  (rule: 'muted' | 'blocked' | null): Run =>
  async ({ args, home, out, settings }) => {
    const { meshId } = await settings();
    const nameOrId = args['peer'] ?? '';
    const done = await withPeerApi(home, meshId, (api) => api.setRule({ who: nameOrId, rule }));
    out.data(done, () => done.peerId);
    out.note(`${nameOrId} is ${rule === null ? 'no longer muted or blocked' : `now ${rule}`}.`);
  };

const REFUSED_SHOWN = 10;

/** Shows the peer's stored and pending messages, and what it has rejected since it started. */
export const status: Run = async ({ home, out, settings }) => {
  const { meshId } = await settings();
  const found = await withPeerApi(home, meshId, async (api) => ({
    ...(await api.info()),
    deadLetters: await api.deadLetters(),
  }));
  out.data(found, formatStatus);
};

function formatStatus(
  status: PeerInfo & { readonly deadLetters: readonly DeliveryView[] },
): string {
  const { peerId, meshId, pid, counts, deadLetters } = status;
  const countOf = (table: string): number => counts[table] ?? 0;
  const rows: readonly (readonly [string, string])[] = [
    ['peer', `${peerId} of ${meshId}`],
    ['runs', pid === null ? 'no' : `as process ${String(pid)}`],
    ...formatRelays(status),
    ['holds', `${counted(countOf('messages'), 'message')}, ${countOf('quarantined')} not verified`],
    ['knows', `${counted(countOf('peers'), 'peer')}, ${counted(countOf('keys'), 'key')}`],
    ['waits', `${counted(countOf('outbox'), 'message')} to be sent`],
    ['unread', counted(status.unread, 'message')],
    ...status.groups.map((group, index): [string, string] => [
      index === 0 ? 'groups' : '',
      formatGroup(group),
    ]),
    ...(status.outdatedPeers ?? []).map((peer, index): [string, string] => [
      index === 0 ? 'upgrade' : '',
      `${peerName(peer.peerId, peer.name)} runs a release before 0.6.0, so its invitations, exclusions and keys are ignored. ` +
        'Upgrade that peer to 0.6.0 or later, and repeat them there.',
    ]),
    ...formatCounts('did', status.tallies),
    ...formatCounts('refused', status.refusals),
    ...deadLetters.slice(0, REFUSED_SHOWN).map(formatRefused),
  ];
  return rows.map(([name, value]) => `${name.padEnd(8)} ${value}`).join('\n');
}

const formatRelays = ({ relays }: PeerInfo): readonly [string, string][] =>
  relays.length === 0
    ? [['relay', 'none']]
    : relays.map(({ url, state, since, refusal }, index) => [
        index === 0 ? 'relay' : '',
        `${url}, ${state}${since === null ? '' : ` for ${age(since, Date.now())}`}` +
          (refusal ? `; refuses this peer (${refusal.code}). ${refusal.hint}` : ''),
      ]);

/** One line per code, so that each can be looked up with `mesh explain`. */
const formatCounts = (name: string, counts: Readonly<Record<string, number>>): [string, string][] =>
  Object.entries(counts)
    .toSorted(([, a], [, b]) => b - a)
    .map(([what, count], index) => [index === 0 ? name : '', `${String(count)} × ${what}`]);

const formatRefused = (
  { id, recipient, recipientName, code }: DeliveryView,
  index: number,
): [string, string] => [
  index === 0 ? 'not sent' : '',
  `${id.slice(0, ID_SHOWN)} to ${recipientName ?? recipient.slice(0, ID_SHOWN)}: ${code}`,
];
