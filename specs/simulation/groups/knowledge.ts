/**
 * What the commands of a history guarantee, without the product's rule. A peer may know more than is
 * recorded here. Each reason for doubt is one of the limits in `docs/gossip.md`.
 */
import { FOUNDERS, NAMES } from './history.ts';

export interface Command {
  readonly verb: string;
  readonly by: string;
  readonly who: string;
  /** The author's list of members at the time. */
  readonly listed: readonly string[];
  readonly known: ReadonlySet<Command>;
  /** The peers that are certain to have a copy of an invitation. */
  readonly holders: Set<string>;
  isPosted?: boolean;
  /** Its author was restored to before it. */
  isForgotten?: boolean;
}

export class Knowledge {
  readonly commands: Command[] = [];
  readonly of = Object.fromEntries(NAMES.map((name) => [name, new Set<Command>()]));
  /** The peers that were restored, or whose mail was lost. */
  readonly unreliable = new Set<string>();

  about(name: string, ...verbs: string[]): Command[] {
    return this.commands.filter(({ verb, who }) => who === name && verbs.includes(verb));
  }

  removals(name: string): Command[] {
    return this.about(name, 'exclude', 'leave');
  }

  record(verb: string, by: string, who: string, listed: readonly string[]): void {
    const command = { verb, by, who, listed, known: new Set(this.of[by]), holders: new Set([by]) };
    this.commands.push(command);
    this.of[by].add(command);
  }

  /** A list shows that a peer has somebody's only invitation, or a founder's only leave. */
  noteList(name: string, listed: readonly string[]): void {
    for (const founder of FOUNDERS.filter((one) => listed.length > 0 && !listed.includes(one))) {
      const [only, ...more] = this.removals(founder);
      if (only?.verb === 'leave' && more.length === 0) this.of[name].add(only);
    }
    for (const member of listed) {
      const [only, ...more] = this.about(member, 'create', 'invite');
      if (only === undefined || more.length > 0) continue;
      only.holders.add(name);
      for (const one of [only, ...only.known]) if (one.verb === 'invite') this.of[name].add(one);
    }
  }

  restore(name: string, known: ReadonlySet<Command>): void {
    for (const one of this.commands.filter((command) => !known.has(command))) {
      one.holders.delete(name);
      if (one.by === name) one.isForgotten = true;
    }
    this.of[name] = new Set(known);
    this.unreliable.add(name);
  }

  /** Whether a peer must be a member, apart from the removal `ignored`. */
  isCertain(name: string, ignored?: Command): boolean {
    const isAnswered = (seat: Command) =>
      this.removals(name).every((removal) => removal === ignored || seat.known.has(removal));
    return this.about(name, 'create', 'invite').some(
      (seat) => !this.#isLost(seat) && this.#stands(seat) && isAnswered(seat),
    );
  }

  isFinal(exclusion: Command): boolean {
    const at = this.commands.indexOf(exclusion);
    return this.about(exclusion.who, 'invite').every((one) => this.commands.indexOf(one) < at);
  }

  /**
   * The excluded peer has split the group by an exclusion of its own, and invited this peer to its side.
   * The author of an exclusion never changes sides.
   */
  mayChangeSides(name: string, exclusion: Command): boolean {
    const later = this.commands.slice(this.commands.indexOf(exclusion));
    const own = this.commands.filter(({ verb, by }) => verb === 'exclude' && by === exclusion.who);
    // An update is lost if every copy is, and a peer that is invited again is no witness for what it had before.
    const isInvited = later.some(({ verb, who }) => verb === 'invite' && who === name);
    if (exclusion.isForgotten && isInvited && this.about(exclusion.by, 'rekey').length > 0)
      return true;
    return (
      name !== exclusion.by &&
      own.length > 0 &&
      later.some(({ verb, by, who }) => verb === 'invite' && who === name && by === exclusion.who)
    );
  }

  /** An update is lost if every copy is. A removed peer can no longer hand its copy over. */
  #isLost({ isForgotten, who, holders }: Command): boolean {
    const mayBeGone = isForgotten === true || this.unreliable.has(who);
    return mayBeGone && [...holders].every((holder) => this.removals(holder).length > 0);
  }

  /** An invitation is void if it crosses its author's removal, or a key change after a restore. */
  #stands(invitation: Command): boolean {
    const { verb, by, known, isForgotten } = invitation;
    if (verb === 'create') return true;
    if (isForgotten && this.about(by, 'rekey').length > 0) return false;
    return this.about(by, 'create', 'invite').some(
      (seat) =>
        known.has(seat) &&
        this.#stands(seat) &&
        this.removals(by).every(
          (removal) => seat.known.has(removal) || removal.known.has(invitation),
        ),
    );
  }
}
