import { describe, expect, it } from 'vitest';
import {
  RoutingTable,
  type AppRoute,
  type InFlight,
  type Target,
} from '../../../runtime/edge/routing-table.ts';
import { VirtualClock } from '../../support/virtual-clock.ts';

const target = (instance: string, port = 1): Target => ({
  instance,
  app: 'app',
  host: '127.0.0.1',
  port,
});
const request = (cancel: () => void = () => {}): InFlight => ({ cancel });

function routeIn(table: RoutingTable): AppRoute {
  const route = table.routeOf('app');
  if (!route) throw new Error('The app is published.');
  return route;
}

/** Picks `times` targets, each for a request that ends at once. */
function picks(table: RoutingTable, times: number): string {
  const route = routeIn(table);
  let names = '';
  for (let time = 0; time < times; time++) {
    const one = request();
    const state = table.begin(route, one);
    names += state?.target.instance ?? '-';
    if (state) table.end(state, one);
  }
  return names;
}

describe('RoutingTable', () => {
  it("picks an app's targets round-robin", () => {
    const table = new RoutingTable();
    table.publish('app', [target('a'), target('b'), target('c')]);
    expect(picks(table, 7)).toBe('bcabcab');
  });

  it('distinguishes unknown apps from apps without a target', () => {
    const table = new RoutingTable();
    expect(table.routeOf('app')).toBeUndefined();
    table.publish('app', []);
    expect(picks(table, 1)).toBe('-');
    table.publish('app', null);
    expect(table.routeOf('app')).toBeUndefined();
    expect(table.snapshot()).toEqual([]);
  });

  it('skips ejected targets unless all targets are ejected', () => {
    const table = new RoutingTable();
    table.publish('app', [target('a'), target('b'), target('c')]);
    table.setAvailable('a', false);
    expect(picks(table, 4)).toBe('bcbc');
    table.setAvailable('b', false);
    table.setAvailable('c', false);
    expect(picks(table, 3)).toBe('abc');
    table.setAvailable('b', true);
    table.setAvailable('nobody', false);
    expect(picks(table, 2)).toBe('bb');
    expect(table.routeOf('app')?.counters.snapshot().ejections).toBe(3);
  });

  it('never picks a draining target again, even when published once more', async () => {
    const table = new RoutingTable();
    table.publish('app', [target('a'), target('b')]);
    await table.drain('a', { deadlineMs: 10, clock: new VirtualClock() });
    expect(picks(table, 3)).toBe('bbb');
    table.publish('app', [target('a')]);
    expect(picks(table, 1)).toBe('-');
  });

  it('waits in a drain for a request that was picked just before', async () => {
    const clock = new VirtualClock();
    const table = new RoutingTable();
    table.publish('app', [target('a')]);
    const route = table.routeOf('app');
    const one = request();
    const state = route && table.begin(route, one);
    let drained: unknown;
    const draining = table.drain('a', { deadlineMs: 1_000, clock }).then((result) => {
      drained = result;
    });
    table.publish('app', []);
    await clock.advance(999);
    expect(drained).toBeUndefined();
    expect(table.inFlight('a')).toBe(1);
    if (state) table.end(state, one);
    await draining;
    expect(drained).toEqual({ cancelled: 0 });
    expect(clock.pending).toBe(0);
    expect(table.has('a')).toBe(false);
  });

  it.each([
    ['was taken out and published again', [[], [target('a')]]],
    ['moved to another port', [[target('a', 2)]]],
  ])('drains the earlier requests of an instance that %s', async (_, lists) => {
    const clock = new VirtualClock();
    const table = new RoutingTable();
    table.publish('app', [target('a')]);
    const one: InFlight = request(() => state && table.end(state, one));
    const state = table.begin(routeIn(table), one);
    for (const targets of lists) table.publish('app', targets);
    const draining = table.drain('a', { deadlineMs: 1_000, clock });
    await clock.advance(999);
    expect(table.inFlight('a')).toBe(1);
    await clock.advance(1);
    expect(await draining).toEqual({ cancelled: 1 });
    expect(table.inFlight('a')).toBe(0);
  });

  it('cancels the remaining requests at the drain deadline, and reports how many', async () => {
    const clock = new VirtualClock();
    const table = new RoutingTable();
    table.publish('app', [target('a')]);
    const route = routeIn(table);
    for (let count = 0; count < 3; count++) {
      const one: InFlight = { cancel: () => state && table.end(state, one) };
      const state = table.begin(route, one);
    }
    const draining = table.drain('a', { deadlineMs: 1_000, clock });
    await clock.advance(1_000);
    expect(await draining).toEqual({ cancelled: 3 });
  });

  it('stops an aborted drain without cancelling its requests', async () => {
    const clock = new VirtualClock();
    const table = new RoutingTable();
    table.publish('app', [target('a')]);
    const route = table.routeOf('app');
    let cancelled = 0;
    if (route)
      table.begin(
        route,
        request(() => cancelled++),
      );
    const abort = new AbortController();
    const draining = table.drain('a', { deadlineMs: 1_000, clock, signal: abort.signal });
    abort.abort(new Error('no more'));
    await expect(draining).rejects.toThrow('no more');
    await expect(table.drain('a', { deadlineMs: 1, clock, signal: abort.signal })).rejects.toThrow(
      'no more',
    );
    await clock.advance(2_000);
    expect(cancelled).toBe(0);
  });

  it('drains an unknown instance without cancelling anything', async () => {
    const table = new RoutingTable();
    const options = { deadlineMs: 1, clock: new VirtualClock() };
    expect(await table.drain('nobody', options)).toEqual({ cancelled: 0 });
  });

  it('treats an instance at a new address as a new target', () => {
    const table = new RoutingTable();
    table.publish('app', [target('a', 1)]);
    const route = table.routeOf('app');
    const one = request();
    const before = route && table.begin(route, one);
    table.publish('app', [target('a', 2)]);
    const after = route && table.begin(route, request());
    expect(after).not.toBe(before);
    expect(before?.isRemoved).toBe(true);
    if (before) table.end(before, one);
    expect(table.inFlight('a')).toBe(1);
  });

  it('ejects a target after consecutive connection failures, with backoff, until it responds', async () => {
    const clock = new VirtualClock();
    const table = new RoutingTable({ clock });
    table.publish('app', [target('a'), target('b')]);
    const [first] = routeIn(table).targets;
    if (!first) throw new Error('There is a target.');
    const failTimes = (times: number): void => {
      for (let time = 0; time < times; time++) table.failed(first);
    };
    failTimes(2);
    expect(picks(table, 4)).toContain('a');
    failTimes(1);
    expect(picks(table, 3)).toBe('bbb');
    await clock.advance(1_000);
    expect(picks(table, 2)).toContain('a');
    failTimes(1);
    await clock.advance(1_999);
    expect(picks(table, 3)).toBe('bbb');
    await clock.advance(1);
    expect(picks(table, 2)).toContain('a');
    failTimes(1);
    first.responded();
    expect(picks(table, 2)).toContain('a');
    failTimes(3);
    await clock.advance(1_000);
    expect(picks(table, 2)).toContain('a');
    expect(routeIn(table).counters.snapshot().ejections).toBe(4);
  });

  it('limits the number of apps and targets', () => {
    const table = new RoutingTable({ appsMax: 1, targetsMax: 2 });
    table.publish('app', [target('a'), target('b')]);
    const code = 'MESH_ERR_EDGE_APPS_LIMIT';
    expect(() => table.publish('other', [])).toThrow(expect.objectContaining({ code }));
    const three = [target('a'), target('b'), target('c')];
    expect(() => table.publish('app', three)).toThrow(expect.objectContaining({ code }));
    table.publish('app', null);
    table.publish('other', []);
    expect(table.snapshot()).toEqual([{ app: 'other', targets: [] }]);
  });
});
