/** The action with which a machine replies to a request. */
import type { EventObject } from 'xstate';
import type { AnswerTo, Asked } from './delivery/asks.ts';

/** The action arguments that a reply needs. */
interface ReplyArgs {
  readonly event: EventObject;
  readonly system: unknown;
}

interface Directory {
  get(path: string): { send(event: EventObject): void } | undefined;
}

/**
 * Creates an action that replies to the current event if it came from `tree.ask`. For an event from
 * `send`, the action does nothing. A late reply becomes a dead letter. `answer` is an event or a
 * function that returns one, and is type-checked against those that the machine's events declare with `Asked`.
 *
 * @example
 * actions: { sendCount: reply(({ context }) => ({ type: 'counted', count: context.count })) }
 */
export const reply = <Args extends ReplyArgs>(
  answer: AnswerTo<Args['event']> | ((args: Args) => AnswerTo<Args['event']>),
) => {
  if (typeof answer !== 'function' && typeof Object(answer).type !== 'string')
    throw new TypeError(
      "`reply` takes an event, such as { type: 'done' }, or a function that returns one.",
    );

  const build: (args: Args) => EventObject =
    typeof answer === 'function' ? answer : () => ({ ...answer });
  const action = anonymous((args: Args): void => {
    const { replyTo } = args.event as Asked<EventObject>;
    if (typeof replyTo !== 'string') return;
    (args.system as Directory).get(replyTo)?.send(build(args));
  });
  REPLY_BUILDERS.set(action, build);
  return action;
};

/**
 * The reply function of each `reply` action, so that a journal can commit the reply with the state.
 */
export const REPLY_BUILDERS = new WeakMap<object, (args: never) => EventObject>();

/** Keeps a function from taking its variable's name, which statecharts would display. */
const anonymous = <Action>(action: Action): Action => action;
