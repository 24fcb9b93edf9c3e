/**
 * The world outside an office: visitors of each machine, by HTTPS, and a server for mails, jobs and notices at the address
 * that is its argument. A message from the parent changes `reported`, and is answered with `seen`. Times are in milliseconds
 * of this machine.
 */
import { once } from 'node:events';
import { createServer } from 'node:http';
import { Agent, request } from 'node:https';
import { text } from 'node:stream/consumers';
import { setTimeout as wait } from 'node:timers/promises';
import { getEachMessage, sendMessage } from 'execa';
import { WebSocket } from 'ws';
import { SEAT_CENTS, SEATS } from '../../examples/ticket-shop/machines.ts';
import { RENAMED } from './apps.ts';

const PAUSE_MS = 2_000;
/** Longer than an edge holds a request. */
const GIVE_UP_MS = 180_000;
const LOOKS = [
  'site/',
  'web/visits',
  'web/price',
  'uploads/',
  'wiki/',
  'chat/',
  'gallery/',
  'tickets/shows/tosca',
];

const reported = {
  /** The current event of the month, which is recorded with each failure. */
  day: 'the set-up',
  /** Of the machines that a balancer would choose. */
  addresses: [],
  /** PEM, of the authorities that visitors trust. */
  roots: [],
  /** What the mail server accepts. */
  passwords: [],
  /** Visitors finish what they have begun, and go. */
  isClosed: false,
};
const seen = {
  answers: 0,
  failures: [],
  /** By app: what it has acknowledged, and when. */
  stored: { web: [], uploads: [], wiki: [], chat: [], gallery: [] },
  orders: { placed: 0, confirmed: [], cancelled: [] },
  mails: [],
  refusedMails: 0,
  jobs: [],
  /** By clock: its first and last tick. */
  ticks: {},
  notices: [],
  /** The server that sent each message with notices. */
  senders: [],
};

// Like a load balancer, visitors keep a connection between visits, but not until the proxy's idle timeout of 65 seconds.
const agent = new Agent({ keepAlive: true, timeout: 30_000 });
const idleSinceMs = new WeakMap();
agent.on('free', (socket) => idleSinceMs.set(socket, Date.now()));
/** By address: ends what is under way at a machine that the balancer has taken out. */
const cables = new Map<string, AbortController>();
let count = 0;

const optionsFor = (address: string, app: string) => ({
  servername: `${app}.example.com`,
  headers: { host: `${app}.example.com` },
  ca: reported.roots,
  signal: AbortSignal.any([AbortSignal.timeout(GIVE_UP_MS), cables.get(address).signal]),
});

/** Resolves to the body, or to undefined. A GET that fails is noted. */
async function ask(address: string, method: string, place: string): Promise<string | undefined> {
  const [app, ...path] = place.split('/');
  const fromMs = Date.now();
  let idleMs = 0;
  try {
    const options = { ...optionsFor(address, app), method, agent };
    const asking = request(`https://${address}/${path.join('/')}`, options);
    asking.on('socket', (socket) => (idleMs = fromMs - (idleSinceMs.get(socket) ?? fromMs)));
    const [response] = await once(asking.on('error', () => undefined).end(), 'response');
    const body = await text(response);
    if (response.statusCode !== 200) throw new Error(`${response.statusCode} ${body}`);
    seen.answers++;
    return body;
  } catch (error) {
    const why = error.message.slice(0, 300);
    const when = { day: reported.day, idleMs, fromMs, toMs: Date.now() };
    if (method === 'GET') seen.failures.push({ address, place, why, ...when });
    return undefined;
  }
}

/** Does that again and again, each time at the next machine. */
async function visitor(visit: (address: string) => Promise<unknown>): Promise<void> {
  for (let turn = 0; !reported.isClosed; await wait(PAUSE_MS))
    if (reported.addresses.length > 0)
      await visit(reported.addresses[turn++ % reported.addresses.length]);
}

