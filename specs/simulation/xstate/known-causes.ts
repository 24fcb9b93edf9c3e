/**
 * Every known reason why a program behaves differently in a tree than under XState. A difference with
 * any other cause fails the specs. This list may only shrink: after a fix, delete the cause's line,
 * and its program in `pinned-programs.ts` must from then on behave as under XState.
 */
// prettier-ignore
export const KNOWN_CAUSES: Readonly<Record<string, string>> = {
  // In every kind of actor.
  'orphans-are-stopped': 'The tree stops a child that XState leaves running after its parent has failed or has lost its ref.',
  'call-reports-each-attempt': 'A promise that is named in `calls` notifies its subscribers and `onSnapshot` of each attempt.',

  // In durable and keyed actors.
  'change-in-place': 'A custom action that changes the context in place runs after the commit, so later actions and the record miss the change.',
  'action-sees-later-state': 'A custom action runs after the commit, so it sees a later snapshot than under XState.',
  'action-throws-late': 'A custom action throws after the commit, so the rest of its step has already happened.',
  'ref-send-comes-late': 'A custom action or a listener calls `ref.send` after the commit, so other events overtake that event.',
  'work-starts-late': 'A promise, callback or observable starts after the commit, so other events overtake its first ones.',
  'ref-send-to-stopped-child': 'An event that a custom action sends to a child is lost if the same step stops that child.',
  'displaced-child-is-listed': 'A child whose id was given to a newer child stays in `children`, under another key.',
  'last-step-is-not-stored': 'An actor whose last step cannot be stored finishes without its output, or with the context from before that step.',
  'frozen-part': 'With `parts`, changing an item of a large collection in place throws.',

  // In keyed actors.
  'undefined-in-message': 'A stored message omits the properties that are `undefined`.',

  // After a restore or a sleep.
  'session-id-changes': 'A restored machine has a new `sessionId`.',
  'listener-is-lost': 'A restore loses the listeners that a machine has added to a child with `subscribe` or `on`.',
  'shared-object-is-copied': 'Two references to one object are restored as two objects.',
  'getter-becomes-a-value': 'A getter in the context is restored as the value that it had.',
  'error-loses-class': 'An error whose class is not listed in `resume.errors` is restored with a built-in class.',
  'stopped-child-has-no-state': 'A ref to a stopped child is restored without its state, and a kept snapshot of it without methods such as `matches`.',
  'reused-child-id': 'A child whose id was given to a newer child keeps running only until a restore.',
  'reused-timer-id': 'Of two delayed events with the same id, a restore drops the older one.',
};
