/** Combines many writes into one atomic statement. Each write is a part of its WITH clause. */

/** The name of the part that decides whether the statement writes anything. */
export const GUARD = 'part0';
/** Holds if the guard has returned a row. Every write must depend on the guard. */
export const MAY_WRITE = `EXISTS (SELECT FROM ${GUARD})`;

export class Statement {
  readonly values: unknown[];
  readonly #columns: string[] = [];
  #parts: string;
  #count = 0;

  /** `guard` is the start of the WITH clause, and defines GUARD. `values` are its parameters. */
  constructor(guard: string, values: unknown[]) {
    this.#parts = guard;
    this.values = values;
  }

  /** The statement returns one row if its guard does. */
  get sql(): string {
    return `WITH ${this.#parts} SELECT ${this.#columns.join()} FROM ${GUARD}`;
  }

  /**
   * Adds a part and returns its name. With `expectRows`, the statement fails with a division by zero
   * unless the part returns that many rows.
   */
  add(sql: string, options?: { readonly expectRows: number }): string {
    const name = `part${++this.#count}`;
    this.#parts += `, ${name} AS (${sql})`;
    if (options) this.select(`1 / (SELECT count(*) = ${options.expectRows} FROM ${name})::int`);
    return name;
  }

  /** Adds a column to the result. */
  select(column: string): void {
    this.#columns.push(column);
  }

  /** Adds a parameter and returns its placeholder. */
  bind(value: unknown): string {
    return `$${this.values.push(value)}`;
  }

  /** Returns SQL for these rows as a table. The caller appends its column definitions. */
  recordset(rows: readonly object[]): string {
    return `json_to_recordset(${this.bind(JSON.stringify(rows))})`;
  }
}

/** Returns SQL for the rows of a query as one JSON array. */
export const listOf = (sql: string): string =>
  `(SELECT coalesce(json_agg(r), '[]') FROM (${sql}) AS r)`;
