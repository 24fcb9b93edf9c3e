import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createInterface } from 'node:readline';
import { describe, expect, it, onTestFinished } from 'vitest';
import { SEATS, SEAT_CENTS } from '../examples/ticket-shop/machines.ts';
import { buildProgram } from '../support/durable/killed-programs.ts';
import { repetitions } from '../support/repetitions.ts';
import { minimalEnv } from '../support/run-folder.ts';
import { scratch } from '../support/scratch.ts';
import { seeded } from '../support/seeded.ts';
import { eventually } from '../support/until.ts';

const ORDERS = 200;
const KILLS = Number(process.env['MESH_KILL_ROUNDS'] ?? repetitions(40, 1_000));

function started(program, env) {
  const child = spawn(process.execPath, [program], {
    stdio: ['pipe', 'pipe', 'inherit'],
    env: { ...minimalEnv(), ...env },
  });
  onTestFinished(() => void child.kill('SIGKILL'));
  return { child, lines: createInterface({ input: child.stdout }), closed: once(child, 'close') };
}

describe('the ticket shop', () => {
  it('sells over HTTP, and charges once for a payment that is retried after kill -9', async () => {
    using folder = scratch();
    const open = async () => {
      const shop = started('specs/examples/ticket-shop/shop.ts', {
        PORT: '0',
        DATABASE_URL: folder.file('shop.sqlite'),
      });
      for await (const url of shop.lines)
        if (url.startsWith('http'))
          return {
            ...shop,
            call: async (method, path) => (await fetch(url + path, { method })).json(),
          };
      throw new Error('The shop did not start.');
    };
    const pay = '/orders/ann/pay?payment=p1&cents=5000';
    let shop = await open();
    const shows = (path, body) =>
      eventually(async () => expect(await shop.call('GET', path)).toMatchObject(body));
    expect(await shop.call('PUT', '/orders/ann?seats=-1')).toHaveProperty('error');
    await shop.call('PUT', '/orders/ann?show=hamlet&seats=2&email=ann@example.com');
    await shows('/orders/ann', { state: 'unpaid' });
    await shop.call('POST', pay);
    shop.child.kill('SIGKILL');
    await shop.closed;
    shop = await open();
    await shows('/orders/ann', { state: 'confirmed' });
    await shop.call('POST', pay);
    await shows('/shows/hamlet', { free: SEATS - 2, sold: 2, cents: 5000 });
    shop.child.kill('SIGTERM');
    await shop.closed;
  });

  it(`has no order stuck, no seat lost and no payment twice after ${KILLS} kill -9`, async () => {
    using folder = scratch();
    const program = await buildProgram(folder.file('program'), 'shop-program.ts');
    const load = () =>
      started(program, { NODE_COMPILE_CACHE: folder.file('cache'), NODE_ENV: 'production' });
    const random = seeded(1);
    const below = (max) => Math.floor(random() * max);
    const wishes = ['pay', 'pay', 'pay', 'cancel', 'forget'];
    const orders = Array.from({ length: ORDERS }, (_, at) => ({
      id: `${at}`,
      seats: 1 + below(5),
      wish: wishes[below(5)],
    }));
    const books = { withMail: 0, logged: [], stock: undefined };

    // Fills the compile cache, which a killed program does not write.
    const first = load();
    first.child.stdin.end(
      JSON.stringify({ file: ':memory:', seed: 1, customers: orders.slice(0, 5), isLast: true }),
    );
    await first.closed;

    // The next program loads while this one runs.
    let next = load();
    for (let life = 0; life <= KILLS; life++) {
      const { child, lines, closed } = next;
      const isLast = life === KILLS;
      if (!isLast) next = load();
      // It dies right before or after one of its commits; or by a signal from here, in whatever it does.
      const [dieAt, killAt] = isLast
        ? []
        : random() < 0.75
          ? [below(6)]
          : [undefined, ['opened', 'committing'][below(2)]];
      lines.on('line', (line) => {
        const [what, value, state] = JSON.parse(line);
        if (what === killAt) child.kill('SIGKILL');
        if (what === 'opened' && value > 0) books.withMail++;
        if (what === 'logged') books.logged.push(value);
        if (what === 'stock') books.stock = value;
        if (what === 'placed') orders[value].isPlaced = true;
        if (what === 'served') orders[value].isServed = true;
        if (what === 'mailed') orders[value].isMailed = true;
        if (what === 'ended') orders[value].state = state;
      });
      const customers = orders.slice(0, 1 + (ORDERS * life) / KILLS).filter((one) => !one.isServed);
      child.stdin.end(
        JSON.stringify({
          file: folder.file('shop.sqlite'),
          seed: life + 1,
          customers,
          dieAt,
          isLast,
        }),
      );
      expect(await closed).toEqual(isLast ? [0, null] : [null, 'SIGKILL']);
    }

    const admitted = orders.filter(({ state }) => state !== 'soldOut');
    const paid = admitted.filter(({ wish: intent }) => intent === 'pay');
    const sold = paid.reduce((sum, { seats }) => sum + seats, 0);
    console.log(JSON.stringify({ ...books, admitted: admitted.length, paid: paid.length }));
    expect(
      admitted.filter(
        ({ state, wish: intent }) => state !== (intent === 'pay' ? 'confirmed' : 'cancelled'),
      ),
    ).toEqual([]);
    expect(orders.filter(({ isMailed }) => isMailed)).toEqual(paid);
    expect(books).toMatchObject({
      logged: [],
      stock: { free: SEATS - sold, sold, cents: sold * SEAT_CENTS },
    });
    // The kills did meet mail on its way, and the shop did sell.
    expect(books.withMail).toBeGreaterThan(KILLS / 10);
    expect(sold).toBeGreaterThan(SEATS / 2);
  });
});
