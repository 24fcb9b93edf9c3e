/** Plays one generated history on a tree and on the oracle, and compares them after each move. */
import { isDeepStrictEqual, inspect } from 'node:util';
import { keyed } from '../../../runtime/actors.ts';
import { WeightedDice } from '../releases/grammar/dice.ts';
import { DAY_MS, HOUR_MS, MINUTE_MS, MOVES, TAGS, generate, machineOf } from './machine.ts';
import { Model, type Retention, type Way } from './model.ts';
import { World, type Database } from './world.ts';

const ROUNDS = 14;
const KEYS = ['0', '1', '2', '3', '4'];
const SUPERVISOR = 'case';
const WAYS: readonly Way[] = ['send', 'sendDurably', 'ask'];
/** Moves happen on the hour, and timers fire on the minute. So no age is ever at a limit. */
const PERIODS_MS = [HOUR_MS, 3 * HOUR_MS, DAY_MS, 20 * DAY_MS].map((ms) => ms + MINUTE_MS / 2);
const USERS_OWN_REPLY_TO = ['ops@example.com', 'https://example.com/hook', ['a@example.com'], null];

const pathOf = (key: string): string => `${SUPERVISOR}/${key}`;
/** A command may take a few polling intervals. */
const minuteOf = (ms: number): number => Math.floor(ms / MINUTE_MS);
const textOf = (query: readonly string[][]): string => query.map(String).join(' > ');

class Violation extends Error {
  readonly rule: string;

  constructor(rule: string, message: string) {
    super(`${rule}: ${message}`);
    this.rule = rule;
  }
}

export function expectEqual(rule: string, what: string, found: unknown, expected: unknown): void {
  if (isDeepStrictEqual(found, expected)) return;
  const show = (value: unknown) => inspect(value, { depth: 4, breakLength: Infinity });
  throw new Violation(rule, `${what}\n  expected ${show(expected)}\n  found    ${show(found)}`);
}

class History {
  /** The situations that the history has reached. */
  readonly reached = new Set<string>();
  readonly trace: string[] = [];
  readonly #dice: WeightedDice;
  readonly #world: World;
  readonly #model: Model;
  readonly #logic;
  /** The requests with an id that have been answered. */
  readonly #answered = [];
  #tree;
  #hasFields = false;
  #ids = 0;

  constructor(seed: number, world: World) {
    this.#dice = new WeightedDice(seed);
    this.#world = world;
    const root = generate(this.#dice);
    this.#model = new Model(root, world.clock);
    this.#logic = machineOf(root);
  }

  async play(): Promise<void> {
    try {
      await this.#release();
      for (let round = 0; round < ROUNDS; round++) {
        await this.#passTime();
        const move = this.#dice.weighted({ events: 8, release: 3, delete: 1, pause: 1, retry: 2 });
        await this.#moves[move]();
        await this.#compare();
      }
    } finally {
      this.#model.stop();
      await this.#world.until(this.#tree?.stop() ?? Promise.resolve());
    }
  }

  readonly #moves = {
    events: () => this.#sendEvents(),
    release: () => this.#release(),
    delete: () => this.#delete(),
    pause: () => this.#pause(),
    retry: () => this.#retryRequest(),
  };

