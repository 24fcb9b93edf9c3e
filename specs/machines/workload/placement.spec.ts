import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import {
  place,
  type PlacementInput,
  type PlacementAgent,
} from '../../../machines/workload/placement.ts';
import type { Slot } from '../../../machines/workload/plan.ts';

const agent = (name: string, over: Partial<PlacementAgent> = {}): PlacementAgent => ({
  node: name,
  cpuMilli: 0,
  memoryMb: 0,
  usedCpuMilli: 0,
  usedMemoryMb: 0,
  ...over,
});

const input = (over: Partial<PlacementInput> = {}): PlacementInput => ({
  plan: {
    app: 'hello',
    min: 1,
    max: 3,
    nutrients: { cpuMilli: 100, memoryMb: 64 },
    intent: 'run',
  },
  budget: null,
  agents: ['node-1', 'node-2', 'node-3'].map((name) => agent(name)),
  current: [],
  ...over,
});

const withPlan = (over: Partial<PlacementInput['plan']>, rest: Partial<PlacementInput> = {}) => {
  const base = input(rest);
  return { ...base, plan: { ...base.plan, ...over } };
};

const budget = (over: object) => ({
  app: 'hello',
  maxInstances: 0,
  cpuMilli: 0,
  memoryMb: 0,
  ...over,
});

const byAgent = (slots: readonly Slot[]): Record<string, number[]> =>
  Object.fromEntries(
    [...Map.groupBy(slots, (slot) => slot.node)]
      .sort()
      .map(([name, own]) => [name, own.map(({ ordinal }) => ordinal)]),
  );

describe('place', () => {
  it('puts one slot on each agent, between min and max', () => {
    const { slots, ...rest } = place(input());
    expect(byAgent(slots)).toEqual({ 'node-1': [0], 'node-2': [0], 'node-3': [0] });
    expect(rest).toEqual({ verdict: 'placed', wanted: 3, limit: null });
  });

  it('puts several slots on an agent if min exceeds the number of agents', () => {
    const { slots } = place(withPlan({ min: 4, max: 4 }, { agents: [agent('a'), agent('b')] }));
    expect(byAgent(slots)).toEqual({ a: [0, 1], b: [0, 1] });
  });

  it('places no slots for a stopped app', () => {
    expect(place(withPlan({ intent: 'stop' }))).toEqual({
      verdict: 'placed',
      slots: [],
      wanted: 0,
      limit: null,
    });
  });

  it.each([
    [{ maxInstances: 1 }, 'maxInstances', 1],
    [{ cpuMilli: 199 }, 'cpuMilli', 1],
    [{ memoryMb: 63 }, 'memoryMb', 0],
  ])('reports the most restrictive field of the budget %j', (limits, field, fits) => {
    const placement = place(withPlan({ min: 2 }, { budget: budget(limits) }));
    expect(placement.verdict).toBe('short');
    expect(placement.limit).toEqual({ source: 'budget', field, fits });
    expect(placement.slots).toHaveLength(fits);
  });

  it.each([
    ['nodes', []],
    ['cpuMilli', [agent('a', { cpuMilli: 1_000, usedCpuMilli: 850 })]],
    ['memoryMb', [agent('a', { memoryMb: 100, cpuMilli: 500 })]],
  ] as const)('reports %s as the resource that the agents lack', (field, agents) => {
    const placement = place(withPlan({ min: 2 }, { agents }));
    expect(placement.verdict).toBe('short');
    expect(placement.limit).toEqual({
      source: 'capacity',
      field,
      fits: placement.slots.length,
    });
  });

  it('places as many slots above min as fit, and reports the limit', () => {
    const placement = place(input({ budget: budget({ maxInstances: 2 }) }));
    expect(placement.verdict).toBe('placed');
    expect(placement.slots).toHaveLength(2);
    expect(placement.limit).toEqual({ source: 'budget', field: 'maxInstances', fits: 2 });
  });

  it('replaces the slots of a lost agent without moving the others', () => {
    const current = ['node-1', 'node-2', 'lost'].map((name) => ({
      app: 'hello',
      node: name,
      ordinal: 0,
    }));
    const agents = [agent('node-1'), agent('node-2')];
    const { slots } = place(withPlan({ min: 3, max: 3 }, { agents, current }));
    expect(slots).toHaveLength(3);
    expect(slots).toEqual(expect.arrayContaining(current.slice(0, 2)));
  });

  it('scales down on the fullest agent', () => {
    const current = [
      ['node-1', 0],
      ['node-2', 0],
      ['node-2', 1],
      ['node-2', 2],
      ['node-3', 0],
    ].map(([agent, ordinal]) => ({ app: 'hello', node: agent, ordinal }));
    expect(byAgent(place(input({ current })).slots)).toEqual({
      'node-1': [0],
      'node-2': [0],
      'node-3': [0],
    });
  });

  it.each([
    [3, 3],
    [4, 4],
    [9, 5],
  ])('rebalances three slots from one agent within a budget of %i', (maxInstances, count) => {
    const current = [0, 1, 2].map((ordinal) => ({ app: 'hello', node: 'node-1', ordinal }));
    const { slots } = place(input({ current, isNew: true, budget: budget({ maxInstances }) }));
    expect(slots).toHaveLength(count);
  });

  it('spreads single instances of many apps across the agents', () => {
    const hosts = Array.from({ length: 300 }, (_, index) => {
      const { slots } = place(withPlan({ app: `app-${index}`, max: 1 }));
      return slots[0]?.node;
    });
    const counts = [...Map.groupBy(hosts, (host) => host).values()].map((own) => own.length);
    expect(counts).toHaveLength(3);
    expect(Math.min(...counts)).toBeGreaterThan(60);
  });
});

