/**
 * Pure, deterministic placement of one app's instances: how many slots there are, and on which
 * agents. It ignores permissions and what runs in a slot.
 */
import type { Budget, Nutrients, Plan, Slot } from './plan.ts';

/** A live agent and the resources that other apps use on it. A capacity of 0 means no limit. */
export interface PlacementAgent {
  readonly node: string;
  /** The agent's server. Agents on one server fail together. Default: one server for all. */
  readonly machine?: string;
  readonly cpuMilli: number;
  readonly memoryMb: number;
  readonly usedCpuMilli: number;
  readonly usedMemoryMb: number;
}

export interface PlacementInput {
  readonly plan: Pick<Plan, 'app' | 'min' | 'max' | 'nutrients' | 'intent'>;
  /** Null = no limit. */
  readonly budget: Budget | null;
  readonly agents: readonly PlacementAgent[];
  /** The app's current slots, including those on lost agents. */
  readonly current: readonly Slot[];
  /** All instances are about to be replaced. Default false. */
  readonly isNew?: boolean;
}

/** The constraint that keeps the number of instances below the desired number. */
interface PlacementLimit {
  readonly source: 'budget' | 'capacity';
  /** `nodes` means that there are no agents. */
  readonly field: 'maxInstances' | 'cpuMilli' | 'memoryMb' | 'nodes';
  /** How many instances the constraint allows. */
  readonly fits: number;
}

/**
 * The verdict `short` means that fewer than `min` instances fit, so a new plan is rejected. `slots`
 * then holds as many as fit, for a plan that lost capacity after it was accepted.
 */
export interface Placement {
  readonly verdict: 'placed' | 'short';
  readonly slots: readonly Slot[];
  readonly wanted: number;
  /** Null if all desired instances fit. */
  readonly limit: PlacementLimit | null;
}

/**
 * Aims for one instance per live agent, between `min` and `max`, within the budget and agent
 * capacity.
 *
 * A slot stays where it is while its agent is alive and has room, even if the spread is uneven,
 * because moving it would reduce serving capacity. New slots go to the emptiest agent of the
 * emptiest server, and surplus slots are removed from the fullest. Ties are broken by rendezvous
 * hashing, which spreads apps over agents without coordination. Each agent's ordinals stay dense
 * from 0.
 *
 * With `isNew`, an unevenly spread app gets extra slots on underused agents. They replace other
 * slots at the next placement.
 */
export function place(input: PlacementInput): Placement {
  const { plan, budget, agents } = input;
  if (plan.intent === 'stop') return { verdict: 'placed', slots: [], wanted: 0, limit: null };
  const wanted = Math.min(plan.max, Math.max(plan.min, agents.length));
  const scarce = budgetLimit(budget, plan.nutrients);
  const target = Math.min(wanted, scarce?.fits ?? wanted);
  const shares = sharesOf(input);
  adjustTo(target, shares);
  if (input.isNew === true) evenOut((scarce?.fits ?? Infinity) - target, shares);
  const slots = shares.flatMap((share) => slotsOf(plan.app, share));
  const limit =
    slots.length >= wanted
      ? null
      : slots.length < target
        ? capacityLimit(agents, plan.nutrients, slots.length)
        : scarce;
  return { verdict: slots.length < plan.min ? 'short' : 'placed', slots, wanted, limit };
}

interface Share {
  readonly agent: string;
  readonly server: string | undefined;
  readonly room: number;
  readonly weight: number;
  readonly ordinals: readonly number[];
  count: number;
}

function sharesOf({ plan, agents, current }: PlacementInput): Share[] {
  return agents
    .map((agent) => {
      const room = roomOn(agent, plan.nutrients);
      const ordinals = current
        .filter((slot) => slot.node === agent.node)
        .map((slot) => slot.ordinal)
        .sort((a, b) => a - b);
      const weight = rendezvous(plan.app, agent.node);
      const count = Math.min(room, ordinals.length);
      return { agent: agent.node, server: agent.machine, room, weight, ordinals, count };
    })
    .sort((a, b) => b.weight - a.weight || (a.agent < b.agent ? -1 : 1));
}

/**
 * Returns a comparator that is positive if `one` is fuller than `other`, comparing servers first
 * and then agents.
 */
function excessIn(shares: readonly Share[]): (one: Share, other: Share) => number {
  const counts = new Map<Share['server'], number>();
  const onServerOf = ({ server }: Share): number => counts.get(server) ?? 0;
  for (const share of shares) counts.set(share.server, onServerOf(share) + share.count);
  return (one, other) => onServerOf(one) - onServerOf(other) || one.count - other.count;
}

