/** Plays the history of one seed, and checks the rules in `../README.md`. */
import { isDeepStrictEqual } from 'node:util';
import { seeded } from '../../support/seeded.ts';
import { finish, resetClock, runFor, sleep } from '../commands/virtual-time.ts';
import { BUFFERING, GATES, PROXIES } from './proxies.ts';
import {
  CONTEXT,
  EDITS,
  EVENTS,
  NOBODIES,
  OUTSIDER,
  PATH,
  USER_KINDS,
  beginAnew,
  endsWhenEmpty,
  machine,
  mayPlay,
  nameOf,
  viewOf,
} from './quiz.ts';
import { World } from './world.ts';

const STEPS = 25;
const NAMES = ['ann', 'bob', 'cat'];
const KEEP_IDLE_MS = 3000;
/** Longer than two silent streams in a row, and shorter than the default `recheckMs`. */
const SETTLE_MS = 100_000;
const CHECK_MS = 500;
/** From this seed on, `view` or `allow` changes its argument for one user. */
const FIRST_EDITING_SEED = 100_000;
const INITIAL = { status: 'active', value: 'asking', context: CONTEXT };

/** The time that views have used. The program adds it to `performance.now()`. */
export const work = { ms: 0 };

export class History {
  readonly trace: string[] = [];
  readonly reached = new Set<string>();
  readonly broken = new Map<string, string>();
  readonly #random;
  readonly #mode;
  readonly #releases;
  readonly #world;
  readonly #setup;
  readonly #browsers;
  readonly #pages = new Set();
  readonly #pending = new Set();
  readonly #faults: Promise<unknown>[] = [];
  /** Each acknowledged token, with the number of replacements before it was sent. */
  readonly #acknowledged = new Map();
  /** Counts the moments from which the actor may have been deleted or started again. */
  #replacements = 0;
  /** The tokens of each page, in the order of its calls of `send`. */
  readonly #sent = new Map();
  #tokens = 0;
  #isViewBroken = false;
  /** Whether an outage has delayed the end of the actor to an unknown moment. */
  #mayEndLater = false;