const agentNames = ['a', 'b', 'c', 'd', 'e'];
const amount = fc.oneof(fc.constant(0), fc.integer({ min: 1, max: 1_000 }));
const anyAgents = fc.subarray(agentNames).chain((names) =>
  fc.tuple(
    ...names.map((name) =>
      fc
        .record({
          cpuMilli: amount,
          memoryMb: amount,
          usedCpuMilli: fc.integer({ min: 0, max: 1_200 }),
          usedMemoryMb: fc.integer({ min: 0, max: 1_200 }),
        })
        .map((rest) => agent(name, rest)),
    ),
  ),
);
const anyCurrent = fc
  .array(fc.integer({ min: 0, max: 4 }), { minLength: 6, maxLength: 6 })
  .map((counts) =>
    [...agentNames, 'gone'].flatMap((name, index) =>
      Array.from({ length: counts[index] ?? 0 }, (_, ordinal) => ({
        app: 'hello',
        node: name,
        ordinal,
      })),
    ),
  );
const anyInput: fc.Arbitrary<PlacementInput> = fc.record({
  plan: fc
    .record({
      min: fc.integer({ min: 0, max: 12 }),
      extra: fc.integer({ min: 0, max: 12 }),
      nutrients: fc.record({
        cpuMilli: fc.integer({ min: 0, max: 300 }),
        memoryMb: fc.integer({ min: 0, max: 300 }),
      }),
    })
    .map(({ min, extra, nutrients }) => ({
      app: 'hello',
      min,
      max: min + extra,
      nutrients,
      intent: 'run' as const,
    })),
  budget: fc.option(
    fc
      .record({ maxInstances: fc.integer({ min: 0, max: 12 }), cpuMilli: amount, memoryMb: amount })
      .map((limits) => budget(limits)),
  ),
  agents: anyAgents,
  current: anyCurrent,
});

const roomOf = (one: PlacementAgent, { nutrients }: PlacementInput['plan']): number => {
  const left = (capacity: number, used: number, each: number): number =>
    capacity === 0 || each === 0 ? Infinity : Math.max(0, Math.floor((capacity - used) / each));
  return Math.min(
    left(one.cpuMilli, one.usedCpuMilli, nutrients.cpuMilli),
    left(one.memoryMb, one.usedMemoryMb, nutrients.memoryMb),
  );
};

