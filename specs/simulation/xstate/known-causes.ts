/**
 * Every known reason why a program behaves differently in a tree than under XState. A difference with
 * any other cause fails the specs. These lists may only shrink: after a fix, delete the cause's line,
 * and its program in `pinned-programs.ts` must from then on behave as under XState.
 */
import { isStored, restores, type Mode } from './modes.ts';

/** The tree does not warn of these causes. `docs/durable-guarantees.md` lists the same sentences. */
// prettier-ignore
export const ACCEPTED_CAUSES: Readonly<Record<string, string>> = {
  // In every kind of actor.
  'orphans-are-stopped': 'The tree stops the children and timers that XState leaves running after their machine has ended.',
  'calls-are-managed': 'A promise that is named in `calls` starts after the step, and reports each attempt to `onSnapshot`.',

  // In durable and keyed actors.
  'action-sees-end-of-step': 'In a custom action, `getSnapshot()` shows the end of the step, where XState shows the state before it.',
  'effect-is-not-seen-yet': 'Built-in actions and guards do not see what the custom actions and new children of the same commit will do.',
  'work-sees-later-state': 'A promise, callback or `async` action starts after the commit, so it misses earlier snapshots and may finish in another order.',
  'displaced-child-is-listed': 'Several children of `spawnChild` without an id all stay in `children`.',

  // In keyed actors, and after a restore.
  'undefined-in-message': 'A stored message or delayed event omits the properties that are `undefined`.',

  // After a restore or a sleep.
  'session-id-changes': 'A restored machine has a new `sessionId`.',
  'shared-object-is-copied': 'Two references to one object are restored as two objects.',
  'getter-becomes-a-value': 'A getter is restored as the value that it had.',
  'stopped-child-has-no-state': 'A ref to a stopped child is restored without its state, and its snapshot as plain data.',
  'restored-past-ready': 'A restored actor counts as `ready` in a state that follows a ready one, even if it only passed through that.',
};

/** The causes that the tree names in a warning or an error, and the modes in which they take effect. */
export const WARNED_CAUSES: Readonly<Record<string, readonly [RegExp, (mode: Mode) => boolean]>> = {
  'change-in-place': [/changes the context without `assign`/, isStored],
  'action-throws-late': [
    /threw after the commit|did not crash any actor: Error: action failed/,
    isStored,
  ],
  'ref-send-comes-late': [
    /the (action|listener for) .* after the commit, so another event/,
    isStored,
  ],
  'work-starts-late': [
    /the start of .* so another event|did not crash any actor: Error: callback failed/,
    isStored,
  ],
  'ref-send-to-stopped-child': [/was not delivered, because that child has stopped/, isStored],
  'last-step-is-not-stored': [/its result is not stored/, isStored],
  'frozen-part': [/freezes the items/, isStored],
  'listener-is-lost': [/has a listener from/, restores],
  'error-loses-class': [/loses its class/, restores],
  'reused-child-id': [/has spawned a child in the place of/, restores],
  'reused-timer-id': [/two delayed events with the id/, restores],
};
