/**
 * Every known reason why a program behaves differently in a tree than under XState. A difference with
 * any other cause fails the specs. A warning excuses nothing. This list may only shrink: after a fix,
 * delete the cause's line, and its program in `pinned-programs.ts` must from then on behave as under
 * XState or be refused.
 */

/** `docs/durable-guarantees.md` lists the same sentences. */
// prettier-ignore
export const ACCEPTED_CAUSES: Readonly<Record<string, string>> = {
  // In every kind of actor.
  'orphans-are-stopped': 'The tree stops the children and timers that XState leaves running after their state or machine has ended.',
  'calls-are-managed': 'A promise that is named in `calls` starts after the step, and reports each attempt to `onSnapshot`.',

  // In durable and keyed actors.
  'action-sees-end-of-step': 'In a custom action, `getSnapshot()` shows the end of the step, where XState shows the state before it.',
  'effect-is-not-seen-yet': 'A custom action runs after the rest of its step, so what it sends or throws comes later, and misses a child that the step stops. Built-in actions and guards do not see what it or a new child will do.',
  'work-sees-later-state': 'A promise, callback or `async` action starts after the commit, so it misses earlier snapshots, and may send or finish in another order.',
  'displaced-child-is-listed': 'Running children that have the same id, or none, all stay in `children`.',

  // After a restore or a sleep.
  'restored-past-ready': 'A restored actor counts as `ready` in a state that follows a ready one, even if it only passed through that.',
};
