/** Plays a history, and checks the rules in `README.md`. */
import { FOUNDERS, NAMES, type Step } from './history.ts';
import { Knowledge, type Command } from './knowledge.ts';
import type { World } from './world.ts';

/** Longer than any message lives. */
const WEEK_MS = 8 * 24 * 3_600_000;

const HOLIDAY_PAUSES = 3;

/** More keys than a message repeats. */
const BURST_KEYS = 17;

interface Message {
  readonly text: string;
  readonly by: string;
  /** The exclusions that its author knew of. */
  readonly hiddenFrom: readonly Command[];
  /** The peers that knew of its author's exclusion. */
  readonly rejectedBy: readonly (readonly [string, Command])[];
  /** The peers that had been invited by then. Empty for a message to one member. */
  readonly invited: readonly string[];
}

/** Takes a step at the first peer that can. */
async function firstOf(step: (name: string) => Promise<boolean>): Promise<boolean> {
  for (const name of NAMES) if (await step(name)) return true;
  return false;
}

export class Play {
  /** The steps that took effect. */
  readonly done: Step[] = [];
  readonly #world: World;
  readonly #facts = new Knowledge();
  readonly #messages: Message[] = [];
  readonly #backups: Record<string, Set<Command>> = {};
  /** The peers that have joined, and have neither left nor been restored since. */
  readonly #joined = new Set(['ann']);
  #isMailLost = false;

  constructor(world: World) {
    this.#world = world;
  }

