/** Renames a server between two runtimes: first in etcd, then in its own files. */
import type { Clock } from '../../../machines/kernel/clock.ts';
import type { EtcdClient, EtcdPut, EtcdRecord } from '../../system/etcd/etcd-client.ts';
import { Database } from '../../workload/fabric/database.ts';
import { keyHashOf } from './ca.ts';
import type { MachineIdentity } from './machine-identity.ts';

/** Other servers may be writing to etcd at the same time. */
const TRIES = 10;
/** How long the server's existing reports are kept, until it reports under its new name. */
const REPORTS_SECONDS = 10;
const NODE_TABLES = ['nodes', 'lostNodes', 'slots', 'slotReports', 'endpoints', 'instances'];
const MACHINE_COLUMNS = [
  ['nodes', 'machine'],
  ['lostNodes', 'machine'],
  ['drained', 'machine'],
  ['homes', 'machine'],
  ['homes', 'next'],
];

/** The agent names of a server. The first agent has the server's own name. */
export const nodesNamed = (machine: string, count: number): string[] =>
  Array.from({ length: count }, (_, at) => (at === 0 ? machine : `${machine}-${at + 1}`));

interface Renaming {
  readonly from: string;
  readonly to: string;
  /** Maps old agent names to new ones. */
  readonly nodes: ReadonlyMap<string, string>;
}

/**
 * Applies `nextName` from the settings. Safe to repeat after a crash at any point. Rejects without
 * a quorum.
 */
export async function renameMachine(
  identity: MachineIdentity,
  etcd: EtcdClient,
  { fabric, clock }: { readonly fabric: string; readonly clock: Clock },
): Promise<void> {
  const { name: from, nextName: to = from, nodes: before, members } = identity.settings;
  const after = nodesNamed(to, before.length);
  const nodes = new Map(before.map((node, at) => [node, after[at] ?? node]));
  await renameInStore(identity, etcd, { from, to, nodes });
  const db = new Database(fabric, clock);
  try {
    db.write(() => {
      for (const table of NODE_TABLES)
        for (const [old, name] of nodes)
          db.run(`UPDATE OR REPLACE ${table} SET node = :name WHERE node = :old`, { name, old });
      for (const [table, column] of MACHINE_COLUMNS)
        db.run(`UPDATE OR REPLACE ${table} SET ${column} = :to WHERE ${column} = :from`, {
          from,
          to,
        });
    });
  } finally {
    db.close();
  }
  const renamed = Object.entries(members ?? {}).map(
    ([name, one]) => [name === from ? to : name, one] as const,
  );
  await identity.change({
    name: to,
    nodes: after,
    nextName: undefined,
    members: Object.fromEntries(renamed),
  });
}

async function renameInStore(identity: MachineIdentity, etcd: EtcdClient, renaming: Renaming) {
  const prefix = `/mesh/${identity.settings.mesh}/`;
  const [fence, taken] = [`${prefix}wanted/fence`, `${prefix}machines/${renaming.to}`];
  for (let tries = 0; tries < TRIES; tries++) {
    const { records } = await etcd.read(prefix);
    const owner = records.find(({ key }) => key === taken);
    if (owner?.value.includes(keyHashOf(identity.certificate)) === true) return;
    if (owner !== undefined) throw new Error(`Another server is already named ${renaming.to}.`);
    const lease = await etcd.grant(REPORTS_SECONDS);
    const changes = records.flatMap((record) => changesOf(record, prefix, renaming, lease));
    const { isDone } = await etcd.transact({
      unchanged: { [fence]: records.find(({ key }) => key === fence)?.revision ?? 0, [taken]: 0 },
      write: [
        // Deletions come first, because other servers treat an endpoint as the same row under
        // either name.
        ...changes.filter(({ value }) => value === null),
        ...changes.filter(({ value }) => value !== null),
        { key: fence, value: renaming.to },
      ],
    });
    if (isDone) return;
  }
  throw new Error('Every attempt conflicted with another write.');
}

function changesOf(
  { key, value }: EtcdRecord,
  prefix: string,
  { from, to, nodes }: Renaming,
  lease: string,
): readonly EtcdPut[] {
  const parts = key.slice(prefix.length).split('/');
  const [kind = '', second = '', third = ''] = parts;
  const machine = (name: string): string => (name === from ? to : name);
  const node = (name: string): string => nodes.get(name) ?? name;
  const rows = (): string =>
    JSON.stringify(
      JSON.parse(value, (field, one: unknown) => {
        if (typeof one !== 'string') return one;
        if (field === 'node') return node(one);
        return field === 'machine' || field === 'next' ? machine(one) : one;
      }),
    );
  const put = (name: readonly string[], next: string, isLeased = false): readonly EtcdPut[] => {
    const moved = { key: prefix + name.join('/'), value: next, ...(isLeased && { lease }) };
    if (moved.key !== key) return [{ key, value: null }, moved];
    return next === value ? [] : [moved];
  };
  if (kind === 'leader') return value === from ? [{ key, value: null }] : [];
  if (['machines', 'voters', 'here'].includes(kind))
    return put([kind, machine(second)], value, kind === 'here');
  // `reported/MACHINE/slotReports/APP/NODE/ORDINAL`
  if (kind === 'reported' && second === from)
    return put(
      [kind, to, ...parts.slice(2).map((p, at) => (at === 2 ? node(p) : p))],
      rows(),
      true,
    );
  if (kind !== 'wanted') return [];
  if (second === 'nodes' || second === 'lostNodes') return put([kind, second, node(third)], rows());
  if (second === 'drained') return put([kind, second, machine(third)], rows());
  return second === 'slots' || second === 'homes' ? put(parts, rows()) : [];
}
