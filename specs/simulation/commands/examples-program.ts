/**
 * Written histories for what the seeds do not check: warnings, the stop of a worker, and commands while a server is down.
 * It replaces the timers of its process, and takes the name of an example.
 */
import assert from 'node:assert/strict';
import { ROOT } from '../../compat/releases.ts';
import { perform } from './commands.ts';
import { Pause } from './pause.ts';
import { loadProduct } from './product.ts';
import { versionOf } from './programs.ts';
import { separateProcesses } from './server.ts';
import { finish, runFor, runUntil, useVirtualTime } from './virtual-time.ts';
import { World } from './world.ts';

const COMMAND_MS = 60_000;
const CLIENT = { onPacked() {}, killed: new Promise(() => {}) };

const run = (server, number: number, more = {}) =>
  perform(server, { name: 'run', number, kind: 'good', ...more }, false, CLIENT);

/** Resolves to the output of a command that succeeds. */
async function printedBy(command): Promise<string> {
  let result;
  void command.then((value) => (result = value));
  await runUntil(() => result !== undefined, COMMAND_MS);
  assert.equal(result?.exitCode, 0, result?.printed);
  return result.printed;
}

const EXAMPLES = {
  async 'lost-release'(product) {
    await using world = new World({ hasEtcd: true, lagMs: 0 });
    await world.start([product, product, product]);
    const [alpha, beta] = world.servers;
    const mesh = (...args: string[]) => printedBy(alpha.command(args, CLIENT));
    const version = async () => (await finish(world.stored(), 'A query')).version;
    async function holdRelease(number: number): Promise<void> {
      world.pause = new Pause('release');
      void run(beta, number);
      await runUntil(() => world.pause.isReached, COMMAND_MS);
    }
    for (const number of [1, 2]) await printedBy(run(alpha, number));

    await holdRelease(3);
    assert.match(await mesh('rollback', 'shop'), /only cancels/);
    assert.equal(await version(), 2);
    world.pause.resume();
    await runFor(10_000);

    await holdRelease(4);
    await finish(beta.kill(), 'The kill');
    await runFor(COMMAND_MS);
    assert.match(await mesh('status', 'shop'), /"expires"/);
    await mesh('rollback', 'shop');
    assert.equal(await version(), 1);

    const waiting = run(alpha, 5);
    await runFor(10_000);
    assert.equal(await version(), 1);
    await beta.start();
    assert.match(await printedBy(waiting), /on beta.* until 20\S+Z.*mesh node rm beta/);
  },

  async 'lost-import'(product) {
    await using world = new World({ hasEtcd: true, lagMs: 0 });
    await world.start([product, product, product]);
    const [alpha, beta] = world.servers;
    const mesh = (...args: string[]) => printedBy(alpha.command(args, CLIENT));
    await printedBy(perform(alpha, { name: 'run', number: 1, kind: 'good' }, true, CLIENT));

    world.pause = new Pause('drain', [world.running('web')[0].env.MESH_DIGEST]);
    void perform(beta, { name: 'data import', number: 2 }, true, CLIENT);
    assert.ok(await runUntil(() => world.pause.isReached, COMMAND_MS));
    void perform(beta, { name: 'data import', number: 3 }, true, CLIENT);
    await runFor(2_000);
    await finish(beta.kill(), 'The kill');
    world.pause.resume();
    await runFor(30_000);

    assert.doesNotMatch(await mesh('status', 'shop'), /"kind":"data"/);
    await mesh('restart', 'shop');
    assert.deepEqual(world.serving(), [1]);
  },

  async 'lost-successor'(product) {
    await using world = new World({ hasEtcd: true, lagMs: 0 });
    await world.start([product, product, product]);
    const [alpha, beta] = world.servers;
    await printedBy(run(alpha, 1));

    world.pause = new Pause('release');
    void run(alpha, 2);
    assert.ok(await runUntil(() => world.pause.isReached, COMMAND_MS));
    void run(beta, 3, { name: 'apply' });
    await runFor(2_000);
    await finish(beta.kill(), 'The kill');
    await runFor(30_000);
    world.pause.resume();
    await runFor(10_000);

    const history = await printedBy(alpha.command(['history', 'shop'], CLIENT));
    assert.match(history, /The release command succeeded, but a newer command had cancelled/);
  },

  async 'run-variables'(product) {
    await using world = new World({ hasEtcd: false });
    await world.start([product]);
    const [alpha] = world.servers;
    const mesh = (...args: string[]) => printedBy(alpha.command(args, CLIENT));
    const warning = /without .--env ONCE/;
    await printedBy(run(alpha, 1, { hasOnce: true }));
    assert.doesNotMatch(await mesh('env', 'set', 'shop', 'OTHER=new'), /--env/);
    assert.match(await mesh('env', 'set', 'shop', 'ONCE=new'), warning);

    await printedBy(run(alpha, 2));
    assert.match(await mesh('rollback', 'shop'), warning);
    await mesh('stop', 'shop');
    assert.match(await mesh('env', 'rm', 'shop', 'ONCE'), warning);
  },

  async 'joining-worker'(product) {
    for (const [kind, during, version, workers] of [
      ['good', [], 2, 0],
      ['good', ['restart', 'shop-worker'], 2, 1],
      ['good', ['stop', 'shop'], 1, 0],
      ['good', ['rollback', 'shop'], 1, 1],
      ['late-worker', ['restart', 'shop-worker'], 1, 0],
    ]) {
      await using world = new World({ hasEtcd: false });
      await world.start([product]);
      const [alpha] = world.servers;
      const mesh = (...args: string[]) => printedBy(alpha.command(args, CLIENT));
      await printedBy(run(alpha, 1));

      world.pause = new Pause('rollout');
      void run(alpha, 2, { kind, hasOnce: true });
      await runUntil(() => world.pause.isReached, COMMAND_MS);
      for (const args of [['stop', 'shop-worker'], during].filter((one) => one.length > 0)) {
        void alpha.command(args, CLIENT);
        await runFor(1_000);
      }
      world.pause.resume();
      await runFor(COMMAND_MS);
      assert.partialDeepStrictEqual(await finish(world.stored(), 'A query'), { version, workers });

      await mesh('env', 'set', 'shop', 'MODE=app');
      await mesh('env', 'set', 'shop-worker', 'MODE=own');
      await mesh('restart', 'shop-worker');
      await runFor(COMMAND_MS);
      const settings = world
        .running('worker')
        .map((one) => [versionOf(one), one.env.ONCE, one.env.MODE]);
      assert.deepEqual(settings, [[version, version === 2 ? '2' : undefined, 'own']]);
    }
  },

  async 'retired-worker'(product) {
    await using world = new World({ hasEtcd: false });
    await world.start([product]);
    const [alpha] = world.servers;
    const scale = (count: string) => alpha.command(['scale', 'shop-worker', count], CLIENT);
    await printedBy(run(alpha, 1));
    await printedBy(run(alpha, 2, { kind: 'no-worker' }));
    await printedBy(scale('0'));
    await assert.rejects(printedBy(scale('1')), /has no such process/);
  },

  async 'stopped-worker'(product) {
    for (const [step, commands, workers] of [
      ['rollout', [], 1],
      ['rollout', ['stop'], 0],
      ['release', ['stop'], 0],
      ['release', ['stop', 'restart'], 1],
    ]) {
      await using world = new World({ hasEtcd: false });
      await world.start([product]);
      const [alpha] = world.servers;
      const mesh = (...args: string[]) => printedBy(alpha.command(args, CLIENT));
      await printedBy(run(alpha, 1));
      await mesh('stop', 'shop');
      await mesh('restart', 'shop-worker');

      world.pause = new Pause(step);
      const apply = { name: 'apply', number: 2, kind: 'good', hasBadLast: true };
      let result;
      void perform(alpha, apply, false, CLIENT).then((value) => (result = value));
      await runUntil(() => world.pause.isReached, COMMAND_MS);
      for (const name of commands) {
        void alpha.command([name, 'shop-worker'], CLIENT);
        await runFor(1_000);
      }
      world.pause.resume();
      await runUntil(() => result !== undefined, COMMAND_MS);
      assert.match(result.error.message, /mail failed. All apps are in their previous state/);
      const stored = await finish(world.stored(), 'A query');
      assert.partialDeepStrictEqual(stored, { intent: 'stop', version: 1, workers });
    }
  },
};

useVirtualTime();
separateProcesses();
await EXAMPLES[process.argv[2]]({ ...(await loadProduct(ROOT)), isPrevious: false });
process.exit();