  #call<Result>(promise: Promise<Result>): Promise<Result> {
    return this.#world.until(promise);
  }

  async #passTime(): Promise<void> {
    const { clock } = this.#world;
    const hours = this.#dice.pick([1, 1, 1, 1, 2, 2, 5, 30, 8 * 24]);
    this.trace.push(`${hours} hours pass`);
    await this.#world.pass(hours * HOUR_MS - (clock.now() % HOUR_MS));
  }

  /** Restarts the process with other options. */
  async #release(): Promise<void> {
    const dice = this.#dice;
    if (this.#tree) {
      await this.#cleanUp();
      await this.#call(this.#tree.stop());
    }

    const retention: Retention = {
      keepFinishedMs: dice.pick([...PERIODS_MS, Infinity]),
      keepLogMs: dice.pick([...PERIODS_MS, Infinity, undefined]),
    };
    const sleepAfterMs = dice.pick([0, 2 * MINUTE_MS, Infinity]);
    this.#hasFields = dice.chance(0.7);
    this.trace.push(`release ${inspect({ ...retention, sleepAfterMs }, { breakLength: 200 })}`);

    const spec = keyed({
      id: SUPERVISOR,
      logic: this.#logic,
      sleepAfterMs,
      keepFinishedMs: retention.keepFinishedMs,
      ...(retention.keepLogMs && { log: { keepMs: retention.keepLogMs } }),
      ...(this.#hasFields && { fields: { tag: ({ context }) => context.tag } }),
    });
    this.#model.release(retention);
    const options = { logger: () => {}, checkRelease: false };
    this.#tree = await this.#world.storage.start(spec, options);
  }

  /** A read runs the cleanup if it is due. */
  async #cleanUp(): Promise<void> {
    await this.#call(this.#tree.read(pathOf('none')));
    this.#model.cleanUp();
  }

  #anyEvent(way: Way) {
    const dice = this.#dice;
    const kinds = { move: 10, down: 4, tag: 2, peek: 2, notify: 1, remind: 1, finish: 1 };
    const kind = dice.weighted(kinds);
    return {
      type: kind === 'move' ? dice.pick(MOVES) : kind,
      ...(kind === 'down' && { move: dice.pick(MOVES) }),
      ...(kind === 'tag' && { tag: dice.pick(TAGS) }),
      ...(way !== 'ask' && dice.chance(0.2) && { replyTo: dice.pick(USERS_OWN_REPLY_TO) }),
    };
  }

  #send(key: string, event, way: Way, id?: string): Promise<unknown> {
    const path = pathOf(key);
    if (way === 'send') return Promise.resolve(this.#tree.send(path, event));
    const call =
      way === 'ask'
        ? this.#tree.ask(path, event, { id })
        : this.#tree.sendDurably(path, event, { id, until: 'applied', timeoutMs: 5000 });
    return call.catch((error: Error) => {
      throw new Violation('answers', `${way} of ${event.type} to ${path}: ${error.message}`);
    });
  }

  /** Either all events go into one commit, or each gets its own. */
  async #sendEvents(): Promise<void> {
    const dice = this.#dice;
    const isBurst = dice.chance(0.5);
    const calls = [];
    await this.#cleanUp();

    for (let count = dice.between(1, 12); count > 0; count--) {
      const [key, way] = [dice.pick(KEYS), dice.pick(WAYS)];
      if (this.#model.isFinished(key)) continue;
      const event = this.#anyEvent(way);
      const id = dice.chance(0.5) ? `event-${++this.#ids}` : undefined;
      if (id && way !== 'send' && event.type === 'peek') this.#answered.push([key, event, way, id]);

      this.trace.push(`${isBurst ? 'in a burst, ' : ''}${way} ${key} ${JSON.stringify(event)}`);
      this.#model.send(key, event, way);
      calls.push(this.#send(key, event, way, id));
      if (!isBurst) await this.#call(calls.at(-1));
    }
    await this.#call(Promise.all(calls));
  }

  /** Repeats a request as the first call after a quiet time, when its id may just have expired. */
  async #retryRequest(): Promise<void> {
    const open = this.#answered.filter(
      ([key]) => this.#model.keys.includes(key) && !this.#model.isFinished(key),
    );
    if (open.length === 0) return;

    const [key, event, way, id] = this.#dice.pick(open);
    this.trace.push(`${way} ${key} again with ${id}`);
    const { isDuplicate = true } = await this.#call(this.#send(key, event, way, id));
    this.reached.add(isDuplicate ? 'a repeated request' : 'an expired id');
    if (!isDuplicate) this.#model.send(key, event, way);
  }

  /** Names some of the active states of an actor, or their ancestors. */
  #anyQuery(): string[][] {
    const dice = this.#dice;
    const { keys } = this.#model;
    if (keys.length === 0) return [['a']];

    const levels = this.#model.levelsOf(dice.pick(keys));
    const above = (leaf: string) => {
      const parts = leaf.split('.');
      return parts.slice(0, dice.between(1, parts.length)).join('.');
    };
    return levels
      .slice(0, dice.between(1, levels.length))
      .map((leaves) => dice.some(1, 2, () => above(dice.pick(leaves))));
  }

  #isOlder = (sinceMs: number, ms: number): boolean => sinceMs <= this.#world.clock.now() - ms;

  async #delete(): Promise<void> {
    await this.#cleanUp();
    const model = this.#model;
    const [query, olderThanMs] = [this.#anyQuery(), this.#dice.pick(PERIODS_MS.slice(0, 2))];
    const inState = model.keys.filter((key) => model.isIn(key, query));
    const old = inState.filter((key) => this.#isOlder(model.changedAtMs(key), olderThanMs));
    const isSpared = (key: string) =>
      !old.includes(key) && this.#isOlder(model.enteredAtMs(key, query), olderThanMs);
    if (inState.some(isSpared)) this.reached.add('spared for a substate');
    if (old.length > 0) this.reached.add('deleted by age');

    const group = { supervisor: SUPERVISOR, state: textOf(query), olderThanMs };
    this.trace.push(`delete ${JSON.stringify(group)}`);
    const { applied } = await this.#call(this.#tree.cluster.delete(group));
    expectEqual('delete', 'the number of deleted actors', applied, old.length);
    for (const key of old) model.delete(key);
  }

  /** Pauses a group, and resumes it at once. Neither changes an age. */
  async #pause(): Promise<void> {
    await this.#cleanUp();
    const { cluster } = this.#tree;
    const { filter, keys } = this.#anySelection();
    this.trace.push(`pause ${JSON.stringify(filter)}`);
    await this.#call(cluster.pause({ supervisor: SUPERVISOR, ...filter }));

    const paused = await this.#call(cluster.list(SUPERVISOR, { suspended: true }));
    const paths = paused.map(({ path }) => path);
    expectEqual('pause', 'the paused actors', paths, keys.map(pathOf));
    await this.#call(cluster.resume({ supervisor: SUPERVISOR, suspended: true }));
  }

  #anySelection({ mayHaveField = true } = {}) {
    const [dice, model] = [this.#dice, this.#model];
    const query = this.#anyQuery();
    const olderThanMs = dice.pick([undefined, ...PERIODS_MS.slice(0, 3)]);
    const tag = mayHaveField && this.#hasFields && dice.chance(0.3) ? dice.pick(TAGS) : undefined;
    const keys = model.keys.filter(
      (key) =>
        model.isIn(key, query) &&
        (!tag || model.tagOf(key) === tag) &&
        (!olderThanMs || this.#isOlder(model.enteredAtMs(key, query), olderThanMs)),
    );

    if (olderThanMs && keys.some((key) => !this.#isOlder(model.changedAtMs(key), olderThanMs)))
      this.reached.add(query.length > 1 ? 'an older state of a child' : 'an older parent state');
    const filter = { state: textOf(query), olderThanMs, ...(tag && { where: { tag } }) };
    return { query, filter, keys };
  }

  async #compare(): Promise<void> {
    await this.#cleanUp();
    await this.#compareAll();
    for (let count = 0; count < 3; count++) await this.#compareList();
    await this.#compareCounts();
    await this.#compareActor(this.#dice.pick(KEYS));
  }

  async #compareAll(): Promise<void> {
    const model = this.#model;
    const listed = await this.#call(this.#tree.cluster.list(SUPERVISOR));
    const paths = listed.map(({ path }) => path);
    expectEqual('retention', 'the stored actors', paths, model.keys.map(pathOf));
    expectEqual(
      'age',
      'the list of all actors',
      listed.map(({ state, sinceMs }) => [state, minuteOf(sinceMs)]),
      model.keys.map((key) => [model.labelOf(key), minuteOf(model.changedAtMs(key))]),
    );

    const metrics: string = await this.#call(this.#tree.metrics());
    const samples = metrics.matchAll(/^mesh_keyed_actors\{.*state="(.*)"\} (\d+)$/gm);
    const found = Object.fromEntries(samples.map(([, state, count]) => [state, Number(count)]));
    expectEqual('metrics', 'the actors by state', found, this.#countsOf(model.keys));
  }

  #countsOf(keys: readonly string[]): Record<string, number> {
    const groups = Map.groupBy(keys, this.#model.labelOf);
    return Object.fromEntries(groups.entries().map(([state, { length }]) => [state, length]));
  }

  async #compareList(): Promise<void> {
    const { query, filter, keys } = this.#anySelection();
    const listed = await this.#call(this.#tree.cluster.list(SUPERVISOR, filter));
    expectEqual(
      'age',
      `the list for ${JSON.stringify(filter)}`,
      listed.map(({ path, sinceMs }) => [path, minuteOf(sinceMs)]),
      keys.map((key) => [pathOf(key), minuteOf(this.#model.enteredAtMs(key, query))]),
    );
  }

  async #compareCounts(): Promise<void> {
    const { filter, keys } = this.#anySelection({ mayHaveField: false });
    const counts = await this.#call(this.#tree.cluster.count(SUPERVISOR, filter));
    const found = Object.fromEntries(counts.map(({ state, actors }) => [state, actors]));
    expectEqual('age', `the counts for ${JSON.stringify(filter)}`, found, this.#countsOf(keys));
  }

  async #compareActor(key: string): Promise<void> {
    const [model, { cluster }] = [this.#model, this.#tree];
    if (model.keys.includes(key)) {
      const { state, snapshot } = await this.#call(cluster.get(pathOf(key)));
      const expected = [model.labelOf(key), model.tagOf(key)];
      expectEqual('show', `the actor ${key}`, [state, snapshot.context.tag], expected);
    }

    const entries = await this.#call(cluster.events(pathOf(key), { limit: 1000 }));
    expectEqual(
      'log',
      `the log of ${key}`,
      entries
        .filter(({ from }) => from === 'send' || from === 'ask')
        .map(({ atMs, from, event }) => [minuteOf(atMs), from, event]),
      model
        .loggedOf(key)
        .map(({ atMs, input }) => [
          minuteOf(atMs),
          input.way === 'ask' ? 'ask' : 'send',
          input.event,
        ]),
    );
  }
}

/** Resolves with the situations that the seed has reached, and with the first broken rule. */
export async function runHistorySeed(seed: number, database: Database) {
  await using world = new World(database);
  const history = new History(seed, world);
  const violation = await history.play().catch((error: Error) => error);
  return { reached: history.reached, trace: history.trace, violation };
}