/** Nobody sends the same again. */
async function store(address: string, app: string): Promise<void> {
  const id = `id${++count}`;
  if ((await ask(address, 'POST', `${app}/put/${id}`)) !== undefined)
    seen.stored[app].push({ id, atMs: Date.now() });
}

/** Ten messages over one connection. */
async function chat(address: string): Promise<void> {
  const { signal, ...options } = optionsFor(address, 'chat');
  const socket = new WebSocket(`wss://${address}/`, options);
  const ended = new AbortController();
  const open = { signal: AbortSignal.any([signal, ended.signal]) };
  socket.on('error', () => undefined).on('close', () => ended.abort());
  try {
    await once(socket, 'open', open);
    for (let left = 10; left > 0; left--, await wait(PAUSE_MS)) {
      socket.send(`id${++count}`);
      const [id] = await once(socket, 'message', open);
      seen.stored.chat.push({ id: String(id), atMs: Date.now() });
    }
  } catch {
    // What has no answer is not counted, and the next visit connects again.
  }
  socket.terminate();
}

/** The shop lets a customer repeat each request. Every third order is paid, as long as there are seats. */
async function order(): Promise<void> {
  const { orders } = seen;
  const id = ++orders.placed;
  const insist = async (method: string, path: string, state?: string): Promise<void> => {
    for (let turn = id; ; await wait(PAUSE_MS)) {
      const address = reported.addresses[turn++ % reported.addresses.length];
      const body = address && (await ask(address, method, `tickets/orders/${id}${path}`));
      if (body && (state === undefined || [state, RENAMED[state]].includes(JSON.parse(body).state)))
        return;
    }
  };
  const pays = id % 3 === 0 && orders.confirmed.length < SEATS - 1;
  await insist('PUT', '?show=hamlet&seats=1&email=a@example.com');
  await insist('GET', '', 'unpaid');
  await (pays ? insist('POST', `/pay?payment=first&cents=${SEAT_CENTS}`) : insist('DELETE', ''));
  const end = pays ? 'confirmed' : 'cancelled';
  await insist('GET', '', end);
  orders[end].push({ id, atMs: Date.now() });
}

const CHANNELS = {
  mail(id: string, password: string) {
    if (reported.passwords.includes(password))
      return void seen.mails.push({ id, atMs: Date.now() });
    seen.refusedMails++;
    return 403;
  },
  job: (minute: string) => void seen.jobs.push(Number(minute)),
  tick(clock: string, ms: string) {
    const { fromMs = Infinity, toMs = 0 } = seen.ticks[clock] ?? {};
    seen.ticks[clock] = { fromMs: Math.min(fromMs, +ms), toMs: Math.max(toMs, +ms) };
  },
};

async function receive(incoming, response): Promise<void> {
  const [, kind, ...words] = incoming.url.split('/');
  // A sender that dies meanwhile has sent nothing.
  const body = await text(incoming).catch(() => undefined);
  if (body === undefined) return;
  if (kind === 'hook') {
    const { machine: server, notices: alerts } = JSON.parse(body);
    seen.senders.push(server);
    seen.notices.push(...alerts);
  } else response.statusCode = CHANNELS[kind](...words) ?? 200;
  response.end();
}

const { hostname, port } = new URL(`http://${process.argv[2]}`);
createServer((incoming, response) => void receive(incoming, response)).listen(+port, hostname);

const visitors = Promise.all([
  ...LOOKS.map((place) => visitor((address) => ask(address, 'GET', place))),
  ...['web', 'uploads', 'wiki', 'gallery'].map((app) => visitor((address) => store(address, app))),
  visitor(chat),
  visitor(order),
]);
let hasVisitors = true;
void visitors.then(() => (hasVisitors = false));

for await (const message of getEachMessage()) {
  Object.assign(reported, message);
  for (const [address, cable] of cables) if (!reported.addresses.includes(address)) cable.abort();
  for (const address of reported.addresses)
    if (cables.get(address)?.signal.aborted !== false) cables.set(address, new AbortController());
  await sendMessage({ ...seen, hasVisitors });
}
process.exit();
