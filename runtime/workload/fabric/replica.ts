/**
 * Maps the control plane's tables to keys with JSON values, so that several servers can replicate
 * them. Desired state (budgets, plans, deployments, agents, slots) is computed by the same
 * functions as on a single server: they run locally, and their changes are recorded and rolled
 * back.
 */
import type { Database } from './database.ts';

/** `value` is null if the row was deleted. */
export interface RowChange {
  readonly key: string;
  readonly value: string | null;
}

type Row = Readonly<Record<string, string | number | null>>;

const KEYS = {
  budgets: ['app'],
  plans: ['app'],
  deployments: ['app', 'generation'],
  configurations: ['app', 'restart'],
  nodes: ['node'],
  lostNodes: ['node'],
  drained: ['machine'],
  homes: ['app'],
  endpoints: ['instance'],
  slotReports: ['app', 'node', 'ordinal'],
} as const;
type Table = keyof typeof KEYS;

/** All slots of an app are stored as one value, so a plan for a thousand agents changes one key. */
const DESIRED = [
  'budgets',
  'plans',
  'configurations',
  'deployments',
  'nodes',
  'lostNodes',
  'drained',
  'homes',
] as const;
const REPORTED = ['endpoints', 'slotReports'] as const;

class Undone extends Error {
  readonly changes: readonly RowChange[];
  readonly result: unknown;

  constructor(result: unknown, changes: readonly RowChange[]) {
    super('The trial transaction was rolled back.');
    this.result = result;
    this.changes = changes;
  }
}

export class Replica {
  readonly #db: Database;
  readonly #agents: readonly string[];
  readonly #columns = new Map<string, readonly string[]>();
  /** Columns added by a newer release. They are written back when this server changes the row. */
  readonly #unknown = new Map<string, Row>();

