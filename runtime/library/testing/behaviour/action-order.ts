/**
 * Finds the actions of a step that run before an `assign` whose fields they can read. It follows the order of the
 * actions and not their data, so it does not depend on the values in a step. The wording is part of format 2.
 */
import { entriesOf, partsOf } from '../in-place.ts';
import { oneLine, type Option } from './names.ts';
import { isPlain } from './stand-in.ts';

/** What the result of an `assign` is called if its function throws. */
const UNKNOWN = 'context';

interface Access {
  readonly name: string;
  /** The key of a built-in action in `setup`. */
  readonly key?: string | undefined;
  /** Undefined for a custom action, which does not run and may read anything. */
  reads: string[] | undefined;
  writes: string[];
}

type Callback = (args: Record<string, unknown>, params: unknown) => unknown;

export const isOrderLine = (line: string): boolean => line.startsWith('order: ');

/** No step shows what the actions of an unreached transition read, so its line has their declared order. */
export const declaredOrder = ({ name, actions }: Option): string[] =>
  actions.length > 1
    ? [oneLine(`order: ${name} runs ${actions.map(declaredName).join(', ')}`)]
    : [];

/** The name of an inline function is left out, because a minifier changes it. */
function declaredName(action: unknown): string {
  if (typeof action === 'string') return action;
  const { type = 'inline', assignment } = action as { type?: string; assignment?: unknown };
  const name = type.replace('xstate.', '');
  return isPlain(assignment) ? `${name}(${Object.keys(assignment).sort().join(' ')})` : name;
}

export class ActionOrder {
  readonly #accesses: Access[] = [];
  /** What the `params` of the next action have read. */
  #pending: string[] = [];

  addCustom(name: string): void {
    this.#pending = [];
    this.#accesses.push({ name, reads: undefined, writes: [] });
  }

  watchParams(params: Callback): Callback {
    return (args, more) =>
      params({ ...args, context: viewOf(args['context'], this.#pending) }, more);
  }

  /** A named delay is computed by the action that is running. */
  watchDelay(delay: Callback): Callback {
    const reads = this.#accesses.at(-1)?.reads ?? [];
    return (args, more) => delay({ ...args, context: viewOf(args['context'], reads) }, more);
  }

  /** Returns a copy of a built-in action that is about to run. XState keeps its functions in its fields. */
  watch(action: Record<string, unknown>, key?: string): Record<string, unknown> {
    const name = String(action['type']).replace('xstate.', '');
    const reads = this.#pending;
    this.#pending = [];
    const access: Access = { name, key, reads, writes: [] };
    if (name !== 'log') this.#accesses.push(access);

    const watched = (value: unknown): unknown => {
      if (typeof value !== 'function') return passedOn(value);
      return (args: Record<string, unknown>, params: unknown): unknown => {
        // The guards of `enqueueActions` get the context from XState itself.
        const check = (guard: unknown) => (
          (access.reads = undefined),
          (args['check'] as Callback)(guard as never, undefined)
        );
        const spawn = (logic: never, options: unknown) =>
          (args['spawn'] as Callback)(logic, passedOn(options));
        const context = viewOf(args['context'], reads);
        const result: unknown = value({ ...args, context, check, spawn }, params);
        return value === action['assignment'] && result === context ? result : passedOn(result);
      };
    };
    const watchedFields = (fields: object) =>
      Object.fromEntries(Object.entries(fields).map(([field, value]) => [field, watched(value)]));

    const { assignment } = action;
    if (name !== 'assign') return watchedFields(action);
    access.writes =
      typeof assignment === 'function' ? [UNKNOWN] : Object.keys(assignment as object);
    if (typeof assignment !== 'function')
      return { assignment: watchedFields(assignment as object) };

    const assign: Callback = (args, params) => {
      const fields = Object((watched(assignment) as Callback)(args, params)) as Record<
        string,
        unknown
      >;
      // A spread of the context copies fields, but neither uses nor changes them.
      const old = Object(args['context']) as Record<string, unknown>;
      const isSpread = Object.keys(old).every((field) => field in fields && reads.includes(field));
      const spread = isSpread ? Object.keys(old) : [];
      for (const field of spread) reads.splice(reads.indexOf(field), 1);
      access.writes = Object.keys(fields).filter(
        (field) =>
          !spread.includes(field) || reads.includes(field) || !Object.is(fields[field], old[field]),
      );
      return fields;
    };
    return { assignment: assign };
  }

  /** A field is listed once for each later `assign` that sets it. */
  lines(): string[] {
    const lines = this.#accesses.flatMap((access, at) => {
      const later = this.#accesses.slice(at + 1);
      const fields = later.flatMap((other) => seenBy(access, other));
      // Two assigns that update the same field would give the same line in either order.
      const isMutual = later.some(
        (other) =>
          seenBy(access, other).length > 0 &&
          String(seenBy(access, other)) === String(seenBy(other, access)),
      );
      const name = (isMutual && access.key) || access.name;
      return fields.length > 0 ? `order: ${name} sees the old ${fields.sort().join(', ')}` : [];
    });
    return lines.sort();
  }
}

/** The fields that `writer` sets and `reader` can read. */
const seenBy = ({ reads }: Access, { writes }: Access): string[] =>
  writes
    .filter((field) => !reads || (field === UNKNOWN ? reads.length > 0 : reads.includes(field)))
    .sort();

/** An action that passes on the whole context, as in `{ type, context }`, reads every field. */
function passedOn(value: unknown): unknown {
  for (const part of partsOf(value).keys()) entriesOf(part);
  return value;
}

/** Unlike a proxy, an object with getters can be cloned. */
function viewOf(context: unknown, reads: string[]): unknown {
  if (!isPlain(context)) return context;
  const view = {};
  for (const key of Object.keys(context))
    Object.defineProperty(view, key, {
      enumerable: true,
      configurable: true,
      get: () => (reads.push(key), context[key]),
      set(value) {
        context[key] = value;
      },
    });
  return view;
}
