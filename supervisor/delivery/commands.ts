/**
 * What a supervisor itself sends to a machine, if the machine names it in `on`. A `*` never matches
 * these events. No other event type means anything to a supervisor.
 */
import type { EventObject } from 'xstate';

/** Finish what is under way and reach a final state, within the child's `shutdown`. */
export const STOP_COMMAND: EventObject = Object.freeze({ type: 'mesh.stop' });

/** The machine continues from a snapshot; its deadlines are armed again. */
export const RESUME_COMMAND: EventObject = Object.freeze({ type: 'mesh.resume' });

/** Their names before there was a prefix, sent only with `legacyStopAndResume`. */
export const OLD_STOP_COMMAND: EventObject = Object.freeze({ type: 'stop' });
export const OLD_RESUME_COMMAND: EventObject = Object.freeze({ type: 'resume' });

/** Whether a supervisor asks the actor to stop. Somebody else's event of that name is another object. */
export const isStopCommand = (event: EventObject): boolean =>
  event === STOP_COMMAND || event === OLD_STOP_COMMAND;

/** Whether a supervisor says that the actor continues from a snapshot. */
export const isResumeCommand = (event: EventObject): boolean =>
  event === RESUME_COMMAND || event === OLD_RESUME_COMMAND;

/** Whether the event is a command of a supervisor. */
export const isCommand = (event: EventObject): boolean =>
  event.type === STOP_COMMAND.type ||
  event.type === RESUME_COMMAND.type ||
  event === OLD_STOP_COMMAND ||
  event === OLD_RESUME_COMMAND;

/** Whether only XState sends events of this type; `xstate.route` is for users to send. */
export const isInternal = (type: string): boolean =>
  type.startsWith('xstate.') && type !== 'xstate.route';
