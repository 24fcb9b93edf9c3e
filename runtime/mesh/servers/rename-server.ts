/** Renames a server between two runtimes: first in etcd, then in its own files. */
import type { Clock } from '../../../machines/kernel/clock.ts';
import type { EtcdClient, EtcdPut, EtcdRecord } from '../../system/etcd/etcd-client.ts';
import { Database } from '../../workload/fabric/database.ts';
import { keyHashOf } from './ca.ts';
import { withQuorum } from './quorum.ts';
import type { ServerIdentity } from './server-identity.ts';

/** Other servers may be writing to etcd at the same time. */
const TRIES = 10;
/** How long the server's existing reports are kept, until it reports under its new name. */
const REPORTS_SECONDS = 10;
const AGENT_TABLES = ['nodes', 'lostNodes', 'slots', 'slotReports', 'endpoints', 'instances'];
const SERVER_COLUMNS = [
  ['nodes', 'machine'],
  ['lostNodes', 'machine'],
  ['drained', 'machine'],
  ['homes', 'machine'],
  ['homes', 'next'],
];

/** The agent names of a server. The first agent has the server's own name. */
export const agentNamesOf = (server: string, count: number): string[] =>
  Array.from({ length: count }, (_, at) => (at === 0 ? server : `${server}-${at + 1}`));

interface Renaming {
  readonly from: string;
  readonly to: string;
  /** Maps old agent names to new ones. */
  readonly agents: ReadonlyMap<string, string>;
}

/**
 * Applies `nextName` from the settings. Safe to repeat after a crash at any point. Rejects without
 * a quorum.
 */
export async function renameServer(
  identity: ServerIdentity,
  etcd: EtcdClient,
  { fabric, clock }: { readonly fabric: string; readonly clock: Clock },
): Promise<void> {
  const { name: from, nextName: to = from, nodes: before, members } = identity.settings;
  const after = agentNamesOf(to, before.length);
  const agents = new Map(before.map((agent, at) => [agent, after[at] ?? agent]));
  await withQuorum(() => renameInEtcd(identity, etcd, { from, to, agents }));
  const db = new Database(fabric, clock);
  try {
    db.write(() => {
      for (const table of AGENT_TABLES)
        for (const [old, name] of agents)
          db.run(`UPDATE OR REPLACE ${table} SET node = :name WHERE node = :old`, { name, old });
      for (const [table, column] of SERVER_COLUMNS)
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

async function renameInEtcd(identity: ServerIdentity, etcd: EtcdClient, renaming: Renaming) {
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
  { from, to, agents }: Renaming,
  lease: string,
): readonly EtcdPut[] {
  const parts = key.slice(prefix.length).split('/');
  const [kind = '', second = '', third = ''] = parts;
  const server = (name: string): string => (name === from ? to : name);
  const agent = (name: string): string => agents.get(name) ?? name;
  const rows = (): string =>
    JSON.stringify(
      JSON.parse(value, (field, one: unknown) => {
        if (typeof one !== 'string') return one;
        if (field === 'node') return agent(one);
        return field === 'machine' || field === 'next' ? server(one) : one;
      }),
    );
  const put = (name: readonly string[], next: string, isLeased = false): readonly EtcdPut[] => {
    const moved = { key: prefix + name.join('/'), value: next, ...(isLeased && { lease }) };
    if (moved.key !== key) return [{ key, value: null }, moved];
    return next === value ? [] : [moved];
  };
  if (kind === 'leader') return value === from ? [{ key, value: null }] : [];
  if (['machines', 'voters', 'here'].includes(kind))
    return put([kind, server(second)], value, kind === 'here');
  // `reported/MACHINE/slotReports/APP/NODE/ORDINAL`
  if (kind === 'reported' && second === from)
    return put(
      [kind, to, ...parts.slice(2).map((p, at) => (at === 2 ? agent(p) : p))],
      rows(),
      true,
    );
  if (kind !== 'wanted') return [];
  if (second === 'nodes' || second === 'lostNodes')
    return put([kind, second, agent(third)], rows());
  if (second === 'drained') return put([kind, second, server(third)], rows());
  return second === 'slots' || second === 'homes' ? put(parts, rows()) : [];
}