  /** `agents` lists the agents on this server. */
  constructor(db: Database, agents: readonly string[] = []) {
    this.#db = db;
    this.#agents = agents;
    db.run('CREATE TEMP TABLE changed (key TEXT PRIMARY KEY)');
    for (const table of Object.keys(KEYS)) {
      const names = db.all<{ name: string }>(`SELECT name FROM pragma_table_info('${table}')`);
      this.#columns.set(
        table,
        names.map(({ name }) => name),
      );
    }
    // `INSERT OR IGNORE` would fail here, because an upsert overrides its triggers' conflict policy.
    for (const table of [...DESIRED, 'slots'] as const)
      for (const event of ['INSERT', 'UPDATE', 'DELETE'] as const)
        db.run(`CREATE TEMP TRIGGER note${event}${table} AFTER ${event} ON main.${table} BEGIN
          INSERT INTO changed VALUES (${keySql(table, event === 'DELETE' ? 'OLD.' : 'NEW.')})
            ON CONFLICT DO NOTHING; END`);
  }

  /** Returns the result and changes of `work` without committing them. */
  attempt<Result>(work: (db: Database) => Result): {
    result: Result;
    changes: readonly RowChange[];
  } {
    try {
      this.#db.writeUnsynced(() => {
        this.#db.run('DELETE FROM changed');
        const result = work(this.#db);
        const keys = this.#db.all<{ key: string }>('SELECT key FROM changed ORDER BY key');
        throw new Undone(
          result,
          keys.map(({ key }) => ({ key, value: this.#valueOf(key) })),
        );
      });
    } catch (error) {
      if (error instanceof Undone)
        return { result: error.result as Result, changes: error.changes };
      throw error;
    }
    throw new Error('A trial transaction was committed unexpectedly.');
  }

  /** Returns the whole desired state. */
  desiredState(): Map<string, string> {
    const all = new Map<string, string>();
    for (const table of DESIRED) this.#addRows(all, table, '', {});
    for (const { app } of this.#db.all<{ app: string }>('SELECT DISTINCT app FROM slots'))
      all.set(`slots/${app}`, this.#slotsOf(app) ?? '[]');
    return all;
  }

  serverOf(agent: string): string | undefined {
    const sql = `SELECT machine FROM nodes WHERE node = :node
      UNION ALL SELECT machine FROM lostNodes WHERE node = :node`;
    return this.#db.get<{ machine: string }>(sql, { node: agent })?.machine;
  }

  /** Maps each agent to its server. */
  serversByAgent(): ReadonlyMap<string, string> {
    const all = this.#db.all<{ node: string; machine: string }>('SELECT node, machine FROM nodes');
    return new Map(all.map(({ node: agent, machine: server }) => [agent, server]));
  }

  /** Returns the servers that have agents. */
  servers(): readonly string[] {
    return this.#db
      .all<{ machine: string }>('SELECT DISTINCT machine FROM nodes')
      .map(({ machine: server }) => server);
  }

  /** Returns the reports of these agents. */
  reported(agents: readonly string[]): Map<string, string> {
    const all = new Map<string, string>();
    for (const agent of agents)
      for (const table of REPORTED)
        this.#addRows(all, table, 'WHERE node = :node', { node: agent });
    return all;
  }

  /** Returns the reports of all other agents. */
  reportedElsewhere(agents: readonly string[]): Map<string, string> {
    const all = new Map<string, string>();
    for (const table of REPORTED)
      this.#addRows(all, table, 'WHERE node NOT IN (SELECT value FROM json_each(:nodes))', {
        nodes: JSON.stringify(agents),
      });
    return all;
  }

  /** Applies the changes in one transaction. */
  apply(all: readonly RowChange[]): void {
    // A newer version may have tables that this one does not know.
    const changes = all.filter(({ key }) => isKnown(key));
    if (changes.length === 0) return;
    this.#db.writeUnsynced(() => {
      // Delete first, so that inserts do not violate a unique index.
      for (const { key, value } of changes) if (value === null) this.#remove(key);
      for (const { key, value } of changes) if (value !== null) this.#put(key, value);
      this.#db.run(`DELETE FROM slotReports AS report WHERE state = 'stopped' AND NOT EXISTS
        (SELECT 1 FROM slots WHERE slots.app = report.app AND slots.node = report.node
           AND slots.ordinal = report.ordinal)`);
    });
  }

  #addRows(all: Map<string, string>, table: Table, where: string, given: Row): void {
    for (const { key, value } of this.#db.all<{ key: string; value: string }>(
      `SELECT ${keySql(table, '')} AS key, ${this.#jsonSql(table)} AS value FROM ${table} ${where}`,
      given,
    ))
      all.set(key, value);
  }

  #jsonSql(table: string): string {
    const columns = this.#columns.get(table) ?? [];
    return `json_object(${columns.map((name) => `'${name}', ${name}`).join(', ')})`;
  }

  #valueOf(key: string): string | null {
    const { table, where, given } = whereOf(key);
    if (table === 'slots') return this.#slotsOf(String(given['app']));
    const sql = `SELECT ${this.#jsonSql(table)} AS value FROM ${table} WHERE ${where}`;
    const value = this.#db.get<{ value: string }>(sql, given)?.value ?? null;
    const more = this.#unknown.get(key);
    if (value === null || more === undefined) return value;
    return JSON.stringify({ ...(JSON.parse(value) as Row), ...more });
  }

  #slotsOf(app: string): string | null {
    const rows = this.#db.all<{ node: string; ordinal: number; permission: string }>(
      'SELECT node, ordinal, permission FROM slots WHERE app = :app ORDER BY node, ordinal',
      { app },
    );
    return rows.length === 0 ? null : JSON.stringify(rows);
  }

  #remove(key: string): void {
    this.#unknown.delete(key);
    const { table, where, given } = whereOf(key);
    this.#db.run(`DELETE FROM ${table} WHERE ${where}`, given);
    // Deleting an app or an agent also deletes its reports.
    if (table !== 'plans' && table !== 'nodes') return;
    // Keep the slot reports of a local agent that other servers considered lost. It restores its
    // endpoints, but only reports a slot when the slot changes.
    const isOwn = table === 'nodes' && this.#agents.includes(String(given['node']));
    for (const reports of isOwn ? ['endpoints'] : REPORTED)
      this.#db.run(`DELETE FROM ${reports} WHERE ${where}`, given);
  }

  #put(key: string, value: string): void {
    const { table, given } = whereOf(key);
    if (table === 'slots') {
      this.#remove(key);
      this.#db.run(
        `INSERT INTO slots (app, node, ordinal, permission)
           SELECT :app, value ->> 'node', value ->> 'ordinal', value ->> 'permission' FROM json_each(:value)`,
        { value, ...given },
      );
      return;
    }
    const row = JSON.parse(value) as Row;
    const known = this.#columns.get(table) ?? [];
    // etcd keeps rows from before a column was added, and a newer release may write more columns.
    const names = known.filter((name) => name in row);
    const { given: knownColumns = [], more = [] } = Object.groupBy(Object.entries(row), ([name]) =>
      known.includes(name) ? 'given' : 'more',
    );
    if (more.length > 0) this.#unknown.set(key, Object.fromEntries(more));
    this.#db.run(
      `INSERT OR REPLACE INTO ${table} (${names.join(', ')})
         VALUES (${names.map((name) => `:${name}`).join(', ')})`,
      Object.fromEntries(knownColumns),
    );
  }
}

const isKnown = (key: string): boolean => {
  const [table = ''] = key.split('/');
  return table === 'slots' || Object.hasOwn(KEYS, table);
};

const columnsOf = (table: string): readonly string[] =>
  table === 'slots' ? ['app'] : KEYS[table as Table];

const keySql = (table: string, row: string): string =>
  `'${table}/' || ${columnsOf(table)
    .map((column) => `${row}${column}`)
    .join(` || '/' || `)}`;

function whereOf(key: string): { table: string; where: string; given: Row } {
  const [table = '', ...parts] = key.split('/');
  const columns = columnsOf(table);
  const isNumber = (column: string): boolean =>
    ['generation', 'ordinal', 'restart'].includes(column);
  return {
    table,
    where: columns.map((column) => `${column} = :${column}`).join(' AND '),
    given: Object.fromEntries(
      columns.map((column, at) => [
        column,
        isNumber(column) ? Number(parts[at]) : (parts[at] ?? ''),
      ]),
    ),
  };
}

/** Returns the changes that turn `before` into `after`. */
export const differenceOf = (
  before: ReadonlyMap<string, string>,
  after: ReadonlyMap<string, string>,
): RowChange[] => [
  ...[...before.keys()].filter((key) => !after.has(key)).map((key) => ({ key, value: null })),
  ...[...after]
    .filter(([key, value]) => before.get(key) !== value)
    .map(([key, value]) => ({ key, value })),
];

/** Keeps only the last change to each row. */
export const newestOf = (changes: readonly RowChange[]): RowChange[] => [
  ...new Map(changes.map((change) => [change.key, change])).values(),
];
