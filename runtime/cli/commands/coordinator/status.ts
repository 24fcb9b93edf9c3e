import type { Run } from '../../command.ts';
import { connectTo } from '../../../deploy/coordinator/connection.ts';
import { addressOf, commandFor, folderOf } from './target.ts';
import { age, duration, shortDigest } from '../../../library/commands/output/format.ts';
import { table } from '../../../library/commands/output/table.ts';
import type { GetStatusResponse } from '../../../coordinator/rpc/generated/user-api.ts';

/** Chosen so that the whole output fits on one screen. */
const POLICIES_PRINTED_MAX = 32;

/** Shows a Coordinator's state and, if it is not ready, the reason. */
export const run: Run = async (invocation) => {
  const { out } = invocation;
  const address = await addressOf(invocation);
  await using client = await connectTo({ folder: folderOf(invocation), address });
  const status = statusView(await client.userApi.getStatus({}), address);
  out.data(status, (status) => formatStatus(status, Date.now()));
  if (status.state === 'empty')
    out.note(`Set its first manifest: ${commandFor(invocation, ['set-manifest', 'FILE'])}`);
  if (status.state === 'recovering' || status.state === 'stale')
    out.note(
      `It recovers from the other Coordinators automatically. If there are none, run: ${commandFor(invocation, ['recover'])}`,
    );
};

const formatTime = (ms: bigint): string => new Date(Number(ms)).toISOString();

const statusView = (
  status: GetStatusResponse,
  { host, port }: { readonly host: string; readonly port: number },
) => ({
  name: status.name,
  address: { host, port },
  state: status.state,
  reason: status.reason === '' ? null : status.reason,
  generation: status.generation === 0n ? null : Number(status.generation),
  transition:
    status.transitionHash.length === 0 ? null : Buffer.from(status.transitionHash).toString('hex'),
  meshCaNotAfter: status.meshCaNotAfterMs === 0n ? null : formatTime(status.meshCaNotAfterMs),
  peers: status.peers.map((peer) => ({
    name: peer.name,
    host: peer.host,
    port: peer.port,
    state: peer.state === '' ? null : peer.state,
    isLive: peer.live,
  })),
  lastRecoveryFailure:
    status.recoveryFailure === undefined
      ? null
      : { reason: status.recoveryFailure, message: status.recoveryFailureMessage },
  connections: {
    pending: status.pendingConnections,
    open: status.openConnections,
    refused: Number(status.refused),
  },
  startedAt: formatTime(status.startedAtMs),
  policies: status.policies.map((policy) => ({
    identity: Buffer.from(policy.identity).toString('hex'),
    name: policy.name,
    role: policy.role,
    spiffeId: policy.spiffeId,
    san: policy.san,
    nodeKeys: policy.nodeKeys ?? null,
  })),
  policyCount: status.policyCount,
  warnings: status.warnings,
  roots: status.roots.map(({ serialNumber, issuesFrom, trustedUntil }) => ({
    serialNumber,
    issuesFrom: issuesFrom || null,
    trustedUntil: trustedUntil || null,
  })),
});

type Status = ReturnType<typeof statusView>;

function formatStatus(status: Status, nowMs: number): string {
  const { host, port } = status.address;
  const rows: (readonly [string, string])[] = [
    ['name', status.name],
    ['address', `https://${host}:${String(port)}`],
    ['state', status.state],
    ...(status.reason === null ? [] : [['why', status.reason] as const]),
    ...status.warnings.map((warning) => ['warning', warning] as const),
    ['generation', status.generation === null ? '-' : String(status.generation)],
    ['transition', status.transition === null ? '-' : shortDigest(status.transition)],
    [
      'mesh CA',
      status.meshCaNotAfter === null
        ? '-'
        : `expires in ${duration(Date.parse(status.meshCaNotAfter) - nowMs)}`,
    ],
    ...status.roots.map((root, at) => ['root', formatRoot(root, at === 0, nowMs)] as const),
    [
      'connections',
      `${String(status.connections.open)} open, ${String(status.connections.pending)} pending, ` +
        `${String(status.connections.refused)} refused`,
    ],
    ['up', age(status.startedAt, nowMs)],
  ];
  if (status.lastRecoveryFailure !== null)
    rows.push([
      'recovery',
      `${status.lastRecoveryFailure.reason}: ${status.lastRecoveryFailure.message}`,
    ]);
  const facts = rows.map(([key, value]) => `${key.padEnd(12)} ${value}`).join('\n');
  return [facts, ...formatPeers(status), ...formatPolicies(status)].join('\n\n');
}

function formatRoot(root: Status['roots'][number], isIssuing: boolean, nowMs: number): string {
  const { serialNumber, issuesFrom, trustedUntil } = root;
  const fromMs = Date.parse(issuesFrom ?? '') - nowMs;
  return [
    shortDigest(serialNumber),
    ...(isIssuing ? ['issues'] : []),
    ...(fromMs > 0 ? [`starts issuing in ${duration(fromMs)}`] : []),
    ...(trustedUntil ? [`trusted for ${duration(Date.parse(trustedUntil) - nowMs)}`] : []),
  ].join(', ');
}

function formatPeers({ peers }: Status): readonly string[] {
  if (peers.length === 0) return [];
  const rows = peers.map((peer) => [
    peer.name,
    `${peer.host}:${String(peer.port)}`,
    peer.isLive ? (peer.state ?? 'configured') : 'gone',
  ]);
  return [table(['peer', 'address', 'state'], rows)];
}

/** Lists the identities that the active manifest issues certificates to, with their names. */
function formatPolicies({ policies, policyCount }: Status): readonly string[] {
  if (policies.length === 0) return [];
  const shown = policies.slice(0, POLICIES_PRINTED_MAX);
  const rows = shown.map(({ name, role, spiffeId, identity }) => [
    name,
    role,
    spiffeId,
    shortDigest(identity),
  ]);
  const hidden = policyCount - shown.length;
  const more = hidden > 0 ? `\nand ${String(hidden)} more` : '';
  return [`${table(['policy', 'role', 'spiffe id', 'identity'], rows)}${more}`];
}