describe('place, for any input', () => {
  const assertProperty = async (check: (given: PlacementInput) => void) => {
    await fc.assert(fc.property(anyInput, check), { numRuns: 1_000 });
  };

  it('stays within max, the budget and the capacity of each agent', async () => {
    await assertProperty((given) => {
      const { plan, agents } = given;
      const { slots } = place(given);
      const limits = given.budget ?? budget({});
      expect(slots.length).toBeLessThanOrEqual(plan.max);
      expect(slots.length).toBeLessThanOrEqual(limits.maxInstances || Infinity);
      expect(slots.length * plan.nutrients.cpuMilli).toBeLessThanOrEqual(
        limits.cpuMilli || Infinity,
      );
      expect(slots.length * plan.nutrients.memoryMb).toBeLessThanOrEqual(
        limits.memoryMb || Infinity,
      );
      for (const [name, own] of Object.entries(byAgent(slots))) {
        const host = agents.find((one) => one.node === name);
        expect(own.length).toBeLessThanOrEqual(host ? roomOf(host, plan) : 0);
      }
    });
  });

  it('reaches min or reports the limiting factor, and reaches the desired count if possible', async () => {
    await assertProperty((given) => {
      const { verdict, slots, wanted, limit } = place(given);
      expect(verdict).toBe(slots.length < given.plan.min ? 'short' : 'placed');
      expect(wanted).toBe(Math.min(given.plan.max, Math.max(given.plan.min, given.agents.length)));
      expect(limit === null).toBe(slots.length === wanted);
      expect(limit?.fits ?? slots.length).toBe(slots.length);
    });
  });

  it('moves no slot unnecessarily', async () => {
    await assertProperty((given) => {
      const { slots } = place(given);
      const before = byAgent(given.current);
      const keepable = given.agents
        .map((one) => Math.min(before[one.node]?.length ?? 0, roomOf(one, given.plan)))
        .reduce((sum, count) => sum + count, 0);
      const keys = new Set(given.current.map((slot) => `${slot.node} ${slot.ordinal}`));
      const kept = slots.filter((slot) => keys.has(`${slot.node} ${slot.ordinal}`)).length;
      expect(kept).toBe(Math.min(keepable, slots.length));
    });
  });

  it('numbers the slots of an agent consecutively from 0', async () => {
    await assertProperty((given) => {
      for (const ordinals of Object.values(byAgent(place(given).slots)))
        expect(ordinals).toEqual(ordinals.map((_, index) => index));
    });
  });

  it('spreads a first placement as evenly as capacity allows', async () => {
    await assertProperty((given) => {
      const counts = byAgent(place({ ...given, current: [] }).slots);
      const own = given.agents.map((one) => ({
        count: counts[one.node]?.length ?? 0,
        isFull: (counts[one.node]?.length ?? 0) >= roomOf(one, given.plan),
      }));
      const most = Math.max(0, ...own.map(({ count }) => count));
      for (const { count, isFull } of own) if (!isFull) expect(most - count).toBeLessThan(2);
    });
  });

  it('is deterministic, and independent of the order of its input', async () => {
    await assertProperty((given) => {
      const turned = { ...given, agents: given.agents.toReversed(), current: [...given.current] };
      turned.current.reverse();
      expect(byAgent(place(turned).slots)).toEqual(byAgent(place(given).slots));
    });
  });

  it('is idempotent', async () => {
    await assertProperty((given) => {
      const { slots } = place(given);
      expect(place({ ...given, current: slots }).slots).toEqual(slots);
    });
  });
});

describe('place, when one server has three agents', () => {
  const agents = ['alpha', 'alpha-2', 'alpha-3', 'beta', 'gamma'].map((name) =>
    agent(name, { machine: name.split('-')[0] }),
  );
  const serversOf = (slots: readonly Slot[]) => slots.map(({ node: agent }) => agent.split('-')[0]);

  it('puts no two instances on one server while another server has none', async () => {
    await fc.assert(
      fc.property(fc.string(), fc.integer({ min: 2, max: 3 }), (app, count) => {
        const { slots } = place(withPlan({ app, min: count, max: count }, { agents }));
        expect(new Set(serversOf(slots)).size).toBe(count);
      }),
    );
  });

  it('spreads an app that runs only on that server at its next deployment', () => {
    const current = ['alpha', 'alpha-2'].map((agent) => ({
      app: 'hello',
      node: agent,
      ordinal: 0,
    }));
    const given = withPlan({ min: 2, max: 2 }, { agents, current });
    expect(serversOf(place(given).slots)).toEqual(['alpha', 'alpha']);
    const { slots } = place({ ...given, isNew: true });
    expect(new Set(serversOf(place({ ...given, current: slots }).slots)).size).toBe(2);
  });
});
