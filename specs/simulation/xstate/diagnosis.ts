/** Recognizes the causes in `known-causes.ts`, by what shrinking has left of a program. */
import { ABSENT, type Difference } from './difference.ts';
import { REF_SEND_FEATURES } from './grammar/actions.ts';
import { ACCEPTED_CAUSES } from './known-causes.ts';
import type { Mode } from './modes.ts';
import { CALL_KINDS, WORK_KINDS } from './work.ts';

/** The least that a tree must do with an actor for a difference to appear. */
export type Layer = 'supervised' | 'stored' | 'keyed' | 'restored';

/** A difference in a program that cannot be shrunk any further. */
export interface Evidence extends Difference {
  readonly layer: Layer;
  readonly mode: Mode;
  /** Whether the program has any of these features. */
  readonly uses: (...features: string[]) => boolean;
}

const count = (text: string, word: string): number => text.split(word).length - 1;
const hasMore = ({ actual, expected }: Evidence, word: string): boolean =>
  count(actual, word) > count(expected, word);

const isShorter = (text: string, other: string): boolean =>
  text === ABSENT || (other !== ABSENT && text.length < other.length);

/** When a machine ends, XState cancels only its newest timer with each ID, and may leave a system ID taken. */
const leaks = ({ uses, actual, expected }: Evidence): boolean =>
  (uses('timerId') &&
    uses('delayedSend') &&
    uses('machine', 'crash') &&
    isShorter(actual, expected)) ||
  (uses('systemId') && /\berror\b|already exists/.test(expected));

/** A transition to a history state can start an `after` twice, and XState then cancels only one. */
const repeatsTimer = ({ uses, actual, expected }: Evidence): boolean =>
  uses('history') &&
  uses('after') &&
  count(expected, '.after.') >= count(actual, '.after.') &&
  actual.includes('.after.');

/** Of two children with one ID, XState stops only the second. The first may have finished by itself. */
const isOrphansWork = ({ hasOrphans, uses, fact, actual }: Evidence): boolean =>
  (hasOrphans === true || (uses('fixedId') && uses('final'))) &&
  fact.startsWith('effects of main/') &&
  actual === ABSENT;

function isManagedCall({ uses, actual, expected }: Evidence): boolean {
  if (!uses(...CALL_KINDS)) return false;
  return (
    count(expected, 'attempt ') > count(actual, 'attempt ') ||
    uses('refSubscribe', 'snapshotsOfWork', 'callbackWatchesRef', 'selfSendAfterAwait')
  );
}

const WORK_THAT_WATCHES = ['callbackWatchesRef', 'promiseWaitsForRef'];
const WORK_THAT_ACTS_AT_ONCE = [
  'callbackGreets',
  'callbackThrows',
  'observableNow',
  'snapshotsOfWork',
];
const PEEKS = ['peek', 'peekParent', 'keepSnapshot'];

/** The patterns of `ACCEPTED_CAUSES`. Within a layer, the first match names the cause. */
const PATTERNS: Readonly<Record<string, Record<string, (evidence: Evidence) => boolean>>> = {
  supervised: {
    'orphans-are-stopped': (found) =>
      found.fact === 'running'
        ? isShorter(found.actual, found.expected)
        : (hasMore(found, ' ends') && !hasMore(found, ' starts')) ||
          leaks(found) ||
          repeatsTimer(found) ||
          isOrphansWork(found),
    'calls-are-managed': isManagedCall,
  },
  stored: {
    'action-sees-end-of-step': ({ uses }) =>
      uses('selfSnapshot', 'peekInAction', 'persistInAction', 'readCart', 'childSend'),
    'calls-are-managed': isManagedCall,
    'displaced-child-is-listed': ({ fact }) => fact.endsWith('childCount'),
    'effect-is-not-seen-yet': ({ uses }) =>
      uses(...REF_SEND_FEATURES, 'throwInAction') || (uses(...PEEKS) && uses(...WORK_KINDS)),
    'work-sees-later-state': ({ uses }) => uses(...WORK_THAT_WATCHES, ...WORK_THAT_ACTS_AT_ONCE),
  },
  restored: {
    'restored-past-ready': ({ fact, expected }) => fact === 'ready' || expected === 'never ready',
  },
};

export function causeInProgram(evidence: Evidence): string | undefined {
  // Every keyed actor is restored: `read` restores a copy, and the actor sleeps while a call waits.
  const { layer } = evidence;
  const patterns = PATTERNS[layer] ?? { ...PATTERNS.stored, ...PATTERNS.restored };
  return Object.keys(patterns).find(
    (cause) => cause in ACCEPTED_CAUSES && patterns[cause](evidence),
  );
}
