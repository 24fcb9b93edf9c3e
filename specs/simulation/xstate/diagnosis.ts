/** Recognizes the causes in `known-causes.ts`, by a message of the tree or by what shrinking has left of a program. */
import { ABSENT, type Difference } from './difference.ts';
import { REF_SEND_FEATURES } from './grammar/actions.ts';
import { ACCEPTED_CAUSES, WARNED_CAUSES } from './known-causes.ts';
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
  count(expected, 'already exists') > count(actual, 'already exists');

const isOrphansWork = ({ hasOrphans, fact, actual }: Evidence): boolean =>
  hasOrphans === true && fact.startsWith('effects of main/') && actual === ABSENT;

/** A call that never starts needs a warning. */
function isManagedCall({ uses, actual, expected, warnings }: Evidence): boolean {
  const lacks = (word: string): boolean => count(expected, word) > count(actual, word);
  if (!uses(...CALL_KINDS)) return false;
  if (lacks('attempt 1')) return warnings.some((warning) => warning.includes('never started'));
  return (
    lacks('attempt ') ||
    uses('refSubscribe', 'snapshotsOfWork', 'callbackWatchesRef', 'selfSendAfterAwait')
  );
}

const WORK_THAT_WATCHES = ['callbackWatchesRef', 'promiseWaitsForRef'];
const PEEKS = ['peek', 'peekParent', 'keepSnapshot'];

/** The patterns of `ACCEPTED_CAUSES`. Within a layer, the first match names the cause. */
const PATTERNS: Readonly<Record<Layer, Record<string, (evidence: Evidence) => boolean>>> = {
  supervised: {
    'orphans-are-stopped': (found) =>
      found.fact === 'running'
        ? isShorter(found.actual, found.expected)
        : (hasMore(found, ' ends') && !hasMore(found, ' starts')) ||
          leaks(found) ||
          isOrphansWork(found),
    'calls-are-managed': isManagedCall,
  },
  stored: {
    'action-sees-end-of-step': ({ uses }) =>
      uses('selfSnapshot', 'peekInAction', 'persistInAction', 'readCart', 'childSend'),
    'calls-are-managed': isManagedCall,
    'displaced-child-is-listed': ({ fact }) => fact.endsWith('childCount'),
    'effect-is-not-seen-yet': ({ uses }) =>
      uses(...PEEKS) && uses(...REF_SEND_FEATURES, ...WORK_KINDS),
    // If the overtaking event throws, the work never starts, so the tree cannot warn of it.
    'work-sees-later-state': ({ uses, kind }) =>
      uses(...WORK_THAT_WATCHES, 'selfSendAfterAwait') ||
      (kind === 'failed' && uses('snapshotsOfWork') && uses('burst') && uses('throwInAction')),
  },
  keyed: {
    'undefined-in-message': ({ uses }) => uses('patchUndefined'),
  },
  restored: {
    'restored-past-ready': ({ fact, expected }) => fact === 'ready' || expected === 'never ready',
    'undefined-in-message': ({ uses }) =>
      uses('patchUndefined') && uses('delayedRaise', 'delayedSend'),
    'session-id-changes': ({ fact }) => fact.endsWith('isSameSession'),
    'getter-becomes-a-value': ({ uses }) => uses('getter'),
    'shared-object-is-copied': ({ uses }) => uses('alias'),
    'stopped-child-has-no-state': (found) =>
      (found.uses('peek', 'peekInAction', 'keepSnapshot') && found.uses('stopChild', 'respawn')) ||
      (found.uses('keepEvent') && found.uses('onSnapshot') && hasMore(found, 'snapshot(')),
  },
};

/** Returns the causes that the messages name, if they can take effect in the mode. */
export const causesIn = (messages: readonly string[], mode?: Mode): string[] =>
  Object.entries(WARNED_CAUSES)
    .filter(([, [pattern]]) => messages.some((message) => pattern.test(message)))
    .filter(([, [, appliesTo]]) => !mode || appliesTo(mode))
    .map(([cause]) => cause);

export const causeInMessages = ({ actual, warnings }: Difference, mode: Mode): string | undefined =>
  causesIn([actual, ...warnings], mode)[0];

export function causeInProgram(evidence: Evidence): string | undefined {
  // Every keyed actor is restored: `read` restores a copy, and the actor sleeps while a call waits.
  const { layer } = evidence;
  const patterns = {
    ...PATTERNS[layer],
    ...(layer === 'keyed' && { ...PATTERNS.stored, ...PATTERNS.restored, ...PATTERNS.keyed }),
  };
  return Object.keys(patterns).find(
    (cause) => cause in ACCEPTED_CAUSES && patterns[cause](evidence),
  );
}
