import { describe, expect, it } from 'vitest';
import { DEFAULT_SETTINGS } from '../../../../machines/workload/instance-rules.ts';
import { planRequest } from '../../../support/fabric-world.ts';
import { DIGEST_B } from '../../../../runtime/built-in-machines/models/workload-samples.ts';
import { playedFiles, playedWorkload } from '../../../support/workload-tree.ts';

const { stableMs } = DEFAULT_SETTINGS;

const NEW_CODE = { digest: DIGEST_B };
const configured = (values) => ({ configuration: { env: {}, once: {}, secrets: {}, ...values } });
const NEW_VARIABLE = configured({ env: { URL: 'typo' } });

/** Two instances, a second after the switch to the last of `plans`. */
async function switched(settings = {}, plans = [NEW_CODE]) {
  const world = await playedWorkload(['node-1'], { files: playedFiles(settings) });
  const { fabric } = world.ports;
  const serving = async () => (await fabric.endpoints('hello')).map((one) => one.instance);
  const running = () => world.machine.running.map(({ spec }) => spec.instance).toSorted();
  await fabric.publishPlan(planRequest({ min: 2, max: 2 }));
  await world.clock.advance(1_000 + stableMs);
  const old = await serving();
  for (const plan of plans) await fabric.publishPlan(planRequest({ min: 2, max: 2, ...plan }));
  await world.clock.advance(1_500);
  const fresh = await serving();
  expect(new Set([...old, ...fresh]).size).toBe(4);
  return { ...world, fabric, serving, running, old, fresh };
}

describe('the instances that a new version has replaced', () => {
  it.each([
    ['new code', [NEW_CODE]],
    ['a new variable', [NEW_VARIABLE]],
    ['a new secret', [{ ...configured({ secrets: { KEY: 'sealed' } }), restart: true }]],
    ['another volume', [{ ties: { dataName: 'other' } }]],
    ['the variable of a superseded deployment', [NEW_VARIABLE, { restart: true }]],
  ])('serve again if an instance with %s dies in its first seconds', async (_, plans) => {
    await using at = await switched({}, plans);
    const dying = at.machine.running.find(({ spec }) => spec.instance === at.fresh[0]);
    at.machine.end(dying.identity.pid);
    // No process starts in that time.
    await at.clock.advance(10);
    expect(await at.serving()).toEqual(at.old);
    await at.clock.advance(2 * stableMs);
    expect(at.running()).toEqual(at.old);
    expect((await at.fabric.history('hello'))[0]).toMatchObject({
      outcome: 'reverted',
      reason: { code: 'MESH_ERR_INSTANCE_EXITED', instance: at.fresh[0] },
    });
    expect((await at.fabric.instances()).map(({ role }) => role)).toEqual(['active', 'active']);
    expect(at.warnings).toEqual([]);
  });

  it('stop once the new version is stable', async () => {
    await using at = await switched();
    expect(at.running()).toHaveLength(4);
    await at.clock.advance(stableMs);
    expect(at.running()).toEqual(at.fresh);
  });

  it('stop immediately after a plain restart', async () => {
    await using at = await switched({}, [{ restart: true }]);
    expect(at.running()).toEqual(at.fresh);
  });

  it('stop when the app is stopped', async () => {
    await using at = await switched();
    await at.fabric.stopApp('hello');
    await at.clock.advance(100);
    expect(at.running()).toEqual([]);
  });

  it('stop immediately if they are workers', async () => {
    await using at = await switched({ type: 'worker' });
    expect(at.running()).toEqual(at.fresh);
  });
});

describe('an instance with a fixed port, if network isolation is unavailable,', () => {
  it('stops before its replacement starts', async () => {
    const ownPorts = {
      of: () => 3000,
      keep: () => undefined,
      isTaken: () => true,
      exposed: new Map(),
      publicPortsOf: async () => [],
      whyNoNetwork: async () => 'passt is not installed',
      addressesOf: async () => [],
      hostOf: async () => '127.0.0.1',
      forwardersOf: async () => new Map(),
      follow: async () => false,
    };
    await using world = await playedWorkload(['node-1'], { ownPorts });
    const { fabric, processes } = world.ports;
    const { spawn } = processes;
    const concurrent: number[] = [];
    processes.spawn = (spec) => (concurrent.push(world.machine.running.length), spawn(spec));
    for (const version of [{}, { digest: DIGEST_B }]) {
      await fabric.publishPlan(planRequest({ max: 1, ...version }));
      await world.clock.advance(1_000 + stableMs);
      expect((await fabric.history('hello'))[0]?.outcome).toBe('succeeded');
    }
    expect(concurrent).toEqual([0, 0]);
  });
});

it('watches a restart with a variable that was saved while the app was stopped', async () => {
  await using at = await switched({}, [{ restart: true }]);
  await at.fabric.stopApp('hello');
  await at.clock.advance(1_000);
  await at.fabric.configure('hello', { env: { URL: 'typo' }, secrets: {}, remove: [] });
  await at.fabric.publishPlan(planRequest({ min: 2, max: 2, restart: true }));

  await at.clock.advance(1_500);
  expect((await at.fabric.history('hello'))[0].outcome).toBe('pending');
  await at.clock.advance(stableMs);
  expect((await at.fabric.history('hello'))[0].outcome).toBe('succeeded');
});
