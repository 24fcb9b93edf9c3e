import { expect, it } from 'vitest';
import { VirtualClock } from '../../../../runtime/library/testing/virtual-clock.ts';
import { StalledLinks } from '../../../../runtime/mesh/servers/stalled-links.ts';

/** A route answers after a number of milliseconds, or it `hangs` or `closes`. */
function suspectLink() {
  const clock = new VirtualClock();
  const signals = [];
  let routes;
  const links = new StalledLinks({
    clock,
    findRelay: async () => (routes.relayed === undefined ? undefined : 'c'),
    ask: (_, via, signal) =>
      new Promise((resolve) => {
        signals.push(signal);
        const route = via === undefined ? routes.direct : routes.relayed;
        if (route === 'closes') resolve(false);
        else if (route !== 'hangs') clock.setTimeout(() => resolve(true), route);
      }),
  });
  links.suspect('b');
  async function test([direct, relayed]) {
    routes = { direct, relayed };
    await Promise.all([links.test('b'), clock.advance(10_000)]);
    if (links.isStalled('b')) return 'stalled';
    return links.isSuspect('b') ? 'suspect' : 'cleared';
  }
  return { links, signals, test };
}

const HANGS = ['hangs', 10];
const CLOSES = ['closes', 10];
const WORKS = [10, 10];
const DOWN = ['hangs', 'hangs'];

it.each([
  ['a link that works', [WORKS], ['cleared']],
  ['a link that hangs, and is then repaired', [HANGS, WORKS], ['stalled', 'cleared']],
  ['a server that is busy for five seconds', [[5_000, 1_990]], ['cleared']],
  ['a server that does not answer through the relay either', [DOWN], ['cleared']],
  ['a link without a relay', [['hangs']], ['cleared']],
  ['a server that restarts', [CLOSES, WORKS], ['suspect', 'cleared']],
  ['a link that closes every connection', [CLOSES, CLOSES], ['suspect', 'stalled']],
  ['a stalled link whose server becomes busy', [HANGS, DOWN], ['stalled', 'stalled']],
])('the stalled-link check classifies %s', async (_, rounds, expected) => {
  const { signals, test } = suspectLink();
  const found = [];
  for (const routes of rounds) found.push(await test(routes));
  expect(found).toEqual(expected);
  expect(signals.filter(({ aborted }) => !aborted)).toEqual([]);
});

it('forgetting a suspect link aborts its running test', async () => {
  const { links, signals, test } = suspectLink();
  const found = test(HANGS);
  links.forget('b');
  expect(await found).toBe('cleared');
  expect(signals.map(({ aborted }) => aborted)).toEqual([true]);
});

it('a link that is suspected again stays suspect when an earlier test finishes', async () => {
  const { links, test } = suspectLink();
  const found = test(WORKS);
  links.forget('b');
  links.suspect('b');
  expect(await found).toBe('suspect');
});
