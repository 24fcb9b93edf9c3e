/** What happens to an office in a month, in an order that a seed chooses, and the books at its end. */
import { execFileSync } from 'node:child_process';
import { appendFileSync, rmSync, statSync, statfsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect } from 'vitest';
import { MESSAGES_PER_HOUR } from '../../../runtime/mesh/alerts/delivery-retry.ts';
import { SEAT_CENTS, SEATS } from '../../examples/ticket-shop/machines.ts';
import { seeded } from '../seeded.ts';
import { eventually } from '../until.ts';
import { writeApp } from './apps.ts';
import { pollUntil } from './poll-until.ts';
import { serverDies } from './death.ts';
import { disruptionsOf } from './disruptions.ts';
import { INSTALL, PASSPHRASE, PROJECT, type Office } from './office.ts';
import type { Computer } from './systems.ts';
import { controlOf, watchStatus } from './truth.ts';

/** Who deploys an app, if not the owner. */
const DEPLOYERS = { web: 'ci', chat: 'ci', site: 'ada', wiki: 'ada' };
/** They answer with their version. */
const VERSIONED = ['web', 'chat', 'site', 'wiki', 'uploads', 'gallery'];
const STORES = ['web', 'uploads', 'wiki', 'chat', 'gallery'];
/** What a visit cannot do without, and what therefore is in one place only. An order is an actor in one instance. */
const NEEDS = {
  'web/visits': ['cache'],
  uploads: ['uploads'],
  wiki: ['wiki'],
  gallery: ['gallery'],
  tickets: ['db', 'tickets'],
};

/** A replaced runtime closes a connection that stays idle for five seconds. A busy client notices its start late. */
const UPGRADE_IDLE_MS = 4_500;
const LATE = /no reply within|not stored in time|timeout/;

/** By what is wrong: the app, the file, and what is added to it. */
const BROKEN = {
  'a syntax error': ['chat', 'server.js', '}'],
  'a migration that fails': ['web', 'migrate.js', 'process.exit(1);'],
  'a worker that exits': ['web', 'worker.js', 'process.exit(1);'],
  'an error in an app with data': ['wiki', 'server.js', 'throw new Error("No such table.");'],
  'an app that never listens': [
    'prices',
    'server.js',
    'for (;;) Atomics.wait(new Int32Array(new SharedArrayBuffer(4)), 0, 0);',
  ],
  'the second of two apps': ['uploads', 'server.js', 'process.exit(1);'],
};
export const MISTAKES = Object.keys(BROKEN);
export const MISHAPS = [
  'a secret leaks',
  'a server dies and is replaced',
  'a link breaks',
  'a server is drained',
  'actors crash',
  'a release renames states',
  'an image is deployed',
  'a disk fills',
  'one server loses power',
  'all servers lose power',
  'certificates expire',
  'the package is upgraded',
  'a user leaves',
];

/** `days` in the order of that seed. */
export function shuffled(days: readonly string[], seed: number): string[] {
  const fraction = seeded(seed);
  const all = days
    .map((day) => ({ day, place: fraction() }))
    .toSorted((a, b) => a.place - b.place)
    .map(({ day }) => day);
  // The clock of etcd cannot be moved: it would refuse the certificate of a machine that joins afterwards.
  const bound = all.filter((day) => day.startsWith('a server dies'));
  if (all.includes('certificates expire')) bound.push('certificates expire');
  const places = bound.map((day) => all.indexOf(day)).toSorted((a, b) => a - b);
  for (const [at, place] of places.entries()) all[place] = bound[at];
  return all;
}

const twice = (all: readonly unknown[]) => all.filter((one, at) => all.indexOf(one) !== at);

/** Grows `file` until its disk is full. Call it before each check, because the mesh and its apps also delete files. */
function fill(file: string): void {
  const { bavail, bsize } = statfsSync(dirname(file));
  const bytes = (statSync(file, { throwIfNoEntry: false })?.size ?? 0) + bavail * bsize - 2 ** 24;
  // Other processes write meanwhile, so `fallocate` may fail. `cat` takes whatever is left.
  const script = 'fallocate -l "$1" "$0"; cat /dev/zero >> "$0"; true';
  execFileSync('sh', ['-c', script, file, `${bytes}`], { stdio: 'ignore' });
}

