/** Plays one history, and records what `rules.ts` needs. */
import { seeded } from '../../support/seeded.ts';
import { nameOf, perform } from './commands.ts';
import { KINDS } from './packages.ts';
import { Pause } from './pause.ts';
import { clock, finish, runFor, runUntil } from './virtual-time.ts';
import { World } from './world.ts';

const SAMPLE_MS = 500;
/** Longer than the stable time, and than the interval of alerts. */
const SETTLE_MS = 12_000;
const SETTLE_ROUNDS = 10;
/** Longer than the default `--timeout`. */
const COMMAND_MS = 700_000;
/** After a reboot, the pause lasts until the last good version has had time to start again. */
const AFTER_REBOOT_MS = 10_000;
/** A server has a new lease by then. */
const RECONNECT_MS = 10_000;

const isOver = ({ exitCode }) => exitCode !== undefined;
const codesOf = (error) => (error?.code ? [error.code, ...codesOf(error.cause)] : []);

class Player {
  readonly #world: World;
  readonly #history;
  readonly calls = [];
  readonly samples = [];
  outage;

  constructor(world: World, history) {
    this.#world = world;
    this.#history = history;
  }

  #begin(command) {
    const world = this.#world;
    const chosen = world.servers[command.server];
    const server = world.live.includes(chosen) ? chosen : world.ask((_, one) => one);
    const { promise: killed, resolve: kill } = Promise.withResolvers<void>();
    const call = {
      ...command,
      kill,
      server: server.name,
      isOnPrevious: server.product.isPrevious,
      beganMs: clock.now(),
      endedMs: Infinity,
    };
    world.note(`${nameOf(call)} on ${server.name}`);

    // A push may wait for another one, and the mesh learns of it only after its build.
    const onPacked = () => (call.beganMs = clock.now());
    void perform(server, command, this.#history.hasVolume, { onPacked, killed }).then((result) => {
      // The end of the world breaks the connection of a command that hangs.
      if (world.isOver) return;
      const serving = world.live.length > 0 ? world.serving() : [];
      Object.assign(call, result, { codes: codesOf(result.error), endedMs: clock.now(), serving });
      world.note(`${nameOf(call)} exits with ${call.exitCode} ${JSON.stringify(call.error) ?? ''}`);
    });
    return call;
  }

  async alone(command) {
    const call = this.#begin(command);
    await runUntil(() => isOver(call), COMMAND_MS);
    await runFor(100);
    return call;
  }

  async #crash({ isReboot, downMs }): Promise<void> {
    const world = this.#world;
    const { leader } = world;
    world.note(`${leader.name} ${isReboot ? 'reboots' : 'is killed'}`);
    this.outage = { server: leader.name, isReboot, fromMs: clock.now(), toMs: Infinity };
    for (const call of this.calls)
      call.hasLostServer = call.server === leader.name && !isOver(call);
    const killed = leader.kill();
    if (isReboot) leader.programs.killAll();
    await finish(killed, 'The kill');
    await runFor(downMs);
    this.outage.hasNewLeader = world.leader !== leader;
    await leader.start();
    this.outage.toMs = clock.now();
    world.note(`${leader.name} is back, and ${world.leader.name} leads`);
    await runFor(isReboot ? AFTER_REBOOT_MS : 100);
  }

  async #partition({ downMs, outlastsCommands }): Promise<void> {
    const world = this.#world;
    const server = world.servers.find(({ name }) => name === this.calls[0].server);
    const { leader } = world;
    world.note(`${server.name} is cut off`);
    this.outage = { server: server.name, isPartition: true, fromMs: clock.now(), toMs: Infinity };
    server.cutOff();
    await runFor(downMs);
    this.outage.hasNewLeader = world.leader !== leader;
    if (!outlastsCommands) await this.#reconnect();
  }

  async #reconnect(): Promise<void> {
    const world = this.#world;
    const server = world.servers.find(({ isCutOff }) => isCutOff);
    if (server === undefined) return;
    server.isCutOff = false;
    world.note(`${server.name} is back, and ${world.leader.name} leads`);
    await runFor(RECONNECT_MS);
    this.outage.toMs = clock.now();
  }

  #suffer(fault): Promise<void> {
    return fault.isPartition ? this.#partition(fault) : this.#crash(fault);
  }

  async overlap(): Promise<void> {
    const world = this.#world;
    const { commands, step, fault, gapMs, losesClient } = this.#history;
    const digests = world.running('web').map(({ env }) => env.MESH_DIGEST);
    const pause = (world.pause = new Pause(step, digests));
    const sampling = setInterval(() => {
      if (world.live.length > 0) this.samples.push({ atMs: clock.now(), serving: world.serving() });
    }, SAMPLE_MS);

    for (const [at, command] of commands.entries()) {
      if (fault?.at === at) await this.#suffer(fault);
      const call = this.#begin(command);
      this.calls.push(call);
      const isWaiting = () => isOver(call) || (at === 0 && pause.isReached);
      await runUntil(isWaiting, at > 0 && step ? gapMs : COMMAND_MS);
      // `stop` returns before its instances drain.
      await runUntil(() => at === 0 && pause.isReached, 1_000);
      if (!pause.isReached) pause.resume();
      else if (at === 0 && losesClient) call.kill();
      await runFor(100);
    }
    if (fault?.at === commands.length) await this.#suffer(fault);
    await this.#reconnect();
    world.note('the pause ends');
    pause.resume();
    await runUntil(() => this.calls.every(isOver), COMMAND_MS);
    await this.settle();
    clearInterval(sampling);
  }

  async settle(): Promise<void> {
    for (let round = 0; round < SETTLE_ROUNDS; round++) {
      await runFor(SETTLE_MS);
      const apps = await this.query((mesh) => mesh.apps());
      if (apps.every(({ state }) => state !== 'deploying')) return;
    }
  }

  query(query) {
    return finish(this.#world.ask(query), 'A query');
  }
}