  async run(steps: readonly Step[]): Promise<void> {
    const world = this.#world;
    await world.open();
    for (const name of NAMES) await world.start(name);
    await this.#command('create', 'ann');
    for (const name of FOUNDERS.slice(1)) await this.#command('invite', 'ann', name);
    await this.#gather();
    for (const name of NAMES) await this.#backUp(name);

    for (const step of steps) {
      if (world.faults.length > 0) return;
      if (await this.#step(step)) this.done.push(step);
    }

    let meeting = await this.#meet();
    if (world.faults.length === 0 && !this.#isUpgraded()) {
      for (const name of NAMES) await this.#upgrade(name);
      meeting = await this.#meet();
    }
    if (world.faults.length === 0) await this.#checkFinality(meeting);
  }

  async #step([verb, name, other]: Step): Promise<boolean> {
    const world = this.#world;
    const isOnline = world.online.has(name);
    const actions = {
      on: () => !isOnline && world.start(name),
      off: () => isOnline && world.stop(name),
      crash: () => isOnline && world.crash(name),
      lose: () => !isOnline && this.#lose(name),
      moment: () => world.moment(),
      settle: () => this.#settle(),
      gather: () => this.#gather(),
      meet: () => this.#meet(),
      join: () => this.#join(name),
      say: () => this.#say(name),
      backup: () => this.#backUp(name),
      restore: () => this.#restore(name),
      upgrade: () => this.#upgrade(name),
      reinvite: () => this.#command('invite', name, other, { isRedundant: true }),
      ban: () => this.#command('exclude', name, other, { isRedundant: true }),
      bounce: async () =>
        (await this.#command('exclude', name, other)) && this.#command('invite', name, other),
      dismiss: () => firstOf((one) => this.#dismiss(one)),
      reply: () => this.#say(name, 'reply'),
      unfriend: () => world.unfriend(name, other),
      block: () => this.#block(name, other),
      week: () => this.#loseAll(() => world.pause(WEEK_MS)),
      wipe: () => this.#loseAll(() => world.wipe()),
      replay: () => world.lie({ replays: 0.2 }),
      misdeliver: () => world.lie({ misdelivers: 0.2 }),
      refuse: () => this.#loseAll(() => world.refuse()),
      mute: () => this.#block(name, other, 'muted'),
      rejoin: () => world.members(name) !== undefined && world.run('join', name),
      whisper: () =>
        world.members(name)?.includes(other) === true && this.#say(name, 'whisper', other),
      rename: () => world.rename(name, other),
      decline: () => firstOf(async (one) => (await this.#join(one)) && this.#command('leave', one)),
      burst: () => this.#each(Array(BURST_KEYS).fill(name), 'rotate'),
      exodus: () => this.#each(world.members(name)?.filter((one) => one !== name) ?? [], 'leave'),
      side: () => world.shareSideGroup(name, other),
      skew: () => world.skew(name),
      tunnel: () => isOnline && world.withBadNetwork(name, () => this.#toggleAndSay(name, other)),
      flaky: () => world.withBadNetwork(undefined, () => this.#toggleAndSay(name, other)),
      double: () =>
        Promise.all([this.#toggle(name, other), this.#command('rotate', name), this.#say(name)]),
      torn: () => world.tear(name, () => this.#toggle(name, other)),
      holiday: () => this.#holiday(name, other),
      strangers: () => this.#estrange(name, other),
      device: () => this.#replaceDevice(name),
      namesake: () => this.#namesake(name),
      recreate: () => this.#recreate(name, other),
    };
    return (
      (await (actions[verb]?.() ?? (verb in actions || this.#command(verb, name, other)))) !== false
    );
  }

  #fail(rule: string, description: string): void {
    this.#world.faults.push([rule, description]);
  }

  #isUpgraded(): boolean {
    return NAMES.every((name) => this.#world.releases[name] === 'current');
  }

  async #command(
    verb: string,
    by: string,
    who = by,
    { isRedundant = false } = {},
  ): Promise<boolean> {
    const listed = this.#world.members(by);
    if (!listed && verb !== 'create' && verb !== 'rekey') return false;
    if (isRedundant !== (verb === (listed?.includes(who) ? 'invite' : 'exclude'))) return false;
    this.#facts.noteList(by, listed ?? []);
    if (!(await this.#world.run(verb, by, who === by ? undefined : who))) return false;

    // Inviting a member again only repeats its invitation.
    if (verb !== 'invite' || !isRedundant) this.#facts.record(verb, by, who, listed ?? []);
    if (verb === 'leave') this.#joined.delete(by);
    return true;
  }

  async #join(name: string): Promise<boolean> {
    if (this.#world.members(name) || !(await this.#world.run('join', name))) return false;
    this.#joined.add(name);
    return true;
  }

  async #say(by: string, verb = 'say', to?: string): Promise<string | false> {
    const text = `${by}-${this.#messages.length}`;
    if (!this.#world.members(by) || !(await this.#world.run(verb, by, text, to))) return false;

    const exclusions = (name: string) =>
      [...this.#facts.of[name]].filter(({ verb }) => verb === 'exclude');
    const readers = NAMES.filter((name) => name !== by);
    const rejectedBy = readers.flatMap((name) =>
      exclusions(name).flatMap((one) => (one.who === by ? [[name, one] as const] : [])),
    );
    // If the author has not heard of an invitation, the clocks decide which came first.
    const isSkewed = this.done.some(([step]) => step === 'skew');
    const invited = (isSkewed ? (this.#world.members(by) ?? []) : NAMES).filter(
      (name) => verb === 'say' && this.#facts.about(name, 'create', 'invite').length > 0,
    );
    this.#messages.push({ text, by, hiddenFrom: exclusions(by), rejectedBy, invited });
    return text;
  }

  async #backUp(name: string): Promise<void> {
    await this.#world.backUp(name);
    this.#backups[name] = new Set(this.#facts.of[name]);
  }

  async #restore(name: string): Promise<boolean> {
    for (const one of NAMES) this.#facts.noteList(one, this.#world.members(one) ?? []);
    await this.#world.stop(name);
    await this.#world.restore(name);
    this.#facts.restore(name, this.#backups[name]);
    // Only contacts repeat their messages, and only until these expire. The next greeting repairs the rest.
    this.#isMailLost ||= this.done.some(([verb]) => verb === 'unfriend' || verb === 'week');
    // A peer that lists no other current member has nobody to ask, so it also waits for that greeting.
    const others = this.#world.members(name)?.filter((one) => one !== name) ?? [];
    this.#isMailLost ||= !others.some((one) => this.#facts.isCertain(one));
    this.#joined.delete(name);
    return true;
  }

  #lose(name: string): void {
    this.#world.lose(name);
    this.#facts.unreliable.add(name);
    this.#isMailLost = true;
  }

  async #loseAll(lose: () => unknown): Promise<void> {
    await lose();
    for (const name of NAMES) this.#facts.unreliable.add(name);
    this.#isMailLost = true;
  }

  async #each(names: readonly string[], verb: string): Promise<boolean> {
    const results = [];
    for (const name of names) results.push(await this.#command(verb, name));
    return results.includes(true);
  }

  async #block(name: string, other: string, rule: 'blocked' | 'muted' = 'blocked'): Promise<void> {
    if (rule === 'blocked') this.#facts.unreliable.add(name).add(other);
    this.#isMailLost ||= rule === 'blocked';
    await this.#world.setRule(name, other, rule);
    await this.#settle();
    await this.#world.setRule(name, other, null);
  }

  /** Excludes a peer that is listed, and invites any other. */
  #toggle(by: string, who: string): Promise<boolean> {
    return this.#command(this.#world.members(by)?.includes(who) ? 'exclude' : 'invite', by, who);
  }

  async #toggleAndSay(by: string, who: string): Promise<void> {
    await this.#toggle(by, who);
    for (const name of [by, who]) await this.#say(name);
  }

  /** One peer is away for longer than its mail lives, while the others meet every few days. */
  async #holiday(name: string, other: string): Promise<void> {
    await this.#loseAll(async () => {
      for (let count = 0; count < HOLIDAY_PAUSES; count++) {
        await this.#world.pause(WEEK_MS / 2);
        for (const one of NAMES) if (one !== name) await this.#world.start(one);
        await this.#command('rotate', other);
        await this.#world.settle();
      }
    });
  }

  /** A peer and all others but one are no contacts of each other. */
  async #estrange(name: string, friend: string): Promise<void> {
    for (const other of NAMES.filter((one) => one !== name && one !== friend)) {
      await this.#world.unfriend(name, other);
      await this.#world.unfriend(other, name);
    }
  }

  /** The manual's steps for a lost device. */
  async #replaceDevice(name: string): Promise<boolean> {
    const { certain } = await this.#meet();
    const member = certain.find((one) => one !== name);
    if (member === undefined || !(await this.#command('exclude', member, name))) return false;
    await this.#gather();
    await this.#world.replaceDevice(name);
    this.#facts.of[name] = new Set();
    this.#joined.delete(name);
    await this.#command('invite', member, name);
    await this.#gather();
    for (const one of NAMES) await this.#backUp(one);
    return true;
  }

  /** An invitee has a group of the same name, which it leaves in order to join. */
  async #namesake(by: string): Promise<boolean> {
    const world = this.#world;
    const name = NAMES.find((one) => this.#facts.about(one, 'create', 'invite').length === 0);
    if (name === undefined || !world.members(by)) return false;
    await world.run('create', name);
    await this.#command('invite', by, name);
    await this.#settle();
    return world.run('leave', name);
  }

  /** All members leave, and one creates a group of the same name. */
  async #recreate(name: string, other: string): Promise<boolean> {
    const { members } = await this.#meet();
    const isSplit = NAMES.some((one) => !members.has(one) && this.#world.members(one));
    if (isSplit || !members.has(name)) return false;
    await this.#each([...members], 'leave');
    await this.#settle();
    // `join` tells an excluded peer to leave the former group first.
    for (const one of NAMES) await this.#dismiss(one);
    this.#facts.of[name] = new Set(this.#facts.commands);
    await this.#command('create', name);
    this.#joined.add(name);
    await this.#command('invite', name, other);
    await this.#gather();
    for (const one of NAMES) await this.#backUp(one);
    return true;
  }

  /** A peer that was told that it is out removes the group from its list. */
  async #dismiss(name: string): Promise<boolean> {
    if (!(await this.#world.isTold(name))) return false;
    this.#joined.delete(name);
    return this.#world.run('leave', name);
  }

  async #upgrade(name: string): Promise<boolean> {
    if (this.#world.releases[name] === 'current') return false;
    await this.#world.upgrade(name);
    this.#backups[name] = new Set(this.#facts.of[name]);
    return true;
  }

  async #settle(): Promise<void> {
    const [facts, { online }] = [this.#facts, this.#world];
    await this.#world.settle();

    // A member's exclusion reaches those whom it lists through the relay.
    for (const one of facts.commands) {
      one.isPosted ||= online.has(one.by) && facts.of[one.by].has(one);
      if (one.verb !== 'exclude' || !one.isPosted) continue;
      if (!facts.isCertain(one.by) || facts.removals(one.by).length > 0) continue;
      for (const name of one.listed)
        if (online.has(name) && name !== one.who && !facts.unreliable.has(name))
          facts.of[name].add(one);
    }
    await this.#checkExclusions();
  }

  async #checkExclusions(): Promise<void> {
    const [facts, world] = [this.#facts, this.#world];
    for (const { text, by, hiddenFrom, rejectedBy } of this.#messages) {
      const binding = hiddenFrom.filter(
        (one) => facts.isFinal(one) && !facts.mayChangeSides(by, one),
      );
      for (const { who } of binding)
        if (world.hasKeyOf(who, text))
          this.#fail('leak', `${who} has the key of ${text}, although ${by} knew of its exclusion`);

      for (const [name, exclusion] of rejectedBy)
        if (
          facts.isFinal(exclusion) &&
          !facts.unreliable.has(name) &&
          !facts.mayChangeSides(name, exclusion) &&
          (await world.shown(name)).includes(text)
        )
          this.#fail('shown', `${name} shows ${text}, although it knew that ${by} was excluded`);
    }
  }

  /** All come online, and whoever is invited joins. Returns the peers that must be members. */
  async #gather({ isThorough = false } = {}): Promise<string[]> {
    const facts = this.#facts;
    for (const name of NAMES) await this.#world.start(name);
    await this.#settle();
    for (const name of NAMES) await this.#join(name);
    if (isThorough) await this.#settle();
    if (isThorough) for (const name of NAMES) await this.#join(name);

    const certain = NAMES.filter((name) => facts.isCertain(name));
    const leaves = facts.commands.filter(
      (one) =>
        one.verb === 'leave' && facts.isCertain(one.by, one) && !facts.unreliable.has(one.by),
    );
    const shared = [...leaves, ...certain.flatMap((name) => [...facts.of[name]])];
    for (const name of certain) for (const one of shared) facts.of[name].add(one);
    return certain;
  }

  async #meet() {
    const world = this.#world;
    if (this.#isMailLost) await world.pause();
    this.#isMailLost = false;
    const invited = await this.#gather({ isThorough: true });
    const lists = Object.fromEntries(NAMES.map((name) => [name, world.members(name)]));
    // An update is lost if every copy is, so the group ends if all its members were restored to before it.
    const isOver = invited.every((name) => !lists[name] && this.#facts.unreliable.has(name));
    const certain = isOver ? [] : invited;

    for (const name of certain)
      for (const at of certain.filter((one) => !lists[one]?.includes(name)))
        this.#fail(
          'dropped',
          `${at} does not list ${name}, who has neither left nor been excluded`,
        );
    const members = new Set(certain.flatMap((name) => lists[name] ?? []));
    for (const name of members)
      if (String(lists[name]) !== String(lists[certain[0]]))
        this.#fail(
          'lists',
          `${name} lists [${lists[name] ?? ''}], and ${certain[0]} [${lists[certain[0]]}]`,
        );
    await this.#checkNotices(lists, certain, members);

    const texts = new Map<string, string | false>();
    for (const name of NAMES) texts.set(name, await this.#say(name));
    await this.#settle();
    for (const name of members) {
      let shown = await world.shown(name);
      if ([...members].some((by) => !shown.includes(texts.get(by)))) {
        await world.waitForLeases();
        shown = await world.shown(name);
      }
      for (const by of members)
        if (!shown.includes(texts.get(by))) this.#fail('unread', `${name} cannot read ${by}`);
    }
    await this.#checkEarlierMessages(certain);
    return { certain, members };
  }

  /** Unless mail was lost, a member has all that another member wrote after its only invitation. */
  async #checkEarlierMessages(certain: readonly string[]): Promise<void> {
    const facts = this.#facts;
    if (facts.unreliable.size > 0) return;
    await this.#world.waitForLeases();
    const steady = certain.filter(
      (name) => facts.about(name, 'create', 'invite', 'exclude', 'leave').length === 1,
    );
    for (const name of steady) {
      const shown = await this.#world.shown(name);
      for (const { text, by, invited } of this.#messages) {
        const count = shown.filter((one) => one === text).length;
        if (invited.includes(name) && steady.includes(by) && count !== 1)
          this.#fail('missed', `${name} shows ${text} ${count} times`);
      }
    }
  }

  async #checkNotices(
    lists,
    certain: readonly string[],
    members: ReadonlySet<string>,
  ): Promise<void> {
    for (const name of NAMES.filter((one) => !members.has(one))) {
      if (certain.some((member) => lists[name]?.includes(member)))
        this.#fail('untold', `${name} is out, but still lists [${lists[name]}]`);
      if (!lists[name] && this.#joined.has(name) && !(await this.#world.isTold(name)))
        this.#fail('untold', `the group has vanished at ${name} without a reason`);
    }
  }

  /** Once all members know of an exclusion, nothing that the excluded peer does changes the group. */
  async #checkFinality({ certain: [member], members }): Promise<void> {
    const world = this.#world;
    const isOut = (name: string) => !members.has(name);
    const outsider = FOUNDERS.find(
      (name) => isOut(name) && this.#facts.about(name, 'exclude').length > 0,
    );
    if (outsider === undefined || member === undefined) return;

    const before = String(world.members(member));
    const stranger = NAMES.findLast((name) => name !== outsider && isOut(name));
    await world.stop(outsider);
    if (!world.members(outsider)) await this.#restore(outsider);
    await this.#command('rotate', outsider);
    if (stranger) await this.#command('invite', outsider, stranger);
    // The length of the history decides whom the outsider excludes, and whether its invitee joins.
    const victim = this.done.length % 2 === 0 ? member : [...members].at(-1);
    await this.#command('exclude', outsider, victim);
    await this.#say(outsider);
    await world.start(outsider);
    await world.settle();
    if (stranger && this.done.length % 4 < 2 && (await this.#join(stranger))) await world.settle();

    for (const name of members) await this.#say(name);
    await world.settle();
    await this.#checkExclusions();
    for (const name of members)
      if (String(world.members(name)) !== before)
        this.#fail('final', `the excluded ${outsider} changed the list of ${name}`);

    // A peer's own exclusions apply after a new invitation.
    const isAuthor = ({ verb, by }: Command) => verb === 'exclude' && by === stranger;
    if (stranger === undefined || this.#facts.commands.some(isAuthor)) return;
    // A member's own leave still cancels an invitation that crossed it, and the invitee may have the only copy.
    const mayHaveLeft = (name: string) =>
      !this.#facts.isCertain(name) && this.#facts.about(name, 'leave').length > 0;
    if ([...members].some(mayHaveLeft)) return;
    await this.#command('invite', member, stranger);
    await world.settle();
    // An invitation answers only the removals that its author knew of. A restored author has forgotten some, and
    // nobody takes a leave from a peer whose invitation was void.
    const removals = this.#facts.removals(stranger);
    if (removals.some(({ verb }) => verb === 'leave' || this.#facts.unreliable.has(member)))
      if (await this.#command('invite', member, stranger)) await world.settle();
    if (await this.#join(stranger)) await world.settle();
    // A removed peer cannot tell which of two peers was excluded first. It refuses the outsider's victims, so another member invites.
    const isVictim = (name: string) =>
      name === victim || this.#facts.about(name, 'exclude').some(({ by }) => by === outsider);
    const isRefused = isVictim(member) && removals.length > 0 && !world.members(stranger);
    const other = [...members].find((name) => !isVictim(name));
    if (isRefused && other) {
      await this.#command('invite', other, stranger, { isRedundant: true });
      await world.settle();
      if (await this.#join(stranger)) await world.settle();
    }
    // If the outsider's copy lists no member, the group has split, and the invitee stays on its side.
    if (world.members(stranger)?.some((name) => members.has(name)) === false) return;
    const expected = String([...members, stranger].toSorted());
    for (const name of members)
      if (String(world.members(name)) !== expected)
        this.#fail('final', `${stranger} carried the updates of ${outsider} to ${name}`);
    if (String(world.members(stranger)) !== expected && (other || !isRefused))
      this.#fail(
        'dropped',
        `${stranger} lists [${world.members(stranger) ?? ''}], not [${expected}]`,
      );
  }
}
