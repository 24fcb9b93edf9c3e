import { describe, expect, it, beforeEach } from 'vitest';
import {
  DAMAGED,
  CONTENT_BYTES_MAX,
  DELIVERIES_MAX,
  type HistoryEvent,
} from '../../actors/coordinator/ports/history.ts';
import type { LatestRecord } from '../../machines/coordinator/transition.ts';
import type { Digest } from '../../machines/kernel/ids.ts';
import type { MakeHistoryWorld } from '../support/coordinator/history-worlds.ts';
import { sha256 } from '../support/coordinator/memory-history.ts';
import { until } from '../support/until.ts';
import { expectRefusal } from '../support/thrown-code.ts';

const bytes = (text: string): Uint8Array => new TextEncoder().encode(text);
const record = (name: string, signer = 'a'): LatestRecord => ({
  transition: sha256(bytes(name)),
  signature: signer.repeat(192),
});
const UNAVAILABLE = { code: 'MESH_ERR_HISTORY_UNAVAILABLE' };

/** Every sentence of the port `History`, for any implementation of it. */
export function historySuite(name: string, make: MakeHistoryWorld): void {
  describe(name, () => specify(make));
}

function specify(make: MakeHistoryWorld): void {
  let world, history, other;
  beforeEach(async () => {
    world = await make();
    ({ history, other } = world);
    return () => world[Symbol.asyncDispose]();
  });

  describe('content', () => {
    it('is stored by kind under its SHA-256, and is visible to every handle', async () => {
      const digest = await history.put('manifests', bytes('one'));
      expect(digest).toBe(sha256(bytes('one')));
      expect(Buffer.from(await other.get('manifests', digest)).toString()).toBe('one');
      await expectRefusal(history.get('policies', digest), 'MESH_ERR_HISTORY_MISSING');
    });

    it('is stored idempotently, even if it is empty', async () => {
      for (const content of [bytes(''), bytes('one')]) {
        const first = await history.put('policies', content);
        expect(await other.put('policies', content)).toBe(first);
        expect(await history.get('policies', first)).toHaveLength(content.length);
      }
    });

    it('is hashed again on every read', async () => {
      const digest = await history.put('transitions', bytes('one'));
      await history.get('transitions', digest);
      await world.damage('transitions', digest, bytes('two'));
      await expectRefusal(history.get('transitions', digest), 'MESH_ERR_HISTORY_CORRUPT');
    });

    it('is reported as missing after it is removed', async () => {
      const digest = await history.put('transitions', bytes('one'));
      await world.remove('transitions', digest);
      await expectRefusal(other.get('transitions', digest), 'MESH_ERR_HISTORY_MISSING');
    });

    it('has a size limit', async () => {
      const largest = new Uint8Array(CONTENT_BYTES_MAX);
      const digest = await history.put('manifests', largest);
      expect(await history.get('manifests', digest)).toHaveLength(CONTENT_BYTES_MAX);
      await expectRefusal(
        history.put('manifests', new Uint8Array(CONTENT_BYTES_MAX + 1)),
        'MESH_ERR_HISTORY_TOO_LARGE',
      );
    });
  });

  describe('latest', () => {
    it('is null at first, and then the swapped-in value for every handle', async () => {
      expect(await history.latest()).toBeNull();
      expect(await history.compareAndSwap(null, record('1'))).toEqual({ type: 'swapped' });
      expect(await other.latest()).toEqual(record('1'));
      const { transition } = record('1');
      expect(await other.compareAndSwap(transition, record('2'))).toEqual({
        type: 'swapped',
      });
      expect(await history.latest()).toEqual(record('2'));
    });

    it('is not swapped if the expected value differs, and the actual value is reported', async () => {
      await history.compareAndSwap(null, record('1'));
      for (const expected of [null, record('2').transition])
        expect(await other.compareAndSwap(expected, record('3'))).toEqual({
          type: 'mismatch',
          found: record('1'),
        });
      expect(await history.latest()).toEqual(record('1'));
    });

    it('distinguishes two seeds that sign the same transition', async () => {
      await history.compareAndSwap(null, record('1', 'a'));
      expect(await other.compareAndSwap(null, record('1', 'b'))).toEqual({
        type: 'mismatch',
        found: record('1', 'a'),
      });
    });

    it('is swapped by exactly one of many concurrent callers', async () => {
      const results = await Promise.all(
        Array.from({ length: 20 }, (_, index) =>
          (index % 2 ? history : other).compareAndSwap(null, record(`${index}`)),
        ),
      );
      expect(results.filter(({ type }) => type === 'swapped')).toHaveLength(1);
      expect(results.filter(({ type }) => type === 'mismatch')).toHaveLength(19);
    });

    it('is reported as corrupt and is not swapped if it is malformed', async () => {
      await history.compareAndSwap(null, record('1'));
      await world.damageLatest(new Uint8Array(127));
      await expectRefusal(history.latest(), 'MESH_ERR_HISTORY_CORRUPT');
      expect(await history.compareAndSwap(record('1').transition, record('2'))).toMatchObject({
        type: 'unavailable',
        cause: { code: 'MESH_ERR_HISTORY_CORRUPT' },
      });
      // Who expects the damage replaces it, and nothing else.
      expect(await other.compareAndSwap(DAMAGED, record('3'))).toEqual({ type: 'swapped' });
      expect(await history.compareAndSwap(DAMAGED, record('4'))).toEqual({
        type: 'mismatch',
        found: record('3'),
      });
    });
  });

  describe('watch', () => {
    it('reports swaps by any handle until it is stopped', async () => {
      const events: HistoryEvent[] = [];
      const stop = history.watch((event) => events.push(event));
      await other.compareAndSwap(null, record('1'));
      await until(() => events.length > 0, 'the other handle is heard');
      events.length = 0;
      await history.compareAndSwap(record('1').transition, record('2'));
      await until(() => events.length > 0, 'the own handle is heard');
      expect(events).toContainEqual({ type: 'changed' });
      stop();
      stop();
      events.length = 0;
      await history.compareAndSwap(record('2').transition, record('3'));
      expect(events).toEqual([]);
    });
  });

  describe('deliveries', () => {
    const id = (index: number): Digest => sha256(bytes(`delivery ${index}`));

    it('are kept until dropped, newest first, upserted by id', async () => {
      await history.saveDelivery(id(1), bytes('one'));
      await history.saveDelivery(id(2), bytes('two'));
      await other.saveDelivery(id(1), bytes('again'));
      const texts = async () =>
        (await history.deliveries()).map(({ bytes }) => Buffer.from(bytes).toString());
      expect(await texts()).toEqual(['again', 'two']);
      await other.dropDelivery(id(1));
      await other.dropDelivery(id(1));
      expect(await texts()).toEqual(['two']);
    });

    it('are limited in number, and the oldest are dropped first', { tags: ['slow'] }, async () => {
      for (let index = 0; index < DELIVERIES_MAX + 3; index++)
        await history.saveDelivery(id(index), bytes(`${index}`));
      const kept = await history.deliveries();
      expect(kept).toHaveLength(DELIVERIES_MAX);
      expect(kept[0]?.id).toBe(id(DELIVERIES_MAX + 2));
      expect(kept.at(-1)?.id).toBe(id(3));
    });
  });

  describe('close', () => {
    it('cancels watches, refuses later calls and is idempotent', async () => {
      const events: HistoryEvent[] = [];
      history.watch((event) => events.push(event));
      await history.close();
      await history.close();
      await expect(history.latest()).rejects.toMatchObject(UNAVAILABLE);
      await expect(history.put('manifests', bytes('a'))).rejects.toMatchObject(UNAVAILABLE);
      expect(await history.compareAndSwap(null, record('1'))).toMatchObject({
        type: 'unavailable',
      });
      await other.compareAndSwap(null, record('1'));
      expect(events).toEqual([]);
    });
  });
}