/** `products` has the loaded product of each release that the history needs. */
export async function play(history, products) {
  Math.random = seeded(history.seed);
  await using world = new World(history);
  return await playIn(world, history, products).catch((error) => {
    throw Object.assign(error, { trace: world.trace });
  });
}

async function playIn(world: World, history, products) {
  await world.start(history.releases.map((release) => products[release]));
  const player = new Player(world, history);
  for (const command of history.setUp) {
    const { exitCode, printed } = await player.alone(command);
    if (exitCode !== (KINDS[command.kind]?.isBad ? 1 : 0))
      throw new Error(`${nameOf(command)} failed in the set-up: ${printed}`);
  }
  await runFor(1_000);

  const firstLeader = world.leader;
  await player.overlap();
  const { calls, samples, outage } = player;
  const entries = await player.query((_, { fabric }) => fabric.history('shop'));
  const { troubles: incidents } = await player.query((mesh) => mesh.notices());
  for (const { generation, version, outcome, reason } of entries.toReversed())
    world.note(`generation ${generation}: ${version} ${outcome} ${reason?.message ?? ''}`);

  const observe = async (count: number) => ({
    calls: calls.slice(0, count),
    stored: await world.stored(),
    running: { web: world.running('web'), worker: world.running('worker') },
  });
  const ends = [await observe(calls.length)];
  for (const command of history.epilogue) {
    calls.push(await player.alone(command));
    await player.settle();
    ends.push(await observe(calls.length));
  }

  return {
    history,
    calls,
    samples,
    outage,
    entries,
    incidents,
    ends,
    releases: world.releases,
    trace: world.trace,
    wasPaused: world.pause.isReached,
    hadPreviousLeader: [firstLeader, world.leader].some(({ product }) => product.isPrevious),
  };
}
