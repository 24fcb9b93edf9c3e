/** Recognizes the causes in `known-causes.ts`, by a message of the tree or by what shrinking has left of a program. */
import { ABSENT, type Difference } from './difference.ts';
import { REF_SEND_FEATURES } from './grammar/actions.ts';
import { KNOWN_CAUSES } from './known-causes.ts';
import { isStored, restores, type Mode } from './modes.ts';
import { CALL_KINDS, WORK_KINDS } from './work.ts';

/** The least that a tree must do with an actor for a difference to appear. */
export type Layer = 'supervised' | 'stored' | 'keyed' | 'restored';

/** A difference in a program that cannot be shrunk any further. */
export interface Evidence extends Difference {
  readonly layer: Layer;
  readonly mode: Mode;
  /** Whether the program has any of these features. */
  readonly uses: (...features: string[]) => boolean;
  /** The same for the machines below `main`. */
  readonly childUses: (...features: string[]) => boolean;
}

/** The causes that the tree names in a warning or an error, and the modes in which they take effect. */
const MESSAGES: Readonly<Record<string, readonly [RegExp, (mode: Mode) => boolean]>> = {
  'reused-child-id': [/has spawned a child in the place of/, restores],
  'reused-timer-id': [/two delayed events with the id/, restores],
  'ref-send-to-stopped-child': [/was not delivered, because that child has stopped/, isStored],
  'last-step-is-not-stored': [/its result is not stored/, isStored],
  'frozen-part': [/freezes the items/, isStored],
};

const count = (text: string, word: string): number => text.split(word).length - 1;
const hasMore = ({ actual, expected }: Evidence, word: string): boolean =>
  count(actual, word) > count(expected, word);

const isShorter = (text: string, other: string): boolean =>
  text === ABSENT || (other !== ABSENT && text.length < other.length);

const changesInPlace = ({ uses }: Evidence) => uses('mutateInAction', 'mutateField');

/** Within a layer, the first match names the cause. */
const PATTERNS: Readonly<Record<Layer, Record<string, (evidence: Evidence) => boolean>>> = {
  supervised: {
    'orphans-are-stopped': (found) =>
      found.fact === 'running'
        ? isShorter(found.actual, found.expected)
        : hasMore(found, ' ends') && !hasMore(found, ' starts'),
    'call-reports-each-attempt': ({ uses }) =>
      uses(...CALL_KINDS) && uses('refSubscribe', 'snapshotsOfWork', 'callbackWatchesRef'),
  },
  stored: {
    'change-in-place': changesInPlace,
    'action-sees-later-state': ({ uses }) => uses('selfSnapshot', 'peekInAction', 'readCart'),
    'displaced-child-is-listed': ({ fact }) => fact.endsWith('childCount'),
    'action-throws-late': ({ uses }) => uses('throwInAction'),
    'ref-send-comes-late': ({ uses }) => uses(...REF_SEND_FEATURES, 'refSubscribe', 'refOn'),
    'work-starts-late': ({ uses }) => uses(...WORK_KINDS.filter((kind) => kind !== 'transition')),
  },
  keyed: {
    'undefined-in-message': ({ uses }) => uses('patchUndefined'),
    'change-in-place': changesInPlace,
  },
  restored: {
    'session-id-changes': ({ fact }) => fact.endsWith('isSameSession'),
    'getter-becomes-a-value': ({ uses }) => uses('getter'),
    'shared-object-is-copied': ({ uses }) => uses('alias'),
    'error-loses-class': ({ fact }) => fact.endsWith('isDeclined'),
    'change-in-place': changesInPlace,
    'listener-is-lost': ({ uses }) => uses('refSubscribe', 'refOn'),
    'stopped-child-has-no-state': ({ uses }) =>
      uses('peek', 'peekInAction', 'keepSnapshot') && uses('stopChild', 'respawn'),
  },
};

const isKnown = (cause: string): boolean => cause in KNOWN_CAUSES;

export function causeInMessages({ actual, warnings }: Difference, mode: Mode): string | undefined {
  const text = [actual, ...warnings].join('\n');
  return Object.keys(MESSAGES).find((cause) => {
    const [message, appliesTo] = MESSAGES[cause];
    return isKnown(cause) && appliesTo(mode) && message.test(text);
  });
}

export function causeInProgram(evidence: Evidence): string | undefined {
  // Every keyed actor is restored: `read` restores a copy, and the actor sleeps while a call waits.
  const { layer } = evidence;
  const patterns = { ...PATTERNS[layer], ...(layer === 'keyed' && PATTERNS.restored) };
  return Object.keys(patterns).find((cause) => isKnown(cause) && patterns[cause](evidence));
}
