/** Warns of a `--state` that selects nothing because of a typo, or that a release has removed. */
import { suggestionFor } from '../../../../machines/kernel/unknown-keys.ts';
import { LEVEL, UNKNOWN_STATE } from '../../../../supervisor/durable/state-label.ts';
import type { StoredRelease } from '../../../../supervisor/keyed/store.ts';
import { statesOf, type Chart } from '../../charts/chart.ts';
import type { ClusterClient } from '../../storage/keyed/file-requests.ts';
import type { Invocation } from '../command.ts';
import { text } from '../option-values.ts';
import { stateOf } from './filters.ts';

/** The labels of actors without a readable state. */
const OTHER_LABELS = [UNKNOWN_STATE, 'done'];

/** Returns undefined if the release does not list the states on this level. */
function statesAt({ chart, childStates }: StoredRelease, level: number) {
  if (level > 0) return childStates;
  const { root } = (chart ?? {}) as Partial<Chart>;
  return root && [...statesOf(root)].map(({ id }) => id);
}

/** `path` is that of a keyed supervisor or of one of its actors. Without it, any machine may have the state. */
export async function warnOfUnknownState(
  cluster: ClusterClient,
  invocation: Invocation,
  path = text(invocation.options['supervisor']),
): Promise<void> {
  const query = stateOf(invocation);
  if (query === undefined || OTHER_LABELS.includes(query)) return;
  const releases = (await cluster.releases()).filter(
    (release) => path === undefined || `${path}/`.startsWith(`${release.path}/`),
  );

  for (const [level, states] of query.split(LEVEL).entries()) {
    const lists = releases.map((release) => statesAt(release, level));
    if (lists.length === 0 || lists.includes(undefined)) return;

    const known = lists.flatMap((list) => list ?? []).filter(Boolean);
    for (const state of states.split(',').filter((one) => !known.includes(one))) {
      const nested = known.find((one) => one.endsWith(`.${state}`));
      const hint = nested ? ` (did you mean ${nested}?)` : suggestionFor(state, known);
      const owners = releases.map((release) => release.path).join(' or ');
      invocation.out.warn(
        `No ${level > 0 ? 'child ' : ''}machine of ${owners} has the state ${state}${hint}.`,
      );
    }
  }
}
