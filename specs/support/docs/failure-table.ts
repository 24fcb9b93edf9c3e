/** Generates the table of failures in `docs/actor-model.md` from the decisions of the runtime. */
import { decide, type FailureSource } from '../../../supervisor/durable/failure.ts';

const START = '<!-- Generated: vitest run specs/docs.spec.ts --update -->';

/** The failure, and what becomes of the work that failed. */
const ROWS: Record<FailureSource, readonly [string, string]> = {
  action: [
    'A custom action throws.',
    'The step stays committed. While a promise runs, the error is only reported.',
  ],
  kept: [
    "`onDone`, or an event between the actor's machines, throws.",
    'The result or event is kept, so the call is not repeated.',
  ],
  repeated: [
    "A timer's transition throws, or no `onError` takes a rejection.",
    'It runs again. A promise keeps its key.',
  ],
  call: [
    'A promise has used its attempts, by default ten, and has no `onError`.',
    'It keeps its key.',
  ],
  unstorable: ['The state after a call or timer cannot be stored.', 'It runs again.'],
  start: ['A new actor fails to start.', 'Nothing is stored.'],
  restore: ['A stored actor fails to start.', 'The state is kept.'],
  misfit: ['The state is damaged, or does not fit the release.', 'The state is kept.'],
  store: ['The database is down or full.', 'Stored events wait.'],
  process: ['The process dies while the actor works.', 'Promises run again.'],
};

const TRIES_MAX = 50;

function resultOf(source: FailureSource, isKeyed: boolean): string {
  // A supervisor cannot start without a declared child, whatever the table decides.
  if (source === 'start' && !isKeyed) return 'Fails the start';
  for (let tries = 1; tries <= TRIES_MAX; tries++) {
    // A process that dies does not record a crash.
    const streak = ['process', 'start'].includes(source) ? 0 : tries;
    const verdict = decide({ source, isKeyed, options: {}, streak, repeats: tries });
    // Deaths count only for an actor that has been singled out.
    const when =
      source === 'process'
        ? ' if it keeps causing that'
        : tries > 1
          ? ` after ${tries} in a row`
          : '';
    if (verdict.action === 'suspend')
      return `Suspended${when}${verdict.isRetried && !isKeyed ? ', retried' : ''}`;
    if (verdict.action === 'close') return `Dead letters${when}`;
    if (verdict.action === 'quarantine') return `Reset${when}`;
  }
  return 'Continues';
}

export function withFailureTable(page: string): string {
  const rows = Object.entries(ROWS).map(([source, cells]) => {
    const results = [true, false].map((isKeyed) => resultOf(source as FailureSource, isKeyed));
    return `| ${[...cells, ...results].join(' | ')} |`;
  });
  const head = ['| Failure | The work | Keyed actor | Durable actor |', '|---|---|---|---|'];
  const table = [START, '', ...head, ...rows, ''].join('\n');
  return page.replace(new RegExp(`${START}\\n\\n(?:\\|.*\\n)*`), table);
}