  constructor(seed: number, mode: string, releases) {
    resetClock();
    Math.random = seeded(seed + 1);
    this.#random = seeded(seed);
    this.#mode = mode;
    this.#releases = releases;
    this.#world = new World(releases.current, this.#random);
    this.#setup = this.#drawSetup();
    if (seed >= FIRST_EDITING_SEED) this.#editInPlace();
    // With a location, the tabs of a browser share two streams, and the others poll.
    globalThis.location = this.#pick(undefined, { origin: 'http://site.test' });
    globalThis.document = Object.assign(new EventTarget(), { visibilityState: 'visible' });
    this.#browsers = NAMES.map((name, at) => ({
      origin: `http://seed-${seed}-${mode}-${at}.test`,
      proxy: this.#pick('none', this.#pick(...Object.keys(PROXIES))),
      repeats: this.#random() < 0.2,
      dropsLanguage: this.#random() < 0.15,
      session: [name, 'player'],
    }));
  }

  #pick = (...choices) => choices[Math.floor(this.#random() * choices.length)];

  #note(situation: string, details = ''): void {
    this.reached.add(situation);
    this.trace.push(`${Math.round(performance.now())} ${situation} ${details}`);
  }

  #break(rule: string, details: string): void {
    if (!this.broken.has(rule)) this.broken.set(rule, details);
  }

  #anyRelease = () =>
    this.#releases[this.#mode === 'mixed' ? this.#pick('current', 'previous') : this.#mode];

  #drawSetup() {
    const pick = this.#pick;
    const sometimes = (options) => pick({}, {}, options);
    const spec = {
      ...sometimes({ sleepAfterMs: pick(0, 300) }),
      ...sometimes({ keepIdleMs: KEEP_IDLE_MS }),
      ...sometimes({ keepFinishedMs: pick(0, 1000) }),
      ...sometimes({ keepDeadLettersMs: 0, deadLettersMax: 1 }),
      ...sometimes({ fields: { banned: ({ context }) => context.banned } }),
      ...sometimes({ log: { keepMs: 5000 } }),
      ...sometimes({ restart: 'permanent' }),
      ...sometimes({ resume: { from: 'snapshot', history: 3, parts: true } }),
      ...pick({}, sometimes({ resume: { from: 'snapshot', beginAnew } })),
    };
    const extras = { padding: pick('', '', 'é'.repeat(5000)), hasBoard: pick(false, true) };
    const viewMs = pick(0, 0, 4, 30);
    const options = {
      events: EVENTS,
      view: (context, user, state) => {
        work.ms += viewMs;
        if (this.#isViewBroken && context.answers.length % 2) throw new Error('The view fails.');
        return viewOf(context, user, state.matches('reveal'), extras);
      },
      allow: (context, user, state) => mayPlay(context, user, state.hasTag('public')),
      presence: pick(false, { graceMs: 500 }, { graceMs: 2000 }),
      recheckMs: pick(4000, 300_000, 300_000),
    };
    const userKind = pick(...Object.keys(USER_KINDS));
    const servers = pick(1, 2, 3);
    const skewMs = pick(0, 0, 5000, -5000);
    const isDisposed = spec.restart && options.presence && pick(true, false);
    if (isDisposed) this.#replacements++;
    this.#world.onlyCancels = pick(false, false, true);
    const { onlyCancels } = this.#world;
    const traits = { skewMs, isDisposed, onlyCancels };
    for (const [name, value] of Object.entries(traits)) if (value) this.reached.add(name);
    this.reached.add(`user ${userKind}`);

    this.trace.push(
      JSON.stringify({ spec, options, userKind, servers, viewMs, ...traits }, omitSchemas),
    );
    for (const option of Object.keys(spec)) this.reached.add(`option ${option}`);
    if (spec.resume?.beginAnew) this.reached.add('option beginAnew');
    if (extras.hasBoard) this.reached.add('a view with moving items');
    return {
      spec: { id: 'quiz', logic: isDisposed ? endsWhenEmpty : machine, ...spec },
      skewMs,
      options,
      users: USER_KINDS[userKind],
      servers,
      isAlone: servers === 1,
      extras,
    };
  }

  /** The callback's own result stays the same, so no rule may notice the edit. */
  #editInPlace(): void {
    const { options } = this.#setup;
    const edit = this.#pick(...Object.keys(EDITS));
    // A user's view sees what that user's `allow` has changed, and only this edit leaves it the same.
    const option = edit === 'bans' ? this.#pick('view', 'allow') : 'view';
    const editor = this.#pick(...NAMES);
    const answersMin = this.#pick(0, 2, 4);
    const callback = options[option];
    options[option] = (context, user, state) => {
      const result = callback(context, user, state);
      if (nameOf(user) !== editor || context.answers.length < answersMin) return result;
      this.reached.add(`${option} ${edit}`);
      const kept = structuredClone(result);
      EDITS[edit](context);
      return kept;
    };
  }

  #userOf = ({ session }) => session && this.#setup.users.create(...session);
  /** A server of 0.6.0 admits any object. */
  #nobody = () => (this.#mode === 'current' ? this.#pick(...NOBODIES) : undefined);
  #mayBeReplaced = () => this.#replacements > 0 || this.#setup.spec.keepIdleMs;
  #anyPage = () => this.#pick(...this.#pages);

  #track(promise): void {
    this.#pending.add(promise);
    void promise.finally(() => this.#pending.delete(promise));
  }

  #open(): void {
    const browser = this.#pick(...this.#browsers);
    const release = this.#anyRelease();
    const isBuffered = BUFFERING.includes(browser.proxy);

    const send = this.#world.fetchAs(() => this.#userOf(browser) ?? this.#nobody(), browser);
    this.reached.add(`proxy ${browser.proxy}`);
    if (browser.repeats) this.reached.add('a proxy that repeats');
    if (browser.dropsLanguage) this.reached.add('a proxy that drops a header');
    const fetch = (url, init) => {
      if (init.headers.accept?.includes('poll='))
        this.reached.add(isBuffered ? 'a poll behind a buffer' : 'a poll');
      return send(url, init);
    };
    const ref = release.connect(`${browser.origin}/1`, { fetch });
    const name = `tab ${this.#tokens++} of browser ${this.#browsers.indexOf(browser)}`;
    const page = { name, browser, release, ref };
    this.#pages.add(Object.assign(page, this.#watch(page)));
    this.#note('a tab opens', `${name} ${release.isPrevious ? 'previous' : ''} ${browser.proxy}`);
  }

  #watch({ name, release, ref }) {
    return ref.subscribe(({ refusal, context }) => {
      if (release.isPrevious || ![401, 403].includes(refusal?.status)) return;
      this.reached.add('a refused page');
      if (context !== undefined) this.#break('signed-out', `${name} keeps its context`);
    });
  }

  /** Resolves with the receipt, or with nothing. */
  async #send(page, type: string) {
    const token = `token-${this.#tokens++}`;
    const replacements = this.#replacements;
    this.#note(`a page sends ${type}`, `${page.name} ${token}`);
    this.#sent.set(page, [...(this.#sent.get(page) ?? []), token]);
    // A refused event is not acknowledged, so no rule applies to it.
    const receipt = await page.ref.send({ type, token }).catch(() => undefined);
    if (!receipt || type !== 'answer') return receipt;

    this.#acknowledged.set(token, replacements);
    if (receipt.isBehind || page.ref.getSnapshot().context?.tokens.includes(token)) return receipt;
    // The actor may have been replaced since the event was applied.
    const answers = (await this.#world.stored())?.context?.answers ?? [];
    if (!answers.some((answer) => answer.token === token)) return receipt;

    // An actor's first revision comes from its server's clock.
    if (this.#setup.skewMs && this.#mayBeReplaced()) this.#note('a successor has a lower revision');
    else this.#break('own-step', `${page.name} does not show ${token}`);
    return receipt;
  }

  /** A client without `connect`, which counts its events from 1 and repeats some of them. */
  async #post(user: string, id: number, type = 'answer'): Promise<void> {
    const token = `${user}-${id}`;
    const init = {
      method: 'POST',
      headers: { 'idempotency-key': String(id) },
      body: JSON.stringify({ type, token }),
    };
    const replacements = this.#replacements;
    const fetch = this.#world.fetchAs(() => user);

    for (let tries = 0; tries < 5; tries++, await sleep(200)) {
      const { status = 500 } = await fetch('http://raw.test/1', init).catch(() => ({}));
      if (status === 422 && type === 'answer')
        this.#break('own-ids', `${token} is refused because of another event`);
      if (status === 200 && type === 'answer' && user !== OUTSIDER)
        if (!this.#acknowledged.has(token)) this.#acknowledged.set(token, replacements);
      if (status < 500) return;
    }
  }

  /** Another event follows at once, so that a process may never see the actor missing. */
  async #replace(isReplaced: (stored) => boolean, withinMs: number): Promise<void> {
    this.#replacements++;
    for (let ms = 0; ms < withinMs && !isReplaced(await this.#world.stored()); ms += 20)
      await runFor(20);
    if (isReplaced(await this.#world.stored())) this.#note('the actor has ended');
    else this.#mayEndLater = true;
    this.#replacements++;
    const [page, chance] = [this.#anyPage(), this.#random()];
    if (chance < 0.4) this.#tell({ type: 'next' });
    else if (chance < 0.8 && page) this.#track(this.#send(page, 'answer'));
  }

  #tell = (event) => this.#world.operate((tree) => tree.sendDurably(PATH, event));

  /** Starts a fault, and ends it while later steps run. */
  #lasting(ms: number, end: () => unknown): void {
    this.#faults.push(sleep(ms).then(end));
  }

  #setVisibility(visibilityState: string): void {
    Object.assign(document, { visibilityState }).dispatchEvent(new Event('visibilitychange'));
  }

  /** Each step with its weight. */
  readonly #steps = {
    open: [3, () => this.#open()],
    close: [
      1,
      (page) => {
        page?.unsubscribe();
        this.#pages.delete(page);
      },
    ],
    send: [
      6,
      (page) => page && this.#track(this.#send(page, this.#pick('answer', 'answer', 'next'))),
    ],
    burst: [
      0.7,
      (page) => {
        for (let n = 0; page && n < 5; n++) this.#track(this.#send(page, 'answer'));
      },
    ],
    remount: [
      1,
      (page) => {
        page?.unsubscribe();
        this.#lasting(this.#pick(0, 30, 3000), () => {
          if (!this.#pages.has(page)) return;
          page.unsubscribe();
          Object.assign(page, this.#watch(page));
        });
      },
    ],
    hide: [
      0.7,
      () => {
        const isFrozen = this.#pick(true, false);
        this.#setVisibility('hidden');
        if (isFrozen) document.dispatchEvent(new Event('freeze'));
        this.#lasting(this.#pick(100, 3000), () => {
          if (isFrozen) document.dispatchEvent(new Event('resume'));
          this.#setVisibility('visible');
        });
      },
    ],
    gate: [
      1,
      () => {
        const browser = this.#pick(...this.#browsers);
        const name = this.#pick(...Object.keys(GATES));
        this.#note(`gate ${name}`, browser.origin);
        browser.gate = GATES[name];
        this.#lasting(this.#pick(300, 4000), () => (browser.gate = undefined));
      },
    ],
    'slow middleware': [
      0.3,
      () => {
        const browser = Object.assign(this.#pick(...this.#browsers), { lookupMs: 4000 });
        this.#lasting(12_000, () => (browser.lookupMs = 0));
      },
    ],
    'reacting subscriber': [
      1,
      (page) => {
        const reaction = this.#pick('send', 'reconnect');
        const once = page?.ref.subscribe(() => {
          once.unsubscribe();
          if (reaction === 'send') this.#track(this.#send(page, 'answer'));
          else page.ref.reconnect();
        });
        this.#lasting(3000, () => once?.unsubscribe());
      },
    ],
    sleep: [
      0.3,
      () => {
        const browser = this.#pick(...this.#browsers);
        for (const response of this.#world.responses)
          if (response.route === browser) response.isSilent = response.isHalfOpen = true;
        this.#lasting(2000, () => this.#setVisibility('visible'));
      },
    ],
    'failing view': [
      0.5,
      () => {
        this.#isViewBroken = true;
        this.#lasting(2000, () => (this.#isViewBroken = false));
      },
    ],
    'lost results': [
      0.7,
      () => {
        // A single server embeds its database.
        if (this.#setup.isAlone) return;
        const server = Object.assign(this.#world.anyServer(), { lostResults: 0.3 });
        this.#lasting(3000, () => (server.lostResults = 0));
      },
    ],
    'database outage': [
      0.5,
      () => {
        const server = Object.assign(this.#world.anyServer(), { isCutOff: true });
        this.#lasting(this.#pick(300, 3000, 7000), () => (server.isCutOff = false));
      },
    ],
    'sign-in': [
      4,
      () => {
        const session = [this.#pick(...NAMES), this.#pick('player', 'host')];
        this.#pick(...this.#browsers).session = this.#pick(session, session, session, undefined);
      },
    ],
    'shared ID': [
      2,
      () => {
        const id = this.#pick(1, 2);
        if (this.#random() < 0.3) this.#track(this.#post('zed', id, 'crash'));
        for (const user of [...NAMES, OUTSIDER])
          if (this.#random() < 0.7) this.#track(this.#post(user, id));
      },
    ],
    ban: [1, () => this.#tell({ type: 'ban', name: this.#pick(...NAMES, OUTSIDER) })],
    'queued ban': [
      0.7,
      async (page) => {
        if (!page?.browser.session) return;
        this.#world.operate((tree) => tree.cluster.pause(PATH));
        await runFor(1200);
        this.#tell({ type: 'ban', name: page.browser.session[0] });
        await runFor(100);
        this.#track(this.#send(page, 'answer'));
        await runFor(500);
        this.#world.operate((tree) => tree.cluster.resume(PATH));
      },
    ],
    cut: [1, () => this.#pick(...this.#world.responses)?.cut()],
    silence: [0.3, () => ((this.#pick(...this.#world.responses) ?? {}).isSilent = true)],
    restart: [
      1,
      async () => {
        await this.#world.stop(this.#world.anyServer(), this.#pick(true, false));
        await runFor(this.#pick(0, 1500));
        await this.#world.start(this.#anyRelease(), this.#setup);
      },
    ],
    pause: [
      0.3,
      async () => {
        this.#world.operate((tree) => tree.cluster.pause(PATH));
        await runFor(2500);
        this.#world.operate((tree) => tree.cluster.resume(PATH));
      },
    ],
    delete: [
      0.4,
      () => {
        // If the actor is missing now, the command may still delete its successor.
        const onDeleted = () => (this.#note('a deletion has ended'), this.#replacements++);
        this.#world.operate((tree) => tree.cluster.delete(PATH).finally(onDeleted));
        return this.#replace((stored) => !stored, 5000);
      },
    ],
    idle: [0.7, () => this.#setup.spec.keepIdleMs && this.#replace((stored) => !stored, 6000)],
    finish: [
      0.4,
      () => {
        const { restart, resume } = this.#setup.spec;
        if (!restart && !resume?.beginAnew && this.#random() < 0.6) return undefined;
        this.#tell({ type: 'finish' });
        return this.#replace((stored) => stored?.status === 'done', 5000);
      },
    ],
  };

  async #step(): Promise<void> {
    const steps = Object.entries(this.#steps);
    let left = this.#random() * steps.reduce((sum, [, [weight]]) => sum + weight, 0);
    const [name, [, run]] = steps.find(([, [weight]]) => (left -= weight) < 0);
    const page = this.#anyPage();
    this.#note(`step ${name}`, name === 'close' ? page?.name : '');
    await run(page);
    await runFor(this.#pick(0, 10, 100, 600));
  }

  /** What a page must show, computed from the stored snapshot and the browser's session. */
  #expected({ browser }, { status, value, context }) {
    const { extras } = this.#setup;
    const user = this.#userOf(browser);
    const isReveal = value === 'reveal';
    if (!user || !mayPlay(context, user, isReveal)) return undefined;
    return { status, value, context: viewOf(context, user, isReveal, extras) };
  }

  #faultOfPage(page, stored): string | undefined {
    const { connection, status, value, context } = page.ref.getSnapshot();
    if (connection === 'closed' && !this.#setup.spec.restart && status === 'done') return undefined;
    if (!stored.context)
      return status === 'done' || !page.browser.session ? undefined : `${page.name} is not done`;

    const expected = this.#expected(page, stored);
    if (!expected)
      return connection === 'refused' ? undefined : `${page.name} is ${connection}, not refused`;
    if (connection !== 'live') return `${page.name} is ${connection}`;

    const shown = { status, value, context };
    const [is, must] = [shown, expected].map((one) => JSON.stringify(one, printable));
    // Only the text shows the order of keys.
    if (isDeepStrictEqual(shown, expected) && is === must) return undefined;
    return `${page.name} shows ${is} instead of ${must}`;
  }

  #faultOfPresence({ status, context }): string | undefined {
    const { identity } = this.#setup.users;
    if (!this.#setup.options.presence || status === 'done') return undefined;

    const present = new Set();
    for (const { isJoin, user } of context.visits) {
      if (isJoin && present.has(identity(user))) return `${identity(user)} has joined twice`;
      if (!isJoin && !present.has(identity(user))) {
        if (!this.#mayBeReplaced()) return `${identity(user)} has left without a join`;
        // The actor was replaced while the `mesh.left` was on its way.
        this.#note('a successor gets a leave');
      }
      if (isJoin) present.add(identity(user));
      else present.delete(identity(user));
    }
    const live = [...this.#pages].filter(({ ref }) => ref.getSnapshot().connection === 'live');
    const connected = new Set(
      live.map(({ browser }) => browser.session && identity(this.#userOf(browser))),
    );
    if (isDeepStrictEqual(present, connected)) return undefined;
    return `[${[...present].join()}] are present, and [${[...connected].join()}] are connected`;
  }

  /** Makes a page send an event or renew its stream. A send alone must show the sender's view. */
  async #probe(page): Promise<void> {
    const type = this.#pick('answer', 'ignored', 'invalid', 'renewal');
    if (type === 'renewal') {
      this.#note('a renewal', page.name);
      if (this.#setup.options.recheckMs > SETTLE_MS) page.ref.reconnect();
      return;
    }

    const before = page.ref.getSnapshot().context?.me;
    const receipt = await finish(this.#send(page, type), 'A send');
    const { connection, context } = page.ref.getSnapshot();
    if (!receipt || receipt.isBehind || connection !== 'live') return;

    const { me } = viewOf(INITIAL.context, this.#userOf(page.browser));
    if (before && before !== me) this.#note('a send as another user');
    if (context.me !== me)
      this.#break('sender', `${page.name} sent as ${me}, showing ${context.me}`);
  }

  /** Waits until the pages and the presence are right in two checks in a row. */
  async #settle(): Promise<void> {
    let faults;
    for (let ms = 0, passed = 0; ms < SETTLE_MS && passed < 2; ms += CHECK_MS) {
      await runFor(CHECK_MS);
      const stored = (await this.#world.stored()) ?? INITIAL;
      // An actor that expires again would hide what its predecessor has left wrong.
      if (this.#setup.spec.keepIdleMs && stored.status === 'active')
        this.#tell({ type: 'ignored' });

      const ofPages = [...this.#pages].map((page) => this.#faultOfPage(page, stored));
      faults = { 'true-view': ofPages.find(Boolean), presence: this.#faultOfPresence(stored) };
      passed = faults['true-view'] || faults.presence ? 0 : passed + 1;
    }

    if (faults['true-view']) this.#break('true-view', faults['true-view']);
    else if (faults.presence) this.#break('presence', faults.presence);
  }

  async #checkEvents(): Promise<void> {
    const stored = await this.#world.stored();
    const tokens = stored?.context?.answers.map(({ token }) => token) ?? [];
    for (const [at, token] of tokens.entries()) {
      if (tokens.indexOf(token) < at) this.#break('once', `${token} was applied twice`);
      if (token.startsWith(OUTSIDER)) this.#break('allowed', `${token} was applied`);
    }
    for (const { token, isForbidden, isMarked } of stored?.context?.answers ?? []) {
      if (isMarked) this.#break('allowed', `${token} has a field of the library`);
      // A server of 0.6.0 asks `allow` only when an event arrives.
      if (isForbidden && this.#mode === 'current')
        this.#break('allowed', `${token} was applied after its user's ban`);
    }
    for (const [{ name }, sent] of this.#sent) {
      // A deletion forgets the event IDs, so a late copy of an earlier event reaches the successor.
      const known = sent.filter((token) => this.#acknowledged.get(token) === this.#replacements);
      const places = tokens.map((token) => known.indexOf(token)).filter((at) => at >= 0);
      if (places.some((place, at) => place < places[at - 1]))
        this.#break('order', `the events of ${name} were applied in the order ${places.join()}`);
    }
    if (NAMES.filter((name) => tokens.includes(`${name}-1`)).length > 1)
      this.reached.add('two users with one ID');

    // These actors can be replaced at any time.
    const { keepIdleMs, restart, resume } = this.#setup.spec;
    if (this.#mayEndLater) return;
    if (keepIdleMs || !stored || ((restart || resume?.beginAnew) && this.#replacements > 0)) return;
    for (const [token, replacements] of this.#acknowledged) {
      if (tokens.includes(token) || replacements < this.#replacements) continue;
      if (token.startsWith('token')) this.#break('once', `${token} is lost`);
      else this.#break('own-ids', `${token} is lost`);
    }
  }

  async play(): Promise<void> {
    const world = this.#world;
    try {
      for (let n = 0; n < this.#setup.servers; n++)
        await world.start(this.#anyRelease(), this.#setup);
      for (let n = 0; n < 3; n++) this.#open();
      world.losses = this.#pick(0, 0.05, 0.2);
      for (let step = 0; step < STEPS; step++) await this.#step();

      world.losses = 0;
      await finish(Promise.all(this.#faults), 'The faults');
      world.operate((tree) => tree.cluster.resume(PATH));
      while (this.#pending.size > 0) await finish(Promise.all(this.#pending), 'The traffic');
      for (const page of this.#pages) await this.#probe(page);
      await this.#settle();
      await this.#checkEvents();
    } catch (error) {
      this.#break('error', error.stack);
    }

    for (const page of this.#pages) page.unsubscribe();
    await runFor(10);
    world.close();
  }
}

const omitSchemas = (key, value) => (key === 'events' ? undefined : value);
function printable(key, value) {
  if (value instanceof Map || value instanceof Set) return [...value];
  return key === 'padding' ? value.length : value;
}
