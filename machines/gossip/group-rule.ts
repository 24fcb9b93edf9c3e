/**
 * A group's members and key, as a function of the signed updates that a peer has. Each update names the
 * newest updates that its author had, so "A knew of B" is a fact in the data. No clock or arrival order counts.
 *
 * 1. An invitation stands if a member made it, and every later removal or move of that member knew of it.
 * 2. A member has a standing invitation that knew of all its removals. No removal is ever cancelled.
 * 3. Members write with the newest key that a member made while knowing of every root, removal and move.
 *
 * `runtime/gossip/groups/exchange.ts` decides whose updates a peer takes.
 */
import { historyOf, type Linked } from './group-history.ts';

/**
 * `create` and `adopt` are roots. An `adopt` lists the members of a group that began without signed updates.
 * `exclude` and `leave` are removals. A `move` announces its author's next identity key.
 *
 * Stored logs contain `adopt` and `restates`, and all members must compute the same result from them.
 */
export const UPDATE_TYPES = [
  'create',
  'adopt',
  'invite',
  'exclude',
  'leave',
  'move',
  'key',
] as const;

/** The caller has checked the signatures. */
export interface GroupUpdate extends Linked {
  readonly type: (typeof UPDATE_TYPES)[number];
  /** The public key that signed. */
  readonly by: string;
  /** Public keys, or for a `key` update the hash of the secret. */
  readonly subjects: readonly string[];
  /** The member whose unsigned change, from a text or from files, the author restates. */
  readonly restates?: string | undefined;
  /** For `adopt`: the generation of the group's key. */
  readonly generation?: number | undefined;
}

/** A peer is `void` if it was named, but none of its invitations stands. */
export type Standing = 'member' | 'left' | 'excluded' | 'void' | 'unknown';

/** What one update says about one public key. */
interface Fact<Update> {
  readonly update: Update;
  readonly key: string;
}

export const isRoot = ({ type }: GroupUpdate): boolean => type === 'create' || type === 'adopt';

