/** Reads the filter options of `mesh cluster`. An actor must match all of them, also repeated ones. */
import { LEVEL } from '../../../../supervisor/durable/state-label.ts';
import type { ActorFilter, ActorQuery } from '../../../../supervisor/index.ts';
import type { Invocation } from '../command.ts';
import { commandError } from '../errors.ts';
import { milliseconds, text } from '../option-values.ts';

const AGE_MS_MAX = 100 * 365 * 24 * 3_600_000;

const valuesOf = ({ options }: Invocation, name: string): string[] =>
  text(options[name])?.split('\0') ?? [];

/** Joins the states level by level: `a > x` and `b` give `a,b > x`. */
export function stateOf(invocation: Invocation): string | undefined {
  const levels: string[][] = [];
  for (const query of valuesOf(invocation, 'state'))
    for (const [depth, states] of query.split(LEVEL).entries()) (levels[depth] ??= []).push(states);
  return levels.length > 0 ? levels.map(String).join(LEVEL) : undefined;
}

/** Returns undefined if no filter option is given. */
export function filterOf(invocation: Invocation): ActorFilter | undefined {
  const agesMs = valuesOf(invocation, 'olderThan').map(
    (olderThan) => milliseconds({ options: { olderThan } }, 'olderThan', AGE_MS_MAX) ?? 0,
  );
  const filter = {
    state: stateOf(invocation),
    suspended: invocation.options['suspended'] === true || undefined,
    olderThanMs: agesMs.length > 0 ? Math.max(...agesMs) : undefined,
  };
  return Object.values(filter).some((value) => value !== undefined) ? filter : undefined;
}

export function whereOf(invocation: Invocation): Pick<ActorQuery, 'where'> | undefined {
  const where = new Map<string, string>();
  for (const pair of valuesOf(invocation, 'where')) {
    const [, field, value = ''] = /^([^=]+)=(.*)$/s.exec(pair) ?? [];
    if (!field)
      throw commandError(
        'MESH_ERR_CLI_USAGE',
        '--where must be FIELD=VALUE, such as customer=ann.',
      );
    if ((where.get(field) ?? value) !== value)
      throw commandError('MESH_ERR_CLI_USAGE', `--where has two different values for ${field}.`, {
        hint: 'Run the command once for each value.',
      });
    where.set(field, value);
  }
  return where.size > 0 ? { where: Object.fromEntries(where) } : undefined;
}
