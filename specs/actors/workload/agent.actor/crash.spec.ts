import { describe, expect, it } from 'vitest';
import { DEFAULT_SETTINGS } from '../../../../machines/workload/instance-rules.ts';
import { AGENT_DOWN_MS_MAX, retireAgents } from '../../../../runtime/mesh/apps/retire-agents.ts';
import { planRequest } from '../../../support/fabric-world.ts';
import { playedWorkload, type PlayedWorkload } from '../../../support/workload-tree.ts';

const AGENT_SUPERVISOR = 'mesh/agents/node-1';
const AGENT = `${AGENT_SUPERVISOR}/@agent`;
const PATHS = [
  'mesh/agents',
  AGENT_SUPERVISOR,
  `${AGENT_SUPERVISOR}/@instances`,
  AGENT,
  `${AGENT_SUPERVISOR}/hello`,
];

async function deployed(over = {}): Promise<PlayedWorkload> {
  const world = await playedWorkload(['node-1'], over);
  await world.ports.fabric.publishPlan(planRequest({ max: 1 }));
  await world.clock.advance(1_000 + DEFAULT_SETTINGS.stableMs);
  expect(pidsOf(world)).toHaveLength(1);
  return world;
}

const pidsOf = ({ machine: server }: PlayedWorkload): number[] =>
  server.running.map(({ identity }) => identity.pid);

/** Returns a function that lets `ms` pass and then says whether `retireAgents` has returned. */
function retiring({ tree, clock }: PlayedWorkload) {
  let isDone = false;
  void retireAgents({ agents: ['node-1'], tree, clock }).then(() => (isDone = true));
  return async (ms: number): Promise<boolean> => {
    await clock.advance(ms);
    return isDone;
  };
}

describe('a crash in an agent’s subtree', () => {
  it.each(PATHS)('at %s leaves the app process running, and supervision resumes', async (path) => {
    await using world = await deployed();
    const [pid] = pidsOf(world);
    await world.tree.kill(path);
    await world.clock.advance(1_000);
    expect(pidsOf(world)).toEqual([pid]);
    world.machine.end(pid);
    await world.clock.advance(2_000);
    expect(pidsOf(world)).toHaveLength(1);
    expect(await world.ports.fabric.endpoints('hello')).toHaveLength(1);
    expect(world.warnings).toEqual([]);
  });

  it('stops no instance if the restarted agent crashes before it has read its assignments', async () => {
    await using world = await deployed();
    const before = pidsOf(world);
    const { fabric } = world.ports;
    const { watchAssignments } = fabric;
    fabric.watchAssignments = () => {
      fabric.watchAssignments = watchAssignments;
      throw new Error('The agent crashes once.');
    };
    await world.tree.kill(AGENT_SUPERVISOR);
    await world.clock.advance(2_000);
    expect(pidsOf(world)).toEqual(before);
  });
});

describe('retireAgents', () => {
  it.each(PATHS)('stops the instances even if %s crashes meanwhile', async (path) => {
    await using world = await deployed();
    const isDoneAfter = retiring(world);
    await world.tree.kill(path);
    expect(await isDoneAfter(2_000)).toBe(true);
    expect(pidsOf(world)).toEqual([]);
  });

  it('waits for an agent that is restarting', async () => {
    await using world = await deployed();
    await world.tree.kill(AGENT);
    expect(await retiring(world)(2_000)).toBe(true);
    expect(pidsOf(world)).toEqual([]);
  });

  it('gives up on an agent that cannot start again', async () => {
    await using world = await deployed();
    world.ports.fabric.registerAgent = () => Promise.reject(new Error('The agent cannot join.'));
    await world.tree.kill(AGENT);
    expect(await retiring(world)(AGENT_DOWN_MS_MAX + 1)).toBe(true);
  });

  it('returns when the tree stops', async () => {
    await using world = await deployed();
    await world.tree.kill(AGENT);
    const isDoneAfter = retiring(world);
    void world.tree.stop();
    expect(await isDoneAfter(10)).toBe(true);
  });
});