/** `updates` has each update after its parents. Throws a RangeError after `stepsMax` steps. */
export function groupStateOf<Update extends GroupUpdate>(
  updates: readonly Update[],
  stepsMax = Infinity,
) {
  const history = historyOf(updates, stepsMax);
  const { all, knew, step } = history;
  const ofType = (...types: GroupUpdate['type'][]) =>
    all.filter(({ type }) => types.includes(type));
  const factsOf = (...types: GroupUpdate['type'][]): Fact<Update>[] =>
    ofType(...types).flatMap((update) => update.subjects.map((key) => ({ update, key })));

  // An identity is a set of identity keys that moves link.
  const moves = Map.groupBy(factsOf('move'), ({ update }) => update.by);
  const links = new Map<string, string>();
  const identityOf = (key: string): string => {
    let identity = key;
    for (let next; (next = links.get(identity)) !== undefined; identity = next) step();
    // A long chain of moves is followed once per key.
    if (identity !== key) links.set(key, identity);
    return identity;
  };
  for (const { update, key } of factsOf('move'))
    if (identityOf(key) !== identityOf(update.by))
      links.set(identityOf(key), identityOf(update.by));

  // An unsigned key change is restated as a leave, which a signed move supersedes.
  const allRemovals = factsOf('exclude', 'leave').filter(
    ({ update, key }) => !(update.type === 'leave' && update.restates && moves.has(key)),
  );
  const removals = Map.groupBy(allRemovals, ({ key }) => identityOf(key));
  const removalsOf = (key: string) => removals.get(identityOf(key)) ?? [];

  const rounds = new Map<Fact<Update>, number>();
  const alike = (removal: Fact<Update>) =>
    removalsOf(removal.key).filter(({ update }) => step() && update.type === removal.update.type);
  for (const removal of allRemovals) {
    const earlier = alike(removal).filter(({ update }) => knew(removal.update, update));
    rounds.set(removal, 1 + earlier.reduce((max, one) => Math.max(max, rounds.get(one) ?? 0), 0));
  }
  /** Every member restates an unsigned removal, and any of these copies stands for all. */
  const copiesOf = (removal: Fact<Update>): Fact<Update>[] =>
    removal.update.restates === undefined
      ? [removal]
      : alike(removal).filter((copy) => rounds.get(copy) === rounds.get(removal));
  const follows = (update: Update, removal: Fact<Update>): boolean =>
    copiesOf(removal).some((copy) => knew(update, copy.update));
  const precedes = (update: Update, removal: Fact<Update>): boolean =>
    copiesOf(removal).some((copy) => knew(copy.update, update));

  const groupKeys = ofType('key');
  const keysByHash = Map.groupBy(groupKeys, ({ subjects }) => subjects[0]);
  const keysByParent = Map.groupBy(groupKeys, ({ by, parents }) => `${by} ${parents.join()}`);
  /** A member that took a removal before it had a log has no copy of it, but has the key that came with it. */
  const answers = (seat: Update, removal: Fact<Update>): boolean =>
    follows(seat, removal) ||
    (keysByParent.get(`${removal.update.by} ${removal.update.id}`) ?? []).some(({ subjects }) =>
      keysByHash.get(subjects[0])?.some((copy) => knew(seat, copy)),
    );

  /** An invitation that knew of a move names the former key on purpose, as after a restore. */
  const movesSince = (seat: Fact<Update>, key: string) =>
    (moves.get(key) ?? []).filter(({ update }) => !knew(seat.update, update));

  // Rule 1. A seat is a standing invitation, or a place in a root.
  const seats = new Map<string, Fact<Update>[]>();
  const seatsOf = (key: string) => seats.get(identityOf(key)) ?? [];
  const mayInvite = (key: string, update: Update): boolean =>
    seatsOf(key).some(
      (seat) =>
        knew(update, seat.update) &&
        removalsOf(key).every((one) => answers(seat.update, one) || precedes(update, one)) &&
        // A restored peer announces a move again, and one announcement that knew is enough.
        movesSince(seat, key).every((move, _, twins) =>
          twins.some((twin) => knew(twin.update, update) && twin.key === move.key),
        ),
    );
  const roots = all.filter(isRoot);
  /** Files from 0.4.0 have no record of an exclusion, other than a newer key whose list lacks the member. */
  const isOutdated = ({ update, key }: Fact<Update>): boolean =>
    removalsOf(key).length === 0 &&
    roots.some(
      ({ generation = 0, subjects }) =>
        step() &&
        generation > (update.generation ?? Infinity) &&
        !subjects.some((listed) => step() && identityOf(listed) === identityOf(key)),
    );
  for (const seat of factsOf('create', 'adopt', 'invite')) {
    const { update, key } = seat;
    const stands = isRoot(update)
      ? !isOutdated(seat)
      : mayInvite(update.by, update) && mayInvite(update.restates ?? update.by, update);
    if (stands && step(seatsOf(key).length)) seats.set(identityOf(key), [...seatsOf(key), seat]);
  }

  // Rule 2.
  /** Undefined if a key has two successors, which means that somebody else has it too. */
  const currentKeyOf = (seat: Fact<Update>): string | undefined => {
    const seen = new Set<string>();
    for (let key = seat.key; !seen.has(key);) {
      seen.add(key);
      const [next, ...rivals] = new Set(movesSince(seat, key).map((move) => move.key));
      if (next === undefined) return key;
      if (rivals.length === 0) key = next;
    }
    return undefined;
  };
  /** Each member's current key, with the update that let it in. */
  const members = new Map<string, Update>();
  const listedKeys = new Map<string, string>();
  const leavers = new Set<string>();
  const missed = (seat: Fact<Update>) =>
    removalsOf(seat.key).filter((removal) => !answers(seat.update, removal));
  // Everybody but the founder enters a created group by an invitation. An invitee's own `adopt` does not repair a void one.
  const isCreated = roots.some(({ type }) => type === 'create');
  const invitees = new Set(isCreated ? factsOf('invite').map(({ key }) => identityOf(key)) : []);
  const isVoid = (key: string): boolean =>
    invitees.has(identityOf(key)) &&
    seatsOf(key).every(
      ({ update }) => update.type === 'adopt' && identityOf(update.by) === identityOf(key),
    );
  const validSeatsOf = (key: string) =>
    isVoid(key) ? [] : seatsOf(key).filter((seat) => missed(seat).length === 0);
  for (const [identity, own] of seats) {
    const valid = validSeatsOf(identity);
    const newest = valid.at(-1);
    const key = newest && currentKeyOf(newest);
    if (newest && key) {
      members.set(key, (valid.find(({ update }) => !isRoot(update)) ?? newest).update);
      listedKeys.set(identity, key);
    } else if (!newest && !isVoid(identity) && own.some((seat) => missed(seat).every(isLeave)))
      leavers.add(identity);
  }
  const named = new Set(
    factsOf('create', 'adopt', 'invite', 'exclude', 'leave', 'move').map(({ key }) => key),
  );
  const standingOf = (key: string): Standing => {
    if (listedKeys.has(identityOf(key))) return 'member';
    if (leavers.has(identityOf(key))) return 'left';
    if (!removalsOf(key).every(isLeave)) return 'excluded';
    return named.has(key) ? 'void' : 'unknown';
  };

  // Rule 3.
  const landmarks = ofType('create', 'adopt', 'move');
  const current = groupKeys.findLast(
    (update) =>
      members.has(update.by) &&
      allRemovals.every((removal) => follows(update, removal)) &&
      landmarks.every((landmark) => knew(update, landmark)),
  );
  history.endLimit();

  return {
    members,
    /** Every public key that an update names. */
    named: [...named],
    roots,
    heads: history.heads,
    /** The hash of the key to write with. If there is none, the next writer makes one. */
    key: current?.subjects[0],
    standingOf,
    identityOf,
    /** The key under which the owner of this current or former key is a member. */
    listedKeyOf: (key: string) => listedKeys.get(identityOf(key)),
    /** The updates that each make the owner of this key a member. */
    seatsOf: (key: string) => validSeatsOf(key).map(({ update }) => update),
    /** The updates that a peer with these heads lacks. */
    missingAt: history.outside,

    /** Whether a group key was made after all removals of one identity, or by default of everybody. */
    isKeyAfterRemovals(hash: string, key?: string): boolean {
      const made = groupKeys.filter(({ subjects }) => subjects[0] === hash);
      const wanted = key === undefined ? allRemovals : removalsOf(key);
      return wanted.every((removal) => made.some((update) => follows(update, removal)));
    },

    /** A member gets the keys that had not been replaced when it was invited. */
    keysFor(member: string): Update[] {
      const seat = members.get(member);
      if (seat === undefined) return [];
      // A root that lacks the member may belong to a peer that excluded it before the group had a log.
      if (isRoot(seat))
        return groupKeys.filter((key) => seatsOf(member).some(({ update }) => knew(key, update)));
      const earlier = groupKeys.filter((update) => knew(seat, update));
      return history.outside(earlier.flatMap(({ parents }) => parents)).filter(isKey);
    },

    /** What shows a peer that it is out: a void invitation, and the removals of it and of its inviters, with their past. */
    noticeFor(key: string): Update[] {
      if (!named.has(key)) return [];
      const identities = new Set([identityOf(key)]);
      for (const { update, key: invited } of factsOf('invite').toReversed())
        if (identities.has(identityOf(invited)))
          identities.add(identityOf(update.by)).add(identityOf(update.restates ?? update.by));
      const ends = factsOf('exclude', 'leave', 'move').filter((end) =>
        identities.has(identityOf(end.key)),
      );
      const invitations = isVoid(key)
        ? factsOf('invite').filter((one) => identityOf(one.key) === identityOf(key))
        : [];
      const reasons = [...roots, ...[...invitations, ...ends].map(({ update }) => update)];
      const others = new Set(history.outside(reasons.map(({ id }) => id)));
      return all.filter((update) => !others.has(update));
    },
  };
}

export type GroupState<Update extends GroupUpdate> = ReturnType<typeof groupStateOf<Update>>;

const isLeave = ({ update }: Fact<GroupUpdate>): boolean => update.type === 'leave';
const isKey = ({ type }: GroupUpdate): boolean => type === 'key';
