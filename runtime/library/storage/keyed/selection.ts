/** Lists what a bulk command would change, so that its confirmation covers nothing else. */
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { isInState } from '../../../../supervisor/durable/state-label.ts';
import type {
  ActorGroup,
  ActorQuery,
  CommandOptions,
  CommandReport,
} from '../../../../supervisor/index.ts';
import { clusterError } from '../../../../supervisor/keyed/errors.ts';
import { BATCH_MAX } from '../../../../supervisor/keyed/store.ts';
import type { ClusterClient } from './file-requests.ts';

type Operations = Pick<ClusterClient, BulkCommand['command'] | 'list' | 'deadLetters'>;

export interface BulkCommand {
  readonly command: 'pause' | 'resume' | 'retry' | 'delete' | 'replay';
  /** Only `replay` takes the path of one actor. */
  readonly target: string | (ActorGroup & Pick<ActorQuery, 'where'>);
}

/** The paths of actors, or the numbers of dead letters. */
export type Selection = NonNullable<CommandOptions['only']>;

/** Stops once it has found more than `max`. */
export async function selectionOf(
  cluster: Operations,
  { command, target }: BulkCommand,
  max = Infinity,
): Promise<Selection> {
  const group: Exclude<typeof target, string> =
    typeof target === 'string' ? { supervisor: target } : target;
  const { supervisor, ...filter } = group;
  const found: (string | number)[] = [];

  if (command === 'replay')
    for (let after = 0; ;) {
      const page = await cluster.deadLetters(supervisor, { ...filter, after, limit: BATCH_MAX });
      found.push(...page.map(({ seq }) => seq));
      if (page.length < BATCH_MAX || found.length > max) return found;
      after = page.at(-1)?.seq ?? 0;
    }

  // Without a state, the age counts from the last change of any state, as it does for `delete`.
  const isAnyChange = command === 'delete' && filter.olderThanMs !== undefined;
  const { state } = filter;
  const query = { ...filter, state: isAnyChange ? undefined : state, limit: BATCH_MAX };
  for (let after = ''; ;) {
    const page = await cluster.list(supervisor, { ...query, after });
    for (const actor of page)
      if (state === undefined || isInState(actor.state, state)) found.push(actor.path);
    if (page.length < BATCH_MAX || found.length > max) return found;
    after = page.at(-1)?.path ?? '';
  }
}

/** Applies the command to those of `only` that it still selects. */
export async function applyTo(
  cluster: Operations,
  bulk: BulkCommand,
  { only, ...options }: CommandOptions & { readonly only: Selection },
): Promise<CommandReport> {
  try {
    return await cluster[bulk.command](bulk.target, { ...options, only });
  } catch (error) {
    if (codeOf(error) !== 'MESH_ERR_CLUSTER_ARGUMENT_INVALID') throw error;
  }

  // A program of 0.6.0 that has locked its SQLite file does not know `only`.
  if (new Set(await selectionOf(cluster, bulk, only.length)).isSubsetOf(new Set(only)))
    return cluster[bulk.command](bulk.target, options);
  throw clusterError(
    'MESH_ERR_CLUSTER_ARGUMENT_INVALID',
    `\`${bulk.command}\` now selects more than what was counted. Nothing was changed.`,
    { hint: 'Count and confirm again.' },
  );
}
