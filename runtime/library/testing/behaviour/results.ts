/** Describes the effects of a step and its changes to the context. The wording is part of format 1. */
import type { AnyEventObject, AnyStateMachine } from 'xstate';
import { REPLY_BUILDERS } from '../../../../supervisor/reply.ts';
import { milliseconds } from '../../charts/chart.ts';
import { entriesOf } from '../in-place.ts';
import type { Effect } from '../take-step.ts';
import { SKIPPED } from './forcing.ts';
import { isPlain, standIn } from './stand-in.ts';
import { actorName, isActor, type Values } from './values.ts';

/** A part of the context as text. */
export interface Field {
  readonly text: string;
  readonly inner?: ReadonlyMap<string, Field>;
  /** The items of a list that is too long to show. */
  readonly items?: readonly string[];
}

/** Deeper objects are shown as a whole if they change. */
const FIELD_DEPTH = 3;
/** So are lists with more items, or with more items that change. */
const ITEMS_MAX = { all: 200, changed: 3 };

/** The name of the stand-ins in a hollow context. */
const OLD = 'old';

export class Results {
  readonly #values: Values;
  readonly #namedActions: object;

  constructor(machine: AnyStateMachine, values: Values) {
    this.#values = values;
    this.#namedActions = machine.implementations.actions;
  }

  withData(value: unknown): string {
    return value === undefined ? '' : ` with ${this.#values.result(value)}`;
  }

  /** Undefined for an action that other lines imply, or that only logs. */
  effect(action: Effect, cause: AnyEventObject): string | undefined {
    const { type, params, info, absentTarget } = action;
    if (params === SKIPPED || type === 'xstate.log') return undefined;
    if (!type.startsWith('xstate.')) return this.#custom(action);

    const { event, delay, to, id, sendId = params, input, actorRef } = Object(params);
    const wait = typeof delay === 'number' ? milliseconds(delay) : this.#values.result(delay);
    const after = delay === undefined ? '' : ` after ${wait}`;
    const timer = after && id !== undefined ? `${after} as ${id}` : after;
    const nameOf = (actor: unknown): string => {
      if (absentTarget) return this.#values.result(standIn(`actor ${absentTarget}`));
      if (actor === info.self) return 'itself';
      return isActor(actor) ? actorName(actor) : this.#values.result(actor);
    };

    switch (type) {
      case 'xstate.spawnChild':
        return `start ${actorName(actorRef ?? params)}${this.withData(input)}`;
      case 'xstate.stopChild':
        return params && id !== cause['actorId'] ? `stop ${nameOf(params)}` : undefined;
      case 'xstate.raise':
        if (String(event?.type).startsWith('xstate.after')) return `timer${after}`;
        // An event without a delay is handled within this step, so its results are listed instead.
        return after ? `raise ${this.#message(event, timer)}` : undefined;
      case 'xstate.cancel':
        return String(sendId).startsWith('xstate.after') ? undefined : `cancel ${sendId}`;
      case 'xstate.sendTo':
        return `send ${this.#message(event, ` to ${nameOf(to)}${timer}`)}`;
      case 'xstate.emit':
        return `emit ${this.#message(event)}`;
      default:
        return undefined;
    }
  }

  #custom(action: Effect): string {
    const { params, info, exec } = action;
    const buildReply = exec && REPLY_BUILDERS.get(exec);
    try {
      if (buildReply) return `reply ${this.#message(buildReply(info as never))}`;
    } catch {
      // A reply is built only for a request, so the step itself has not failed.
      return 'reply throws';
    }

    return `do ${this.nameOf(action)}${this.withData(params)}`;
  }

  /** JavaScript names an inline function after its variable, which is no part of the behaviour. */
  nameOf({ type, exec }: Effect): string {
    return exec !== undefined && Reflect.get(this.#namedActions, type) !== exec ? '(inline)' : type;
  }

  #message(event: unknown, details = ''): string {
    const { type, ...fields } = Object(event);
    const data = Object.keys(fields).length > 0 ? this.withData(fields) : '';
    return `${String(type).replace(/^(xstate\.\w+).*/s, '$1')}${details}${data}`;
  }

  fields(value: unknown, depth = FIELD_DEPTH): Field {
    if (depth === 0 || !isPlain(value) || isActor(value)) {
      const text = this.#values.result(value);
      if (!Array.isArray(value) || text.endsWith(']') || value.length > ITEMS_MAX.all)
        return { text };
      return { text, items: Array.from(value, (item) => this.#values.result(item)) };
    }

    const entries = entriesOf(value).filter(([key]) => !this.#values.omitted.has(key));
    const inner = new Map(entries.map(([key, item]) => [key, this.fields(item, depth - 1)]));
    return { text: depth < FIELD_DEPTH ? this.#values.result(value) : '', inner };
  }
}

/** A context with the same fields, of which each is a stand-in. */
export function hollow(value: unknown, depth = FIELD_DEPTH): unknown {
  if (isActor(value)) return value;
  if (depth === 0 || !isPlain(value) || Object.keys(value).length === 0) return standIn(OLD);
  return Object.fromEntries(entriesOf(value).map(([key, item]) => [key, hollow(item, depth - 1)]));
}

/** A long list ends in a hash, which would hide the few items that a step changes or adds. */
function changedItems(old?: Field, now?: Field): string | undefined {
  if (!old?.items || !now?.items || now.items.length < old.items.length) return undefined;

  const changed = now.items.flatMap((item, at) =>
    item === old.items?.[at] ? [] : `[${at}]: ${item}`,
  );
  if (changed.length === 0 || changed.length > ITEMS_MAX.changed) return undefined;
  return `as before, except ${changed.join(', ')}`;
}

/**
 * One line for each field that a step sets. `probed` is the step's result on a hollow context, which
 * reveals the fields that are set to their old value, such as an error that is reset while it is null,
 * or a list that is filtered while it is empty.
 */
export function changes(old?: Field, now?: Field, probed?: Field, path = ''): string[] {
  const keys = new Set([...(old?.inner?.keys() ?? []), ...(now?.inner?.keys() ?? [])]);
  if (!now?.inner || (path && (!old?.inner || keys.size === 0))) {
    const name = path || 'context';
    const line = `${name} = ${changedItems(old, now) ?? now?.text}`;
    if (old?.text !== now?.text) return [line];

    if (!probed || probed.text === `<${OLD}>` || now?.text.startsWith('Actor(')) return [];
    return [probed.text === now?.text ? line : `recomputes ${name}`];
  }

  return [...keys].sort().flatMap((key) => {
    const name = /^[\w$]+$/.test(key) ? key : JSON.stringify(key);
    return changes(
      old?.inner?.get(key),
      now.inner?.get(key),
      probed?.inner?.get(key),
      path ? `${path}.${name}` : name,
    );
  });
}
