/** The Coordinator that set a manifest restarts before a peer has its new mesh key. */
import { X509Certificate } from 'node:crypto';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { coordinatorError } from '../../../machines/coordinator/errors.ts';
import {
  CoordinatorWorld,
  COORDINATOR_IDENTITY,
  manifestBytes,
  manifestSource,
} from '../../support/coordinator/coordinator-world.ts';

const stateOf = ({ ports }) => ports.cell.current;
const keyOf = (member) => Buffer.from(stateOf(member).meshKey.reveal()).toString('hex');
const distinct = (world, of) => new Set(world.members.map(of)).size;

async function readyWorld(size) {
  const world = new CoordinatorWorld();
  world.asksAtOnce = true;
  const first = await world.add();
  await world.until(first.set());
  while (world.members.length < size) await world.add();
  await world.advance(100);
  return world;
}

let changes = 0;
const change = (world, member, overrides = { trustDomain: `d${++changes}.example` }) =>
  world.until(
    member.set({ manifest: manifestBytes(overrides), previous: stateOf(member).record.transition }),
  );

/** The writer answers nobody between its commit and its restart. */
async function changeAndRestart(world, writer, overrides) {
  writer.serve = () => {
    throw coordinatorError('MESH_ERR_COORDINATOR_NEEDS_RECOVERY', 'It was killed.');
  };
  await change(world, writer, overrides);
  return world.restart(writer);
}

describe('a stale Coordinator', () => {
  it('immediately fetches the key from a ready peer', async () => {
    await using world = await readyWorld(3);
    await change(world, world.members[0]);
    await world.advance(100);
    expect(world.statuses()).toEqual(['ready', 'ready', 'ready']);
    expect(distinct(world, keyOf)).toBe(1);
  });

  it.each([2, 3, 5])('continues with its seed if the writer of %i restarts', async (size) => {
    await using world = await readyWorld(size);
    const [writer, survivor] = world.members;
    const before = stateOf(survivor);
    await changeAndRestart(world, writer);
    await world.advance(8_000);
    expect(new Set(world.statuses())).toEqual(new Set(['ready']));
    expect([distinct(world, keyOf), stateOf(survivor).generation]).toEqual([1, 2]);
    expect(stateOf(survivor).meshKey.reveal()).not.toEqual(before.meshKey.reveal());
    for (const [one, other] of [
      [before, stateOf(survivor)],
      [stateOf(survivor), before],
    ]) {
      const { publicKey } = new X509Certificate(other.authority.rootCertificate);
      expect(new X509Certificate(one.authority.intermediateCertificate).verify(publicKey)).toBe(
        true,
      );
    }
  });

  it('stays up if its recovery crashes repeatedly', async () => {
    await using world = await readyWorld(1);
    let crashes = 0;
    const recover =
      (ports) =>
      (...args) => {
        if (crashes++ < 12) throw new TypeError('a fault of the program');
        return ports.transport.recover(...args);
      };
    const member = await world.add({
      wrap: (ports) => ({ ...ports, transport: { recover: recover(ports) } }),
    });
    await world.advance(200_000);
    expect([crashes, member.status]).toEqual([13, 'ready']);
  });

  it('derives the same key as a peer that it cannot reach', async () => {
    await using world = await readyWorld(3);
    world.readyPeersOf = () => [];
    const [writer, one, other] = world.members;
    await changeAndRestart(world, writer);
    await world.advance(8_000);
    expect(world.statuses()).toEqual(['ready', 'ready', 'recovering']);
    expect(keyOf(one)).toBe(keyOf(other));
  });

  it('does not continue if the new manifest has removed it', async () => {
    await using world = await readyWorld(2);
    const { policies } = manifestSource();
    const policy = { ...policies[COORDINATOR_IDENTITY], nodeKeys: ['22'.repeat(32)] };
    await changeAndRestart(world, world.members[0], {
      policies: { ...policies, [COORDINATOR_IDENTITY]: policy },
      referenceValues: { process: { nodeKeys: policy.nodeKeys }, hardware: 'optional' },
    });
    await world.advance(60_000);
    expect(world.statuses()).toEqual(['stale', 'recovering']);
  });

  it('never needs a seed share while one of three has the seed, in any order of changes and restarts', async () => {
    const step = fc.record({
      kind: fc.constantFrom('change', 'changeAndRestart', 'restart', 'wait'),
      at: fc.nat(2),
      ms: fc.constantFrom(0, 300, 1_900, 2_300),
    });
    const property = fc.property(fc.array(step, { minLength: 3, maxLength: 8 }), async (steps) => {
      await using world = await readyWorld(3);
      for (const { kind, at, ms } of steps) {
        const member = world.members[at];
        const mayRestart = world.members.some((one) => one !== member && stateOf(one) !== null);
        const mayChange = member.status === 'ready' && !member.ports.cell.view().isSuperseded;
        if (kind === 'change' && mayChange) await change(world, member);
        if (kind === 'changeAndRestart' && mayChange && mayRestart)
          await changeAndRestart(world, member);
        if (kind === 'restart' && mayRestart) await world.restart(member);
        await world.advance(ms);
      }
      await world.advance(30_000);
      expect(world.statuses()).toEqual(['ready', 'ready', 'ready']);
      expect(distinct(world, (one) => stateOf(one).record.transition)).toBe(1);
    });
    await fc.assert(property, { numRuns: 15 });
  });
});
