/** Runs the user's stubs for the world outside the tree, and caches their results. */
import { actorPathOf, addressed, withStoredChild } from '../../../../supervisor/child-path.ts';
import type { CallAttempt } from '../../../../supervisor/calls/call-state.ts';
import {
  fromEventJson,
  fromPlainJson,
  toPlainJson,
} from '../../../../supervisor/durable/plain-json.ts';
import { chartError } from '../../charts/errors.ts';
import type { ExploreOptions, Outcome, OutsideEvent, SendFromOutside } from './explore.types.ts';

/** A state of the world. Equal states are the same object. */
export interface WorldState<World> {
  readonly json: string;
  readonly value: World;
}

/** An outside event that has not arrived yet. `json` is the event, and `key` identifies all of it. */
export interface Arrival<World> extends OutsideEvent<World> {
  readonly json: string;
  readonly key: string;
  /** An event that a promise sends to a ref is never repeated. */
  readonly isLocal?: boolean;
}

interface Reaction<World> {
  readonly world: WorldState<World>;
  /** The JSON of `{ output }` or `{ error }`. */
  readonly result: string;
  readonly sent: readonly Arrival<World>[];
}

function jsonOf(subject: string, value: unknown): string {
  try {
    return toPlainJson('', value, new Set());
  } catch (cause) {
    throw chartError('MESH_ERR_CHART_EXPLORE', `${subject} is not plain data.`, { cause });
  }
}

/** The engine's own messages. An outcome may throw another TypeError on purpose, as `fetch` does. */
const BAD_ACCESS =
  /^Cannot (read|set|destructure|convert|use 'in') | is not (a function|a constructor|an object|iterable)/;

const isMistake = (error: unknown): boolean =>
  error instanceof ReferenceError || (error instanceof TypeError && BAD_ACCESS.test(error.message));

export class Outside<World> {
  readonly world: WorldState<World>;
  readonly arrivals: readonly Arrival<World>[];
  /** The mistakes in the outcomes, one sentence each. */
  readonly mistakes = new Set<string>();
  readonly #options: ExploreOptions<World>;
  readonly #isActor: (path: string) => boolean;
  readonly #worlds = new Map<string, WorldState<World>>();
  readonly #reactions = new Map<WorldState<World>, Map<string, Reaction<World>>>();

  constructor(options: ExploreOptions<World>, isActor: (path: string) => boolean) {
    this.#options = options;
    this.#isActor = isActor;
    this.world = this.#worldOf(options.world ?? {});
    this.arrivals = (options.events ?? []).map((one, at) => this.#arrivalOf(one, one.when && at));
  }

  /** Throws MESH_ERR_CHART_EXPLORE if the promise has no outcomes. */
  outcomesOf(name: string): string[] {
    const outcomes = Object.keys(this.#options.effects?.[name] ?? {});
    if (outcomes.length > 0) return outcomes;
    throw chartError(
      'MESH_ERR_CHART_EXPLORE',
      `The promise ${name} has no outcomes. Add them as in \`effects: { ${/^\w+$/.test(name) ? name : `'${name}'`}: { succeeds: () => {} } }\`.`,
    );
  }

  hasAction(name: string): boolean {
    return this.#options.actions?.[name] !== undefined;
  }

  /** Runs an outcome of the promise `name`, or the action `name` if there is no outcome. */
  react(
    from: WorldState<World>,
    name: string,
    input: string,
    outcome?: string,
    { key: callKey = '', attempt = 1 }: Partial<CallAttempt> = {},
  ): Reaction<World> {
    let known = this.#reactions.get(from);
    if (!known) this.#reactions.set(from, (known = new Map()));
    const key = `${name} ${outcome} ${callKey} ${attempt} ${input}`;
    const cached = known.get(key);
    if (cached) return cached;
    const { actions, effects } = this.#options;
    const stub = (outcome ? effects?.[name]?.[outcome] : actions?.[name]) as Outcome<World>;
    const world = fromPlainJson(from.json) as World;
    const events: Omit<Arrival<World>, 'json' | 'key'>[] = [];
    const send: SendFromOutside = (to, event, options) => events.push({ ...options, to, event });
    const refAt = (to: string): object =>
      Object.defineProperty({ id: to.slice(to.lastIndexOf('/') + 1) }, 'send', {
        value: (event: { type: string }) => void events.push({ to, event, isLocal: true }),
      });

    let result: object;
    try {
      const { value } = fromEventJson(input, refAt) as { value: unknown };
      result = { output: stub(world, value, send, { key: callKey, attempt }) };
    } catch (error) {
      if (outcome === undefined) throw error;
      if (isMistake(error))
        this.mistakes.add(`The outcome "${outcome}" of ${name} has a mistake: ${String(error)}.`);
      result = { error };
    }
    const reaction = {
      world: this.#worldOf(world),
      result: jsonOf(`The result of the stub for ${name}`, result),
      sent: events.map((one) => this.#arrivalOf(one)),
    };
    known.set(key, reaction);
    return reaction;
  }

  #worldOf(value: unknown): WorldState<World> {
    const json = jsonOf('The world', value);
    let world = this.#worlds.get(json);
    if (!world) this.#worlds.set(json, (world = { json, value: fromPlainJson(json) as World }));
    return world;
  }

  /** `condition` tells apart events that differ only in their `when`. */
  #arrivalOf(one: OutsideEvent<World>, condition?: number): Arrival<World> {
    const { to, event, id, isOptional } = one;
    if (!this.#isActor(actorPathOf(to)))
      throw chartError(
        'MESH_ERR_CHART_EXPLORE',
        `The event ${event.type} is addressed to ${to}, but the tree has no machine at that path.`,
      );
    const json = jsonOf(`The event ${event.type}`, withStoredChild(addressed(to, event)));
    return {
      ...one,
      to: actorPathOf(to),
      json,
      key: JSON.stringify([to, id, isOptional, condition]) + json,
    };
  }
}
