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
import { joinMachines, openLab, type LabMachine } from './lab.ts';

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
  const machines = lab.machines.slice(0, 3);
  const outside = lab.machines[3];
  const nameOf = (machine: LabMachine): string => NAMES[machines.indexOf(machine)];
  const pick = <One>(all: readonly One[]): One => all[Math.floor(fraction() * all.length)];
  const controlOf = ({ home }: LabMachine) => connectControl(home);
  /** When a machine could not be reached. */
  const outages = [];
  /** How long the commands took to say what had happened. */
  const delays = [];
  const diary: string[] = [];
  let backedUpMs = 0;
  let version = 0;

  const deploy = (machine: LabMachine, app: string, ...flags: string[]): Promise<string> => {
    const [manifest, code] = APPS[app];
    const folder = join(lab.folder, app);
    const runtime = { command: 'node', args: ['{dir}/main.js'] };
    mkdirSync(folder, { recursive: true });
    writeFileSync(join(folder, 'main.js'), `${code}\n// ${++version}`);
    writeFileSync(join(folder, 'mesh.json'), JSON.stringify({ ...manifest, runtime }));
    return machine.start('run', app, folder, ...flags);
  };

  const isWell = async (machine: LabMachine): Promise<boolean> => {
    const control = controlOf(machine);
    const [all, apps] = await Promise.all([control.machines(), control.apps()]);
    return (
      all.every((one) => one.state === 'alive' && one.isVoter && one.problems.length === 0) &&
      apps.every(({ state }) => state === 'running' || state === 'scheduled')
    );
  };
  const allWell = async (): Promise<void> => {
    for (const machine of machines)
      await until(() => isWell(machine), `${nameOf(machine)} says that all is well`);
  };

  /** Until `witness` says so of `machine`. */
  async function noticed(witness: LabMachine, machine: LabMachine, what: RegExp, sinceMs: number) {
    const name = nameOf(machine);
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

  async function away(machine: LabMachine, work: (sinceMs: number) => Promise<unknown>) {
    const outage = { address: machine.address, fromMs: Date.now(), toMs: Infinity };
    outages.push(outage);
    await work(outage.fromMs);
    await allWell();
    outage.toMs = Date.now();
  }

  const replaced = (witness: LabMachine, machine: LabMachine): Promise<void> =>
    until(
      async () => {
        const row = (await controlOf(witness).machines()).find(
          (one) => one.name === nameOf(machine),
        );
        const { state } = await controlOf(witness).status('mailer');
        return row.nodes.length === 0 && state === 'running';
      },
      `${diary.at(-1)}: what ran there runs elsewhere`,
    );

  const powerOff = async (machine: LabMachine): Promise<void> => {
    machine.plug(false);
    await until(() => machine.kill('') === 0);
  };

  const mishaps = {
    cut: (machine: LabMachine, witness: LabMachine) =>
      away(machine, async (sinceMs) => {
        machine.plug(false);
        await Promise.all([
          noticed(witness, machine, /is unreachable/, sinceMs),
          noticed(machine, machine, /is isolated/, sinceMs),
        ]);
        await replaced(witness, machine);
        machine.plug(true);
      }),
    plug: (machine: LabMachine, witness: LabMachine) =>
      away(machine, async (sinceMs) => {
        await powerOff(machine);
        await noticed(witness, machine, /is unreachable/, sinceMs);
        await replaced(witness, machine);
        await deploy(witness, 'web');
        machine.plug(true);
        await machine.up('up');
      }),
    reboot: (machine: LabMachine) =>
      away(machine, async () => {
        await powerOff(machine);
        machine.plug(true);
        await machine.up('up');
      }),
    async 'full disk'(machine: LabMachine, witness: LabMachine) {
      const file = join(machine.disk, 'ballast');
      const { bavail, bsize } = statfsSync(machine.disk);
      // Others write meanwhile, and take the rest.
      execFileSync('fallocate', ['-l', String(bavail * bsize - 2 ** 20), file]);
      execFileSync('sh', ['-c', 'cat /dev/zero >> "$0" 2> /dev/null; true', file]);
      await noticed(witness, machine, /is full/, Date.now());
      // It is refused where it needs that machine.
      await Promise.allSettled([deploy(witness, 'web')]);
      rmSync(file);
    },
    upgrade: (machine: LabMachine) => machine.start('upgrade'),
    deployment: (machine: LabMachine) => deploy(machine, pick(['web', 'shop'])),
  };

  const linesOf = (app: string, word: string) =>
    machines.flatMap(({ home }) => {
      const folder = join(home, 'logs', app);
      return (existsSync(folder) ? readdirSync(folder) : [])
        .filter((file) => file.endsWith('.log'))
        .map((file) => readFileSync(join(folder, file), 'utf8'))
        .map((log) => [...log.matchAll(new RegExp(`${word} (\\d+)\n`, 'g'))].map(([, at]) => +at))
        .filter((times) => times.length > 0);
    });
  const ordersIn = (): Set<string> =>
    new Set(machines[0].get('/shop/orders').match(/^\d+(?=;)/gm) ?? []);

  let visitors;
  let said;
  const week = {
    diary,
    /** What each machine shows now, and the end of its log. */
    async explain(): Promise<string> {
      const parts = machines.map(async (machine) => {
        const answers = [['node', 'ls'], ['status'], ['ps']].map((args) =>
          machine.start(...args).catch((error) => error.message),
        );
        const log = machine.log().split('\n').slice(-LOG_LINES).join('\n');
        return [`--- ${nameOf(machine)}`, ...(await Promise.all(answers)), log].join('\n');
      });
      return [...diary, ...(await Promise.all(parts))].join('\n');
    },
    /** Copies the state folders and whole logs to there. */
    keep(folder: string) {
      mkdirSync(folder, { recursive: true });
      for (const machine of machines) {
        writeFileSync(join(folder, `${nameOf(machine)}.log`), machine.log());
        spawnSync('cp', ['-a', machine.home, join(folder, nameOf(machine))]);
      }
    },

    async begin() {
      await joinMachines({ machines }, NAMES, '--listen', ':80');
      await deploy(machines[0], 'billing');
      await Promise.all([
        deploy(machines[0], 'web', '--min', '3', '--host', 'web.example.com'),
        deploy(pick(machines), 'shop', '--host', 'shop.example.com'),
        deploy(machines[0], 'mailer'),
      ]);
      await allWell();
      const [program, ...args] = [...outside.inside, process.execPath, VISITORS];
      const addresses = machines.map(({ address }) => address);
      visitors = spawn(program, [...args, ...addresses], { stdio: ['ignore', 'pipe', 'inherit'] });
      said = text(visitors.stdout);
    },

    async day(number: number, isLast: boolean) {
      const mishap = pick(Object.keys(mishaps));
      const machine = pick(machines);
      diary.push(`day ${number} at ${new Date().toISOString()}: ${mishap} of ${nameOf(machine)}`);
      await mishaps[mishap](machine, pick(machines.filter((one) => one !== machine)));
      await allWell();
      if (number % BACKUP_DAYS !== 0 && !isLast) return;
      const beganMs = Date.now();
      await machines[0].feed('a week of bad days', 'backup', join(lab.folder, 'backups'));
      backedUpMs = beganMs;
    },

    /** What must be empty, and what shows that something was looked at. */
    async end() {
      visitors.kill('SIGTERM');
      const { answers, failures, orders } = JSON.parse(await said);
      const all = await controlOf(machines[0]).machines();
      const { address: ofShop } = all.find(({ data }) => data.length > 0);
      const wasAway = (address: string, { fromMs, toMs }): boolean =>
        outages.some((one) => one.address === address && toMs >= one.fromMs && fromMs <= one.toMs);
      const isAtLostMachine = (one): boolean => wasAway(one.address, one);
      const isExcused = (one): boolean =>
        isAtLostMachine(one) || (one.app === 'shop' && wasAway(ofShop, one));
      const kept = ordersIn();
      await machines[0].start('restore', '--app', 'shop');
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
          failedWithoutShop: failures.filter((one) => !isAtLostMachine(one)).length,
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
