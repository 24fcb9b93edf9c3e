/** Three machines with a shop, its site, a job and a worker, and a mishap on each day, chosen by a seed. */
import { execFileSync, spawn, spawnSync } from 'node:child_process';
import {
  existsSync,
  mkdirSync,
  readFileSync,
  readdirSync,
  rmSync,
  statfsSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { text } from 'node:stream/consumers';
import { fileURLToPath } from 'node:url';
import { connectControl } from '../../../runtime/mesh/control/client.ts';
import { seeded } from '../seeded.ts';
import { until } from '../until.ts';
import { joinServers, openLab, type LabServer } from './lab.ts';

const VISITORS = fileURLToPath(new URL('visitors.ts', import.meta.url));
const NAMES = ['alpha', 'beta', 'gamma'];
const BACKUP_DAYS = 5;
const LOG_LINES = 30;

const APPS = {
  web: [{}, `require('node:http').createServer((_, r) => r.end('ok')).listen(process.env.PORT);`],
  shop: [
    { data: true },
    `const fs = require('node:fs'), file = process.env.MESH_DATA_DIR + '/orders';
    const fd = fs.openSync(file, 'a');
    require('node:http').createServer(({ method, url }, response) => {
      try {
        if (method === 'POST') fs.appendFileSync(fd, '\\n' + url.slice(1) + ';'), fs.fsyncSync(fd);
        response.end(url === '/orders' ? fs.readFileSync(file) : 'ok');
      } catch {
        response.writeHead(507).end();
      }
    }).listen(process.env.PORT);`,
  ],
  billing: [{ schedule: '* * * * *' }, `console.log('minute', Math.floor(Date.now() / 60000));`],
  mailer: [{ type: 'worker' }, `setInterval(() => console.log('tick', Date.now()), 100);`],
};

export async function openWeek(seed: number) {
  const fraction = seeded(seed);
  const lab = openLab(4, { diskMb: 400 });
  const servers = lab.machines.slice(0, 3);
  const outside = lab.machines[3];
  const nameOf = (server: LabServer): string => NAMES[servers.indexOf(server)];
  const pick = <One>(all: readonly One[]): One => all[Math.floor(fraction() * all.length)];
  const controlOf = ({ home }: LabServer) => connectControl(home);
  /** When a machine could not be reached. */
  const outages = [];
  /** How long the commands took to say what had happened. */
  const delays = [];
  const diary: string[] = [];
  let backedUpMs = 0;
  let version = 0;

  const deploy = (server: LabServer, app: string, ...flags: string[]): Promise<string> => {
    const [manifest, code] = APPS[app];
    const folder = join(lab.folder, app);
    const runtime = { command: 'node', args: ['{dir}/main.js'] };
    mkdirSync(folder, { recursive: true });
    writeFileSync(join(folder, 'main.js'), `${code}\n// ${++version}`);
    writeFileSync(join(folder, 'mesh.json'), JSON.stringify({ ...manifest, runtime }));
    return server.start('run', app, folder, ...flags);
  };

  const isWell = async (server: LabServer): Promise<boolean> => {
    const control = controlOf(server);
    const [all, apps] = await Promise.all([control.machines(), control.apps()]);
    return (
      all.every((one) => one.state === 'alive' && one.isVoter && one.problems.length === 0) &&
      apps.every(({ state }) => state === 'running' || state === 'scheduled')
    );
  };
  const allWell = async (): Promise<void> => {
    for (const server of servers)
      await until(() => isWell(server), `${nameOf(server)} says that all is well`);
  };

  /** Until `witness` says so of `server`. */
  async function noticed(witness: LabServer, server: LabServer, what: RegExp, sinceMs: number) {
    const name = nameOf(server);
    await until(
      async () => {
        const row = (await controlOf(witness).machines()).find((one) => one.name === name);
        if (!row.problems.some((one) => what.test(one))) return false;
        const { slots } = await controlOf(witness).status('web');
        return row.state !== 'silent' || slots.every(({ node }) => node !== name);
      },
      `${diary.at(-1)}: ${nameOf(witness)} says ${what}`,
    );
    delays.push({ day: diary.at(-1), ms: Date.now() - sinceMs });
  }

  async function away(server: LabServer, work: (sinceMs: number) => Promise<unknown>) {
    const outage = { address: server.address, fromMs: Date.now(), toMs: Infinity };
    outages.push(outage);
    await work(outage.fromMs);
    await allWell();
    outage.toMs = Date.now();
  }

  const replaced = (witness: LabServer, server: LabServer): Promise<void> =>
    until(
      async () => {
        const row = (await controlOf(witness).machines()).find(
          (one) => one.name === nameOf(server),
        );
        const { state } = await controlOf(witness).status('mailer');
        return row.nodes.length === 0 && state === 'running';
      },
      `${diary.at(-1)}: what ran there runs elsewhere`,
    );

  const powerOff = async (server: LabServer): Promise<void> => {
    server.plug(false);
    await until(() => server.kill('') === 0);
  };

  const mishaps = {
    cut: (server: LabServer, witness: LabServer) =>
      away(server, async (sinceMs) => {
        server.plug(false);
        await Promise.all([
          noticed(witness, server, /is unreachable/, sinceMs),
          noticed(server, server, /is isolated/, sinceMs),
        ]);
        await replaced(witness, server);
        server.plug(true);
      }),
    plug: (server: LabServer, witness: LabServer) =>
      away(server, async (sinceMs) => {
        await powerOff(server);
        await noticed(witness, server, /is unreachable/, sinceMs);
        await replaced(witness, server);
        await deploy(witness, 'web');
        server.plug(true);
        await server.up('up');
      }),
    reboot: (server: LabServer) =>
      away(server, async () => {
        await powerOff(server);
        server.plug(true);
        await server.up('up');
      }),
    async 'full disk'(server: LabServer, witness: LabServer) {
      const file = join(server.disk, 'ballast');
      const { bavail, bsize } = statfsSync(server.disk);
      // Others write meanwhile, and take the rest.
      execFileSync('fallocate', ['-l', String(bavail * bsize - 2 ** 20), file]);
      execFileSync('sh', ['-c', 'cat /dev/zero >> "$0" 2> /dev/null; true', file]);
      await noticed(witness, server, /is full/, Date.now());
      // It is refused where it needs that machine.
      await Promise.allSettled([deploy(witness, 'web')]);
      rmSync(file);
    },
    upgrade: (server: LabServer) => server.start('upgrade'),
    deployment: (server: LabServer) => deploy(server, pick(['web', 'shop'])),
  };

  const linesOf = (app: string, word: string) =>
    servers.flatMap(({ home }) => {
      const folder = join(home, 'logs', app);
      return (existsSync(folder) ? readdirSync(folder) : [])
        .filter((file) => file.endsWith('.log'))
        .map((file) => readFileSync(join(folder, file), 'utf8'))
        .map((log) => [...log.matchAll(new RegExp(`${word} (\\d+)\n`, 'g'))].map(([, at]) => +at))
        .filter((times) => times.length > 0);
    });
  const ordersIn = (): Set<string> =>
    new Set(servers[0].get('/shop/orders').match(/^\d+(?=;)/gm) ?? []);

  let visitors;
  let output;
  const week = {
    diary,
    /** What each machine shows now, and the end of its log. */
    async explain(): Promise<string> {
      const parts = servers.map(async (server) => {
        const answers = [['node', 'ls'], ['status'], ['ps']].map((args) =>
          server.start(...args).catch((error) => error.message),
        );
        const log = server.log().split('\n').slice(-LOG_LINES).join('\n');
        return [`--- ${nameOf(server)}`, ...(await Promise.all(answers)), log].join('\n');
      });
      return [...diary, ...(await Promise.all(parts))].join('\n');
    },
    /** Copies the state folders and whole logs to there. */
    keep(folder: string) {
      mkdirSync(folder, { recursive: true });
      for (const server of servers) {
        writeFileSync(join(folder, `${nameOf(server)}.log`), server.log());
        spawnSync('cp', ['-a', server.home, join(folder, nameOf(server))]);
      }
    },

    async begin() {
      await joinServers({ machines: servers }, NAMES, '--listen', ':80');
      await deploy(servers[0], 'billing');
      await Promise.all([
        deploy(servers[0], 'web', '--min', '3', '--host', 'web.example.com'),
        deploy(pick(servers), 'shop', '--host', 'shop.example.com'),
        deploy(servers[0], 'mailer'),
      ]);
      await allWell();
      const [program, ...args] = [...outside.inside, process.execPath, VISITORS];
      const addresses = servers.map(({ address }) => address);
      visitors = spawn(program, [...args, ...addresses], { stdio: ['ignore', 'pipe', 'inherit'] });
      output = text(visitors.stdout);
    },

    async day(number: number, isLast: boolean) {
      const mishap = pick(Object.keys(mishaps));
      const server = pick(servers);
      diary.push(`day ${number} at ${new Date().toISOString()}: ${mishap} of ${nameOf(server)}`);
      await mishaps[mishap](server, pick(servers.filter((one) => one !== server)));
      await allWell();
      if (number % BACKUP_DAYS !== 0 && !isLast) return;
      const beganMs = Date.now();
      await servers[0].feed('a week of bad days', 'backup', join(lab.folder, 'backups'));
      backedUpMs = beganMs;
    },

    /** What must be empty, and what shows that something was looked at. */
    async end() {
      visitors.kill('SIGTERM');
      const { answers, failures, orders } = JSON.parse(await output);
      const all = await controlOf(servers[0]).machines();
      const { address: ofShop } = all.find(({ data }) => data.length > 0);
      const wasAway = (address: string, { fromMs, toMs }): boolean =>
        outages.some((one) => one.address === address && toMs >= one.fromMs && fromMs <= one.toMs);
      const isAtLostServer = (one): boolean => wasAway(one.address, one);
      const isExcused = (one): boolean =>
        isAtLostServer(one) || (one.app === 'shop' && wasAway(ofShop, one));
      const kept = ordersIn();
      await servers[0].start('restore', '--app', 'shop');
      const restored = ordersIn();
      const minutes = linesOf('billing', 'minute').flat();
      const spans = linesOf('mailer', 'tick').toSorted((a, b) => a[0] - b[0]);
      return {
        faults: {
          lostOrders: orders.filter(({ id }) => !kept.has(id)),
          notInBackup: orders.filter(({ id, atMs }) => atMs < backedUpMs && !restored.has(id)),
          jobsTwice: minutes.filter((minute, at) => minutes.indexOf(minute) !== at),
          workersTwice: spans.filter((one, at) => one[0] < spans[at - 1]?.at(-1)).map(([at]) => at),
          failedGets: failures.filter((one) => !isExcused(one)).slice(0, 20),
        },
        counts: {
          answers,
          failedWithoutShop: failures.filter((one) => !isAtLostServer(one)).length,
          orders: orders.length,
          jobs: minutes.length,
          workers: spans.length,
        },
        slowest: delays.toSorted((a, b) => b.ms - a.ms)[0],
      };
    },
    [Symbol.asyncDispose]: () => lab[Symbol.asyncDispose](),
  };
  return week;
}
