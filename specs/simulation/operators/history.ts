/** Plays one generated history on a tree and on the oracle, and compares them after each move. */
import { isDeepStrictEqual, inspect } from 'node:util';
import { keyed } from '../../../runtime/actors.ts';
import { applyTo, selectionOf } from '../../../runtime/library/storage/keyed/selection.ts';
import { WeightedDice } from '../releases/grammar/dice.ts';
import {
  DAY_MS,
  HOUR_MS,
  MINUTE_MS,
  MOVES,
  SUFFIXES,
  TAGS,
  generate,
  machineOf,
  withSuffix,
  type Node,
} from './machine.ts';
import { Model, type Retention, type Way } from './model.ts';
import { World, type Database } from './world.ts';

const ROUNDS = 14;
const KEYS = ['0', '1', '2', '3', '4'];
/** Prefixes of each other, and the special characters of `LIKE`, in the order of their code points. */
const ODD_KEYS = ['%', 'A_', 'Ab', 'a', 'a\\ é'];
const ROOT = 'app';
const SUPERVISOR = `${ROOT}/case`;
/** Their paths sort just before and after those of the supervisor's actors. */
const NEIGHBOURS = ['case-', 'case0'];
const WAYS: readonly Way[] = ['send', 'sendDurably', 'ask'];
/** Moves happen on the hour, and timers fire on the minute. So no age is ever at a limit. */
const PERIODS_MS = [HOUR_MS, 3 * HOUR_MS, DAY_MS, 20 * DAY_MS].map((ms) => ms + MINUTE_MS / 2);
const USERS_OWN_REPLY_TO = ['ops@example.com', 'https://example.com/hook', ['a@example.com'], null];

