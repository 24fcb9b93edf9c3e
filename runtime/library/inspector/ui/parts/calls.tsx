import { due } from '../names.ts';
import { shownAtMs } from '../store.ts';
import type { CallLine } from '../wire.types.ts';

function progress({ attempt, dueAtMs, hasFailed }: CallLine): string {
  if (hasFailed) return `failed in attempt ${attempt}`;
  if (dueAtMs === undefined) return `attempt ${attempt} is running`;
  return `attempt ${attempt + 1} ${due(dueAtMs, shownAtMs.value)}`;
}

/** The invocations that the tree retries and limits. */
export const Calls = ({ calls = [] }: { readonly calls: readonly CallLine[] | undefined }) =>
  calls.length > 0 && (
    <>
      <h3>Calls</h3>
      <ul class="moments" aria-label="Calls">
        {calls.map((call, index) => (
          <li key={index}>
            <b>{call.name}</b> {progress(call)}
            {call.error !== undefined && <small>Last error: {call.error}</small>}
          </li>
        ))}
      </ul>
    </>
  );