/** The emptiest agent that has room. The first one wins a tie. */
function emptiestOf(shares: readonly Share[]): Share | undefined {
  const excess = excessIn(shares);
  let best: Share | undefined;
  for (const share of shares)
    if (share.count < share.room && (best === undefined || excess(best, share) > 0)) best = share;
  return best;
}

/** The fullest agent that has a slot. The last one wins a tie. */
function fullestOf(shares: readonly Share[]): Share | undefined {
  const excess = excessIn(shares);
  let best: Share | undefined;
  for (const share of shares)
    if (share.count > 0 && (best === undefined || excess(share, best) >= 0)) best = share;
  return best;
}

/** Adds to the emptiest and takes from the fullest until `target` is met or there is no room. */
function adjustTo(target: number, shares: readonly Share[]): void {
  const total = shares.reduce((sum, share) => sum + share.count, 0);
  for (let left = Math.abs(target - total); left > 0; left--) {
    const share = total > target ? fullestOf(shares) : emptiestOf(shares);
    if (share === undefined) return;
    share.count += Math.sign(target - total);
  }
}

/**
 * Adds up to `free` slots to servers or agents that have at least two fewer than others, as happens
 * after an outage.
 */
function evenOut(free: number, shares: readonly Share[]): void {
  const goals = shares.map((share) => ({ ...share }));
  for (let added = 0; added < free; added++) {
    const [fullest, emptiest] = [fullestOf(goals), emptiestOf(goals)];
    const share = shares.find(({ agent }) => agent === emptiest?.agent);
    if (!fullest || !emptiest || !share || excessIn(goals)(fullest, emptiest) < 2) return;
    fullest.count--;
    emptiest.count++;
    share.count++;
  }
}

function slotsOf(app: string, { agent, ordinals, count }: Share): Slot[] {
  const kept = ordinals.slice(0, count);
  for (let next = 0; kept.length < count; next++) if (!ordinals.includes(next)) kept.push(next);
  return kept.sort((a, b) => a - b).map((ordinal) => ({ app, node: agent, ordinal }));
}

const quotient = (available: number, each: number): number =>
  each === 0 ? Infinity : Math.max(0, Math.floor(available / each));

const cpuRoom = (agent: PlacementAgent, { cpuMilli }: Nutrients): number =>
  agent.cpuMilli === 0 ? Infinity : quotient(agent.cpuMilli - agent.usedCpuMilli, cpuMilli);

const memoryRoom = (agent: PlacementAgent, { memoryMb }: Nutrients): number =>
  agent.memoryMb === 0 ? Infinity : quotient(agent.memoryMb - agent.usedMemoryMb, memoryMb);

const roomOn = (agent: PlacementAgent, resources: Nutrients): number =>
  Math.min(cpuRoom(agent, resources), memoryRoom(agent, resources));

function budgetLimit(budget: Budget | null, resources: Nutrients): PlacementLimit | null {
  if (!budget) return null;
  const { maxInstances, cpuMilli, memoryMb } = budget;
  const limits = [
    { field: 'maxInstances', fits: maxInstances === 0 ? Infinity : maxInstances },
    { field: 'cpuMilli', fits: cpuMilli === 0 ? Infinity : quotient(cpuMilli, resources.cpuMilli) },
    { field: 'memoryMb', fits: memoryMb === 0 ? Infinity : quotient(memoryMb, resources.memoryMb) },
  ] as const;
  const tightest = limits.reduce((best, limit) => (limit.fits < best.fits ? limit : best));
  return tightest.fits === Infinity ? null : { source: 'budget', ...tightest };
}

function capacityLimit(
  agents: readonly PlacementAgent[],
  resources: Nutrients,
  fits: number,
): PlacementLimit {
  const total = (room: typeof cpuRoom): number =>
    agents.reduce((sum, agent) => sum + room(agent, resources), 0);
  if (agents.length === 0) return { source: 'capacity', field: 'nodes', fits };
  const field = total(memoryRoom) < total(cpuRoom) ? 'memoryMb' : 'cpuMilli';
  return { source: 'capacity', field, fits };
}

/**
 * FNV-1a of both names, followed by the MurmurHash3 finalizer so that short keys are well mixed.
 */
function rendezvous(app: string, agent: string): number {
  let hash = 0x811c9dc5;
  for (const character of `${app}\n${agent}`)
    hash = Math.imul(hash ^ (character.codePointAt(0) ?? 0), 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}