/** Each history has some of these, except those up to `PLAIN_SEEDS`, which specs pin. */
const FEATURES = [
  'longPause',
  'downtime',
  'oddKeys',
  'neighbours',
  'pages',
  'deleteOne',
  'renames',
  'editedField',
  'repair',
  'idleness',
  'confirmation',
] as const;
const PLAIN_SEEDS = 50;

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
  readonly #root: Node;
  readonly #features: ReadonlySet<(typeof FEATURES)[number]>;
  readonly #keys: readonly string[];
  readonly #keepIdleMs: number;
  /** The requests with an id that have been answered. */
  readonly #answered = [];
  #tree;
  #hasFields = false;
  #hasSeveralValues = false;
  #suffix: string | undefined;
  #ids = 0;
  /** A release, a command or a repeated request may wake an actor, which then gets a full idle period. */
  #disturbedAtMs = 0;

  constructor(seed: number, world: World) {
    this.#dice = new WeightedDice(seed);
    this.#world = world;
    this.#root = generate(this.#dice);
    this.#model = new Model(this.#root, world.clock);

    this.#features = new Set(FEATURES.filter(() => seed > PLAIN_SEEDS && this.#dice.chance(0.5)));
    this.#keys = this.#features.has('oddKeys') ? ODD_KEYS : KEYS;
    this.#keepIdleMs = this.#features.has('idleness') ? this.#dice.pick(PERIODS_MS) : Infinity;
  }

  async play(): Promise<void> {
    try {
      await this.#release();
      for (const path of this.#neighbourPaths)
        await this.#call(this.#tree.sendDurably(path, { type: 'tag', tag: TAGS[1] }));

      for (let round = 0; round < ROUNDS; round++) {
        await this.#passTime();
        const move = this.#dice.weighted({
          events: 8,
          release: 3,
          delete: 1,
          pause: 1,
          retry: 2,
          ...(this.#features.has('longPause') && { pauseForLong: 4, resume: 2 }),
          ...(this.#features.has('deleteOne') && { deleteOne: 3, late: 4, replay: 3 }),
          ...(this.#features.has('confirmation') && { deleteConfirmed: 3 }),
          ...(this.#features.has('repair') && { repair: 2 }),
        });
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
    deleteConfirmed: () => this.#deleteConfirmed(),
    pause: () => this.#pause(),
    retry: () => this.#retryRequest(),
    pauseForLong: () => this.#withActor((key) => this.#pauseForLong(key)),
    resume: () => this.#resumeAll(),
    deleteOne: () => this.#withActor((key) => this.#deleteOne(key)),
    late: () => this.#withActor((key) => this.#sendLate(key)),
    replay: () => this.#replay(),
    repair: () => this.#withActor((key) => this.#repair(key)),
  };

  get #neighbourPaths(): string[] {
    return this.#features.has('neighbours')
      ? NEIGHBOURS.map((id) => `${ROOT}/${id}/${this.#keys[0]}`)
      : [];
  }

  #named = (text: string): string => withSuffix(text, this.#suffix ?? '');

  #labelOf = (key: string): string => this.#named(this.#model.labelOf(key));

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
      if (this.#features.has('downtime')) await this.#stayDown();
    }

    const retention: Retention = {
      keepFinishedMs: dice.pick([...PERIODS_MS, Infinity]),
      keepLogMs: dice.pick([...PERIODS_MS, Infinity, undefined]),
    };
    const sleepAfterMs = dice.pick([0, 2 * MINUTE_MS, Infinity]);
    this.#hasFields = dice.chance(0.7);
    this.#hasSeveralValues = this.#features.has('editedField') && dice.chance(0.5);
    const suffix = this.#features.has('renames') ? dice.pick(SUFFIXES) : undefined;
    if (suffix !== this.#suffix && this.#model.keys.length > 0) this.reached.add('renamed states');
    this.#suffix = suffix;
    const shown = { ...retention, sleepAfterMs, suffix, keepIdleMs: this.#keepIdleMs };
    this.trace.push(`release ${inspect(shown, { breakLength: 200 })}`);

    const logic = machineOf(this.#root, { suffix });
    const tag = this.#hasSeveralValues
      ? ({ context }) => [context.tag, context.tag.length]
      : ({ context }) => context.tag;
    const own = keyed({
      id: 'case',
      logic,
      keepIdleMs: this.#keepIdleMs < Infinity ? this.#keepIdleMs : undefined,
      sleepAfterMs,
      keepDeadLettersMs: Infinity,
      keepFinishedMs: retention.keepFinishedMs,
      ...(retention.keepLogMs && { log: { keepMs: retention.keepLogMs } }),
      ...(this.#hasFields && { fields: { tag } }),
    });
    const neighbours = NEIGHBOURS.map((id) => keyed({ id, logic, fields: { tag } }));
    const spec = {
      id: ROOT,
      children: [own, ...(this.#features.has('neighbours') ? neighbours : [])],
    };
    this.#disturbedAtMs = this.#world.clock.now();
    this.#model.release(retention);
    const options = { logger: () => {}, checkRelease: false };
    this.#tree = await this.#world.storage.start(spec, options);
  }

  async #stayDown(): Promise<void> {
    const model = this.#model;
    this.trace.push('no process runs');
    model.shutDown();
    await this.#passTime();
    if (model.keys.some(model.hasOverdueTimer))
      this.reached.add('a timer that is due in a downtime');
  }

  /** A read runs the cleanup if it is due. */
  async #cleanUp(): Promise<void> {
    await this.#call(this.#tree.read(pathOf('none')));
    this.#model.cleanUp();
    if (this.#keepIdleMs < Infinity) await this.#followIdleExpiry();
  }

  /** An idle actor stays for the period after its last event, and at most for that after a disturbance. */
  async #followIdleExpiry(): Promise<void> {
    const model = this.#model;
    const listed = await this.#call(this.#tree.cluster.list(SUPERVISOR));
    for (const key of model.keys) {
      const isGone = listed.every(({ path }) => path !== pathOf(key));
      const sinceMs = Math.max(model.idleSinceMs(key), isGone ? 0 : this.#disturbedAtMs);
      if (!this.#isOlder(sinceMs, this.#keepIdleMs)) continue;
      model.expire(key);
      this.reached.add('an idle actor that expires');
    }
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
      const key = dice.pick(this.#keys);
      // A paused actor answers nothing.
      const way = dice.pick(this.#model.isPaused(key) ? (['send'] as const) : WAYS);
      if (this.#model.isFinished(key)) continue;
      const event = this.#anyEvent(way);
      // The events that are queued behind it would become dead letters.
      if (this.#model.isPaused(key) && event.type === 'finish') continue;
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
    const model = this.#model;
    if (this.#keepIdleMs < Infinity) await this.#cleanUp();
    const open = this.#answered.filter(
      ([key]) => model.keys.includes(key) && !model.isFinished(key) && !model.isPaused(key),
    );
    if (open.length === 0) return;

    const [key, event, way, id] = this.#dice.pick(open);
    this.trace.push(`${way} ${key} again with ${id}`);
    const { isDuplicate = true } = await this.#call(this.#send(key, event, way, id));
    this.reached.add(isDuplicate ? 'a repeated request' : 'an expired id');
    if (!isDuplicate) this.#model.send(key, event, way);
    this.#disturbedAtMs = this.#world.clock.now();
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

    const group = { supervisor: SUPERVISOR, state: this.#named(textOf(query)), olderThanMs };
    this.trace.push(`delete ${JSON.stringify(group)}`);
    const { applied } = await this.#call(this.#tree.cluster.delete(group));
    expectEqual('delete', 'the number of deleted actors', applied, old.length);
    for (const key of old) model.delete(key);
  }

  /** The actors move on while the operator reads the count. */
  async #deleteConfirmed(): Promise<void> {
    await this.#cleanUp();
    const [model, { cluster }, query] = [this.#model, this.#tree, this.#anyQuery()];
    const matching = () => model.keys.filter((key) => model.isIn(key, query));
    const target = { supervisor: SUPERVISOR, state: this.#named(textOf(query)) };
    const bulk = { command: 'delete', target } as const;
    this.trace.push(`count ${JSON.stringify(target)}`);
    const only = await this.#call(selectionOf(cluster, bulk));
    expectEqual('confirm', 'the counted actors', only, matching().map(pathOf));

    await this.#sendEvents();
    const confirmed = matching().filter((key) => only.includes(pathOf(key)));
    if (confirmed.length < matching().length) this.reached.add('a match after the count');
    this.trace.push('confirm the deletion');
    const report = await this.#call(applyTo(cluster, bulk, { only }));
    const applied = confirmed.length;
    expectEqual('confirm', 'the report', report, {
      applied,
      skipped: only.length - applied,
      queued: 0,
    });
    for (const key of confirmed) model.delete(key);
  }

  /** Finishes an actor, and sends it an event that becomes a dead letter. */
  async #sendLate(key: string): Promise<void> {
    const model = this.#model;
    if (model.isPaused(key)) return;
    this.trace.push(`finish ${key}, and send it a late event`);
    if (!model.isFinished(key)) {
      model.send(key, { type: 'finish' }, 'sendDurably');
      await this.#call(this.#send(key, { type: 'finish' }, 'sendDurably'));
    }

    const event = { type: 'tag', tag: this.#dice.pick(TAGS) };
    model.deadLetters.push([key, { event, way: 'send' }]);
    await this.#call(this.#send(key, event, 'send'));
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
    for (const key of keys) this.#model.pause(key);
    expectEqual('pause', 'the paused actors', paths, this.#pausedKeys.map(pathOf));
    await this.#resumeAll();
  }

  get #pausedKeys(): string[] {
    return this.#model.keys.filter(this.#model.isPaused);
  }

  async #withActor(command: (key: string) => Promise<void>): Promise<void> {
    await this.#cleanUp();
    const paused = this.#pausedKeys;
    const keys = paused.length > 0 && this.#dice.chance(0.6) ? paused : this.#model.keys;
    if (keys.length > 0) await command(this.#dice.pick(keys));
  }

  async #pauseForLong(key: string): Promise<void> {
    this.trace.push(`pause ${key}`);
    await this.#call(this.#tree.cluster.pause(pathOf(key)));
    this.#model.pause(key);
    await this.#sendEvents();
  }

  async #resumeAll(): Promise<void> {
    await this.#cleanUp();
    const [model, keys] = [this.#model, this.#pausedKeys];
    if (keys.some(model.hasOverdueTimer)) this.reached.add('a timer that is due in a pause');
    if (keys.some((key) => model.queueOf(key).length > 0)) this.reached.add('queued in a pause');

    this.trace.push('resume all');
    const group = { supervisor: SUPERVISOR, suspended: true };
    const { applied } = await this.#call(this.#tree.cluster.resume(group));
    expectEqual('pause', 'the number of resumed actors', applied, keys.length);
    if (keys.some(model.isFinished)) this.reached.add('a finished actor that is paused');
    for (const key of keys) model.resume(key);
    this.#disturbedAtMs = this.#world.clock.now();
    // The cleanup runs at most once a minute.
    if (this.#features.has('longPause')) await this.#passTime();
  }

  /** The actor's event ids are deleted too, so an old request starts a new actor. */
  async #deleteOne(key: string): Promise<void> {
    this.trace.push(`delete ${key}`);
    if (this.#model.deadLetters.some(([one]) => one === key))
      this.reached.add('a deleted dead letter');
    await this.#call(this.#tree.cluster.delete(pathOf(key)));
    this.#model.delete(key);
    if (this.#dice.chance(0.5)) return this.#replay();

    const request = this.#answered.findLast(([other]) => other === key);
    if (!request) return;
    const [, event, way, id] = request;
    this.trace.push(`${way} ${key} again with ${id}`);
    this.reached.add('an id of a deleted actor');
    this.#model.send(key, event, way);
    await this.#call(this.#send(key, event, way, id));
  }

  async #replay(): Promise<void> {
    await this.#cleanUp();
    const model = this.#model;
    const [key] = model.deadLetters.find(([one]) => !model.isFinished(one)) ?? [];
    if (key === undefined) return;

    this.trace.push(`replay ${key}`);
    this.reached.add('a replayed dead letter');
    await this.#call(this.#tree.cluster.replay(pathOf(key)));
    for (const [one, { event, way }] of model.deadLetters)
      if (one === key) model.send(key, event, way);
    model.deadLetters = model.deadLetters.filter(([one]) => one !== key);
  }

  /** Edits the context, which changes the field and no age. */
  async #repair(key: string): Promise<void> {
    if (this.#model.isFinished(key)) return;
    const [{ cluster }, tag] = [this.#tree, this.#dice.pick(TAGS)];
    this.trace.push(`repair ${key} with ${tag}`);
    this.reached.add('a repaired context');

    const shown = await this.#call(cluster.get(pathOf(key)));
    shown.snapshot.context.tag = tag;
    await this.#call(cluster.repair(pathOf(key), shown));
    this.#model.repair(key, tag);
    this.#disturbedAtMs = this.#world.clock.now();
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
    // No two tags have the same length.
    const where = tag && { tag: this.#hasSeveralValues && dice.chance(0.5) ? tag.length : tag };
    if (typeof where?.tag === 'number' && keys.length > 0)
      this.reached.add('a second value of a field');
    const filter = { state: this.#named(textOf(query)), olderThanMs, ...(where && { where }) };
    return { query, filter, keys };
  }

  async #compare(): Promise<void> {
    await this.#cleanUp();
    await this.#compareAll();
    for (let count = 0; count < 3; count++) await this.#compareList();
    await this.#compareCounts();
    await this.#compareActor(this.#dice.pick(this.#keys));
    if (this.#features.has('oddKeys')) await this.#compareFound();
    if (this.#features.has('deleteOne')) await this.#compareDeadLetters();
  }

  /** Reads all rows at once, or a few at a time. */
  async #allPages(read, cursor: 'path' | 'seq') {
    if (!this.#features.has('pages')) return this.#call(read({ limit: 1000 }));
    const limit = this.#dice.between(1, 4);
    const rows = [];
    for (;;) {
      const page = await this.#call(read({ limit, after: rows.at(-1)?.[cursor] }));
      if (rows.length > 0 && page.length > 0) this.reached.add('a second page');
      rows.push(...page);
      if (page.length < limit) return rows;
    }
  }

  async #compareFound(): Promise<void> {
    const text = this.#dice.pick(ODD_KEYS).slice(0, 2);
    const found = await this.#call(this.#tree.cluster.find(text));
    const paths = [...this.#neighbourPaths, ...this.#model.keys.map(pathOf)];
    const expected = paths.filter((path) => path.split('/').at(-1).startsWith(text)).sort();
    if (expected.length > 0) this.reached.add('a key with special characters');
    expectEqual(
      'find',
      `the keys that start with ${text}`,
      found.map(({ path }) => path),
      expected,
    );
  }

  async #compareDeadLetters(): Promise<void> {
    const model = this.#model;
    const read = (page) => this.#tree.cluster.deadLetters(SUPERVISOR, page);
    const letters = await this.#allPages(read, 'seq');
    const byPath = ([a], [b]) => Number(a > b) - Number(a < b);
    expectEqual(
      'delete',
      'the dead letters',
      letters.map(({ path, event }) => [path, event]).sort(byPath),
      model.deadLetters.map(([key, { event }]) => [pathOf(key), event]).sort(byPath),
    );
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
      model.keys.map((key) => [this.#labelOf(key), minuteOf(model.changedAtMs(key))]),
    );

    const metrics: string = await this.#call(this.#tree.metrics());
    const samples = metrics.matchAll(/^mesh_keyed_actors\{.*\bcase",state="(.*)"\} (\d+)$/gm);
    const found = Object.fromEntries(samples.map(([, state, count]) => [state, Number(count)]));
    expectEqual('metrics', 'the actors by state', found, this.#countsOf(model.keys));

    for (const path of this.#neighbourPaths) {
      const { suspended, snapshot } = await this.#call(this.#tree.cluster.get(path));
      expectEqual('show', `the actor ${path}`, [suspended, snapshot.context.tag], [null, TAGS[1]]);
      this.reached.add('a neighbouring supervisor');
    }
  }

  #countsOf(keys: readonly string[]): Record<string, number> {
    const groups = Map.groupBy(keys, this.#labelOf);
    return Object.fromEntries(groups.entries().map(([state, { length }]) => [state, length]));
  }

  async #compareList(): Promise<void> {
    const { query, filter, keys } = this.#anySelection();
    const read = (page) => this.#tree.cluster.list(SUPERVISOR, { ...filter, ...page });
    const listed = await this.#allPages(read, 'path');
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
      const { state, snapshot, suspended, messages } = await this.#call(cluster.get(pathOf(key)));
      expectEqual(
        'show',
        `the actor ${key}`,
        [state, snapshot.context.tag, suspended !== null, messages?.waiting ?? 0],
        [
          this.#labelOf(key),
          model.tagOf(key),
          model.isPaused(key),
          model.queueOf(key)?.length ?? 0,
        ],
      );
    }

    const newestFirst = this.#features.has('pages') && this.#dice.chance(0.5);
    const read = (page) => cluster.events(pathOf(key), { ...page, newestFirst });
    const entries = await this.#allPages(read, 'seq');
    if (newestFirst) entries.reverse();
    expectEqual(
      'log',
      `the log of ${key}`,
      entries
        .filter(({ from }) => from === 'send' || from === 'ask')
        .filter(({ unhandled }) => !unhandled?.startsWith('dead letter'))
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