export type Tools = ReturnType<typeof toolsOf>;

/** The books of the month, and the steps that its days share. */
function toolsOf(office: Office, seed: number) {
  const { members, laptop, starting, away } = office;
  const fraction = seeded(seed);
  const pick = <One>(all: readonly One[]): One => all[Math.floor(fraction() * all.length)];
  const any = (): Computer => pick(office.serving());
  const project = join(laptop.root, PROJECT);
  const books = {
    version: 1,
    /** By app, where it is not the first. */
    versions: {},
    deployers: { ...DEPLOYERS },
    /** When visitors of these addresses and apps could not be served. */
    outages: [],
    /** When replaced runtimes were closing their idle connections. */
    upgrade: { fromMs: 0, toMs: 0 },
    /** What these apps stored between these times was on a server that died, and in no backup. */
    losses: [],
    /** The machine that makes the backups. */
    keeper: undefined,
    endWatch: undefined,
  };
  const nameOf = (server: Computer): string => [...members].find(([, one]) => one === server)[0];

  async function appsOn(server: Computer): Promise<string[]> {
    const control = controlOf(server);
    const [servers, instances] = await Promise.all([control.machines(), control.ps()]);
    const { nodes } = servers.find(({ isHere }) => isHere);
    return instances.filter(({ node }) => nodes.includes(node)).map(({ app }) => app);
  }

  /** Failures at these machines and of these apps are excused from now until orders are taken after `work`. */
  async function excused(servers: Computer[], apps: string[], work: () => Promise<unknown>) {
    const addresses = servers.map(({ address }) => address);
    const one = { addresses, apps, fromMs: Date.now(), toMs: Number.MAX_SAFE_INTEGER };
    books.outages.push(one);
    await work();
    const ordersOf = async () => (await office.balance()).orders.placed;
    // The ticket shop has found its database and its other instances again.
    const placed = await ordersOf();
    await pollUntil(async () => (await ordersOf()) > placed + 1, 'orders are taken again');
    one.toMs = Date.now();
  }

  /** The same, until all is well again. */
  const outage = (servers: Computer[], apps: string[], work: () => Promise<unknown>) =>
    excused(servers, apps, async () => {
      await work();
      await office.allWell([...members.values()]);
      for (const server of servers) away.delete(server);
    });

  async function powerOff(server: Computer): Promise<void> {
    away.add(server);
    await Promise.all([server.powerOff(), office.balance()]);
  }

  async function powerOn(server: Computer): Promise<void> {
    starting.add(server);
    await server.powerOn();
    await pollUntil(
      () =>
        controlOf(server)
          .info()
          .then(() => true),
      `${server.name} starts its mesh`,
    );
    starting.delete(server);
  }

  const isAlerted = (kind: string, text: RegExp, sinceCount: number) =>
    pollUntil(
      async () =>
        (await office.tell()).notices
          .slice(sinceCount)
          .some((one) => one.kind === kind && text.test(one.text)),
      `a notice of the kind ${kind} with ${text}`,
    );

  /** By whom it belongs to. */
  const deploy = (app: string, server = any()) =>
    office.try(server, `run ${app} ./${app}`, { user: books.deployers[app] });

  async function release(app: string, server: Computer, health = {}): Promise<void> {
    books.versions[app] = ++books.version;
    await writeApp(project, app, books.version, health);
    const { exitCode, stdout, stderr } = await deploy(app, server);
    expect(exitCode, stdout + stderr).toBe(0);
  }

  /** Resolves to the time at which the backup began. It is refused while that of a night is under way. */
  async function backUp(): Promise<number> {
    let beganMs;
    await pollUntil(async () => {
      beganMs = Date.now();
      await office.mesh(books.keeper, 'backup');
      return true;
    }, 'a backup');
    return beganMs;
  }

  const steps = { excused, outage, powerOff, powerOn, isTold: isAlerted, deploy, release, backUp };
  return { office, project, books, pick, any, nameOf, appsOn, ...steps };
}

