/** One process of `billing.bench.ts`. It answers each command with `{ result }`. */
import { get } from 'node:http';
import { fromPromise, setup } from 'xstate';
import { callOf, keyed, postgresJournal, reply, startTree } from '../../runtime/actors.ts';

const { url, name, provider, actors, concurrency, isDue } = JSON.parse(process.argv[2]);
const DAY_MS = 86_400_000;
const ASK_EVERY_MS = 50;

// Moving the wall clock makes all timers due at once.
const { now } = Date;
let shiftMs = isDue ? DAY_MS : 0;
Date.now = () => now() + shiftMs;

const charge = fromPromise(async ({ input, self, signal }) => {
  const { key, attempt } = callOf(self);
  const response = await new Promise((resolve, reject) => {
    get(`${provider}/${input as string}/${key}/${attempt}`, { signal }, resolve).on(
      'error',
      reject,
    );
  });
  const { statusCode, headers } = response.resume();
  if (statusCode !== 200) throw Object.assign(new Error(`Status ${statusCode}`), { headers });
});

const logic = setup({ actors: { charge } }).createMachine({
  id: 'subscription',
  initial: 'active',
  on: { status: { actions: reply(() => ({ type: 'fine' })) } },
  states: {
    active: { after: { [DAY_MS]: 'charging' } },
    charging: { invoke: { src: 'charge', input: ({ self }) => self.id, onDone: 'paid' } },
    paid: {},
  },
});

const retryAfterMs = ({ headers }) => 1000 * headers['retry-after'];
const tree = await startTree(
  keyed({
    id: 'subscription',
    logic,
    sleepAfterMs: 1000,
    calls: { charge: { concurrency, retryAfterMs } },
  }),
  { journal: postgresJournal({ url, name }), logger: () => {} },
);

const asks = [];
let asking;

async function ask() {
  const startMs = now();
  const path = `subscription/${Math.floor(Math.random() * actors)}`;
  const [{ status }] = await Promise.allSettled([
    tree.ask(path, { type: 'status' }, { timeoutMs: 30_000 }),
  ]);
  return { startMs, endMs: now(), isAnswered: status === 'fulfilled' };
}

const commands = {
  async fill() {
    for (let first = 0; first < actors; first += 1000) {
      const keys = Array.from({ length: Math.min(1000, actors - first) }, (_, at) => first + at);
      const options = { timeoutMs: 300_000 };
      await Promise.all(
        keys.map((key) => tree.ask(`subscription/${key}`, { type: 'status' }, options)),
      );
    }
  },
  overview: () => tree.cluster.overview(),
  paid: async () => (await tree.cluster.count('subscription', { state: 'paid' }))[0]?.actors,
  nextDay: () => void (shiftMs = DAY_MS),
  startAsking: () => void (asking = setInterval(() => asks.push(ask()), ASK_EVERY_MS)),
  stopAsking: () => (clearInterval(asking), Promise.all(asks)),
};

process.on('message', (command) => {
  void Promise.resolve(commands[command]()).then((result) => process.send({ result }));
});
for (const event of ['disconnect', 'SIGTERM']) process.on(event, () => process.exit());
process.send({});