export function monthOf(office: Office, seed: number) {
  const { members, starting } = office;
  const tools = toolsOf(office, seed);
  const { project, books, pick, any, nameOf, appsOn } = tools;
  const { outage, powerOff, powerOn, isTold: isAlerted, deploy, release } = tools;

  async function expectVersions(server: Computer): Promise<void> {
    for (const app of VERSIONED)
      expect(await office.visit(server, app), app).toBe(`v${books.versions[app] ?? 1}`);
    expect(await office.visit(server, 'web', '/price')).toMatch(`v${books.versions.prices ?? 1} `);
  }

  async function breakOne(mistake: string): Promise<void> {
    const [app, file, code] = BROKEN[mistake];
    const apps = mistake === 'the second of two apps' ? ['prices', app] : [app];
    // It is watched until it has ended, however slowly it starts.
    const health = code.includes('wait') ? { startTimeoutMs: 3_000 } : { stableMs: 120_000 };
    for (const one of apps) await writeApp(project, one, 0, one === app ? health : {});
    appendFileSync(join(project, app, file), `\n${code}`);
    const { exitCode, stdout, stderr } = await (apps.length > 1
      ? office.try(any(), 'apply')
      : deploy(app));
    expect(exitCode, stdout + stderr).not.toBe(0);
    expect(stderr).toMatch(/reverted|failed/);
    for (const one of apps) await writeApp(project, one, books.versions[one] ?? 1);
    await office.allWell();
  }

  const days = {
    'a deployment': () =>
      release(pick([...VERSIONED, 'web', 'site', 'prices', 'tickets', 'billing', 'cache']), any()),
    'an image is deployed': () => release('gallery', any()),
    'a server dies and is replaced': () => serverDies(tools, true),
    'a server dies and is removed': () => serverDies(tools, false),
    ...disruptionsOf(tools),
    ...Object.fromEntries(MISTAKES.map((mistake) => [mistake, () => breakOne(mistake)])),

    async 'a secret leaks'() {
      await office.tell({ passwords: ['first', 'second'] });
      await office.mesh(any(), 'secret set web MAIL_PASSWORD', { input: 'second' });
      await office.allWell();
      const witness = any();
      await pollUntil(
        async () =>
          (await controlOf(witness).ps()).filter(({ app }) => app === 'web-worker').length === 1,
        'the worker with the old one has ended',
      );
      const { mails } = await office.tell({ passwords: ['second'] });
      await pollUntil(async () => (await office.tell()).mails.length > mails.length, 'mails go on');
    },

    async 'a disk fills'() {
      const server = any();
      const { notices: alerts } = await office.tell();
      const file = join(server.disk, 'ballast');
      await outage(
        [],
        (await appsOn(server)).filter((app) => app === 'db'),
        async () => {
          await pollUntil(async () => {
            fill(file);
            const seen = await office.tell();
            // A server that has reached its hourly limit keeps this alert for the next summary.
            const sent = seen.senders.filter((one) => one === nameOf(server)).length;
            const { troubles: problems } = await controlOf(server).notices();
            const reported =
              sent < MESSAGES_PER_HOUR ? seen.notices.slice(alerts.length) : problems;
            return reported.some(({ kind }) => kind === 'disk');
          }, 'an alert about the disk');
          await eventually(async () => {
            fill(file);
            expect(await office.mesh(server, 'node ls 2>&1')).toContain(
              `disk of ${nameOf(server)} is full`,
            );
          });
          rmSync(file);
        },
      );
    },

    async 'one server loses power'() {
      const server = any();
      const { notices: alerts } = await office.tell();
      await outage([server], await appsOn(server), async () => {
        await powerOff(server);
        await isAlerted('machine', new RegExp(nameOf(server)), alerts.length);
        await powerOn(server);
      });
    },

    async 'all servers lose power'() {
      const servers = office.serving();
      await outage(servers, [], async () => {
        await Promise.all(servers.map(powerOff));
        for (const server of servers) starting.add(server);
        await Promise.all(servers.map(powerOn));
      });
    },

    /** Apps have theirs for 24 hours, and visitors are shown one for 18. */
    async 'certificates expire'() {
      const witness = any();
      await office.newAuthority();
      for (const hours of [13, 26]) {
        office.hoursAhead = hours;
        for (const server of office.serving()) office.setClock(server);
        const isRenewed = ({ identity }) =>
          identity === null ||
          Date.parse(identity.notAfter) > Date.now() + (hours + 20) * 3_600_000;
        await pollUntil(
          async () => (await controlOf(witness).ps()).every(isRenewed),
          'all are renewed',
        );
        await pollUntil(
          async () => (await controlOf(witness).ps()).every(({ identity }) => !identity?.served),
          'all serve what they have got',
        );
        await office.allWell();
      }
      await office.allHaveCertificates();
    },

    async 'the package is upgraded'() {
      const fromMs = Date.now();
      for (const server of office.serving()) {
        const { pid } = await controlOf(server).info();
        starting.add(server);
        await server.install();
        starting.delete(server);
        const { pid: next } = await controlOf(server).info();
        expect(next).not.toBe(pid);
        expect(await server.ok('systemctl show -P MainPID mesh')).toBe(String(next));
        await office.allWell();
      }
      books.upgrade = { fromMs, toMs: Date.now() + 2 * UPGRADE_IDLE_MS };
    },

    async 'a user leaves'() {
      expect((await office.try(any(), 'restart web', { user: 'bob' })).exitCode).not.toBe(0);
      await office.mesh(any(), 'history web', { user: 'bob' });
      await office.mesh(any(), 'access rm ada');
      books.deployers = { web: 'ci', chat: 'ci' };
      for (const server of office.serving())
        await eventually(async () =>
          expect((await office.try(server, 'status', { user: 'ada' })).exitCode).not.toBe(0),
        );
      // What she has signed would not start again.
      await office.mesh(any(), 'apply');
      for (const app of ['site', 'wiki']) await office.mesh(any(), `restart ${app}`);
    },
  };

  /** What an app has acknowledged and does not have, and what it has twice. */
  async function faultsOfStores(server: Computer, stored) {
    const faults = { lost: [], twice: [] };
    for (const app of STORES) {
      const ids = (await office.visit(server, app, '/all')).split('\n');
      const diedWithServer = (atMs: number) =>
        books.losses.some(
          ({ apps, fromMs, toMs }) => apps.includes(app) && atMs >= fromMs && atMs <= toMs,
        );
      faults.lost.push(
        ...stored[app]
          .filter(({ id, atMs }) => !ids.includes(id) && !diedWithServer(atMs))
          .map(({ id }) => `${app} ${id}`),
      );
      faults.twice.push(...twice(ids).map((id) => `${app} ${id}`));
    }
    return faults;
  }

  const during = (fromMs: number, toMs: number) =>
    books.outages.filter((one) => toMs >= one.fromMs && fromMs <= one.toMs);

  function isExcused({ address, place, why, idleMs, fromMs, toMs }): boolean {
    // The request was sent just as its idle connection was closed. A browser would repeat it (RFC 9112 §9.3.1).
    const isUpgrade = fromMs >= books.upgrade.fromMs && fromMs <= books.upgrade.toMs;
    if (isUpgrade && idleMs >= UPGRADE_IDLE_MS && /hang up|ECONNRESET/.test(why)) return true;
    const [, needed = []] = Object.entries(NEEDS).find(([start]) => place.startsWith(start)) ?? [];
    return during(fromMs, toMs).some(
      ({ addresses, apps }) =>
        addresses.includes(address) || needed.some((app) => apps.includes(app)),
    );
  }

  return {
    [Symbol.asyncDispose]: async () => void (await books.endWatch?.()),

    async begin() {
      await office.backUpEachNight((books.keeper = any()));
      books.endWatch = watchStatus(members, starting);
    },

    async day(name: string) {
      await office.tell({ day: name });
      await days[name]();
      await office.allWell();
      const server = any();
      await eventually(() => expectVersions(server));
    },

    /** Visitors go. Resolves to what must be empty, and to what shows that something was looked at. */
    async close() {
      const untruth = await books.endWatch();
      const server = any();
      await pollUntil(
        async () => !(await office.tell({ isClosed: true })).hasVisitors,
        'visitors go',
      );
      const letters = (await office.visit(server, 'web', '/all')).split('\n');
      let seen;
      await pollUntil(async () => {
        seen = await office.tell();
        const sent = new Set(seen.mails.map(({ id }) => id));
        return letters.every((id) => sent.has(id)) && seen.jobs.length > 0;
      }, 'each mail has arrived, and a job has run');
      await pollUntil(async () => {
        const { troubles: problems } = await controlOf(server).notices();
        const open = problems.filter(({ kind }) => kind === 'machine' || kind === 'crash');
        if (open.length > 0) throw new Error(JSON.stringify(open));
        return true;
      }, 'the incidents of servers and apps are closed');
      const { stored, orders, mails, jobs, ticks, failures, notices: alerts } = seen;
      const sold = orders.confirmed.length;
      await eventually(async () =>
        expect(JSON.parse(await office.visit(server, 'tickets', '/shows/hamlet'))).toEqual({
          type: 'stock',
          free: SEATS - sold,
          sold,
          cents: sold * SEAT_CENTS,
        }),
      );
      const clocks = Object.values(ticks).toSorted((a, b) => a.fromMs - b.fromMs);
      // A worker that dies between a mail and its note sends it again, wherever it runs.
      const isBeforeDeath = ({ id }) =>
        mails.some(
          ({ id: other, atMs }) =>
            other === id &&
            during(atMs, atMs + 5_000).some(({ addresses }) => addresses.length > 0),
        );
      const { failedGets = [], lateGets = [] } = Object.groupBy(
        failures.filter((one) => !isExcused(one)),
        ({ place, why }) =>
          place.startsWith('tickets/') && LATE.test(why) ? 'lateGets' : 'failedGets',
      );
      const again = new Set(twice(mails.map(({ id }) => id)));
      return {
        faults: {
          ...(await faultsOfStores(server, stored)),
          mailsWithOldSecret: seen.refusedMails,
          jobsTwice: twice(jobs),
          clocksTwice: clocks.filter(({ fromMs }, at) => fromMs < clocks[at - 1]?.toMs),
          failedGets: failedGets.slice(0, 20),
        },
        // On a busy machine a worker loses its lease and is killed, and an answer takes longer than the shop waits for it.
        ofQuiet: {
          mailsTwice: mails.filter((one) => again.has(one.id) && !isBeforeDeath(one)),
          lateGets: lateGets.slice(0, 20),
        },
        counts: {
          answers: seen.answers,
          ...Object.fromEntries(STORES.map((app) => [app, stored[app].length])),
          sold,
          mails: mails.length,
          jobs: jobs.length,
          clocks: clocks.length,
        },
        more: {
          untruth,
          excusedGets: failures.filter(isExcused).length,
          notices: alerts.map(({ kind, state }) => `${kind} ${state}`),
        },
      };
    },

    /** After the last backup all servers are gone, and an empty one takes their place. */
    async restore() {
      const { stored, orders } = await office.tell();
      await tools.backUp();
      const empty = office.spare;
      await Promise.all([office.prepare(empty), ...office.serving().map((one) => one.powerOff())]);
      await office.on(empty, INSTALL);
      await office.on(empty, `mesh restore ${office.vault}`, PASSPHRASE);
      await office.allWell([empty]);
      await eventually(() => expectVersions(empty));
      expect(await faultsOfStores(empty, stored)).toEqual({ lost: [], twice: [] });
      await eventually(async () =>
        expect(JSON.parse(await office.visit(empty, 'tickets', '/shows/hamlet')).sold).toBe(
          orders.confirmed.length,
        ),
      );
      expect(await empty.ok('curl -sSf http://127.0.0.1:8080/shop/')).toContain('1.1.0');
    },
  };
}
