import { readFileSync, readdirSync, statSync, truncateSync, writeFileSync } from 'node:fs';
import { DatabaseSync } from 'node:sqlite';
import { describe, expect, it, beforeEach } from 'vitest';
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { Database } from '../../../../runtime/workload/fabric/database.ts';
import { createFabric } from '../../../../runtime/workload/fabric/fabric.sqlite.ts';
import {
  APPS_MAX,
  ENDPOINTS_MAX,
  INSTANCES_MAX,
  AGENTS_MAX,
  WATCHES_MAX,
} from '../../../../runtime/workload/fabric/limits.ts';
import { APPLICATION_ID, MIGRATIONS } from '../../../../runtime/workload/fabric/schema.ts';
import {
  endpointOf,
  inMemory,
  join,
  planRequest,
  type FabricWorld,
} from '../../../support/fabric-world.ts';
import { VirtualClock } from '../../../support/virtual-clock.ts';
import {
  DIGEST_A,
  DIGEST_B,
  instanceRecord,
} from '../../../../runtime/built-in-machines/models/workload-samples.ts';
import { thrownBy } from '../../../support/thrown-code.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';

const folder = scratchPerSpec();
let path: string;
beforeEach(() => {
  path = folder.file('fabric.sqlite');
});

describe('createFabric', () => {
  it('stores its state in a file that only the owner can read', async () => {
    {
      await using world = inMemory({ path });
      await join(world, 'node-1');
      await world.fabric.publishPlan(planRequest());
      const files = readdirSync(folder.path);
      expect(files.toSorted()).toEqual(['fabric.sqlite', 'fabric.sqlite-shm', 'fabric.sqlite-wal']);
      for (const file of files) expect(statSync(folder.file(file)).mode & 0o777).toBe(0o600);
    }
    await using again = inMemory({ path });
    expect(await again.fabric.plan('hello')).toMatchObject({ generation: 1 });
    expect(await again.fabric.assignments('hello')).toHaveLength(1);
  });

  it('restricts an existing file to mode 0600', async () => {
    writeFileSync(path, '', { mode: 0o644 });
    await using _world = inMemory({ path });
    expect(statSync(path).mode & 0o777).toBe(0o600);
  });

  it('fails with MESH_ERR_FABRIC_UNAVAILABLE if the directory is missing', () => {
    path = folder.file('absent/fabric.sqlite');
    const open = () => createFabric({ path, clock: new VirtualClock() });
    expect(codeOf(thrownBy(open))).toBe('MESH_ERR_FABRIC_UNAVAILABLE');
  });

  it.each([
    ['a file that is not a database', () => writeFileSync(path, 'x'.repeat(8_192))],
    ['a truncated database', () => truncateSync(path, 12_288)],
    ['a database with a corrupt page', () => overwritePage(path, 3)],
  ])('quarantines %s, and fails with MESH_ERR_FABRIC_CORRUPT', async (_, damage) => {
    await inMemory({ path }).fabric.close();
    damage(path);
    const bytes = readFileSync(path);
    const clock = new VirtualClock();
    const error = thrownBy(() => createFabric({ path, clock }));
    const keptAt = `${path}.corrupt-${clock.now()}`;
    expect(error).toMatchObject({ code: 'MESH_ERR_FABRIC_CORRUPT', details: { keptAt } });
    expect(readFileSync(keptAt)).toEqual(bytes);
    await using fresh = inMemory({ path });
    expect(await fresh.fabric.apps()).toEqual([]);
  });

  it.each([
    ['a newer schema', 'PRAGMA user_version = 99', 'MESH_ERR_FABRIC_SCHEMA_NEWER'],
    ['another program', 'PRAGMA application_id = 7', 'MESH_ERR_FABRIC_UNAVAILABLE'],
  ])('leaves a file of %s untouched', async (_, statement, code) => {
    await inMemory({ path }).fabric.close();
    const other = new DatabaseSync(path);
    other.exec(statement);
    other.close();
    const bytes = readFileSync(path);
    const error = thrownBy(() => createFabric({ path, clock: new VirtualClock() }));
    expect(codeOf(error)).toBe(code);
    expect(readFileSync(path)).toEqual(bytes);
    expect(readdirSync(folder.path)).toEqual(['fabric.sqlite']);
  });

  it.each([1, 7])('opens a file of format %s, whose deployments have no origin', async (format) => {
    const before = new DatabaseSync(path);
    for (const step of MIGRATIONS.slice(0, format)) before.exec(step);
    before.exec(`PRAGMA application_id = ${APPLICATION_ID}; PRAGMA user_version = ${format}`);
    const columns =
      'app, generation, digest, restart, version, min, max, strategy, cpuMilli, memoryMb';
    const values = `'hello', 1, '${DIGEST_A}', 0, '1.0.0', 1, 1, 'blue_green', 100, 64`;
    before.exec(`INSERT INTO deployments (${columns}, outcome, startedAtMs, endedAtMs)
        VALUES (${values}, 'succeeded', 1, 2);
      INSERT INTO plans (${columns}, intent, publishedAtMs, restartsIssued) VALUES (${values}, 'run', 1, 0);`);
    before.close();
    await using world = inMemory({ path });
    await join(world, 'node-1');
    const [first] = await world.fabric.history('hello');
    expect(first).toMatchObject({ generation: 1, outcome: 'succeeded' });
    expect(first).not.toHaveProperty('origin');
    expect(first).not.toHaveProperty('changes');
    await world.fabric.publishPlan(planRequest({ digest: DIGEST_B, origin: { by: 'alice' } }));
    expect((await world.fabric.history('hello'))[0]).toMatchObject({
      origin: { by: 'alice' },
      changes: [{ kind: 'version', from: '1.0.0' }, { kind: 'scale' }],
    });
  });

  it(
    'rejects a write as unavailable while another process holds the lock',
    { tags: ['slow'] },
    async () => {
      await using world = inMemory({ path });
      const other = new DatabaseSync(path);
      other.exec('BEGIN IMMEDIATE');
      const record = world.fabric.recordInstance(instanceRecord());
      await expect(record).rejects.toMatchObject({
        code: 'MESH_ERR_FABRIC_UNAVAILABLE',
        retryable: true,
      });
      other.exec('ROLLBACK');
      other.close();
      expect(await world.fabric.instances()).toEqual([]);
      await world.fabric.recordInstance(instanceRecord());
      expect(await world.fabric.instances()).toHaveLength(1);
    },
  );

  it('syncs to disk only for writes that must survive a power loss', () => {
    const db = new Database(folder.file('fabric.sqlite'), new VirtualClock());
    const level = (): unknown => db.get<{ synchronous: number }>('PRAGMA synchronous');
    // 1 is NORMAL, 2 is FULL.
    expect(db.write(level)).toEqual({ synchronous: 2 });
    expect(db.writeUnsynced(level)).toEqual({ synchronous: 1 });
    expect(db.write(level)).toEqual({ synchronous: 2 });
    db.close();
  });

  it('emits a process warning if a listener throws and no error handler is set', async () => {
    const fabric = createFabric({ path: ':memory:', clock: new VirtualClock() });
    const warned = new Promise<Error>((resolve) => process.once('warning', resolve));
    fabric.watchPlans(() => {
      throw new Error('The listener failed.');
    });
    expect((await warned).message).toBe('The listener failed.');
    await fabric.close();
  });
});

/** Page numbers are from 1, pages are of 4,096 bytes. */
function overwritePage(path: string, page: number): void {
  const bytes = readFileSync(path);
  bytes.fill(0xa5, (page - 1) * 4_096, page * 4_096);
  writeFileSync(path, bytes);
}

describe('a fabric that several processes share', () => {
  it("notifies watchers of another process's commit at the next poll", async () => {
    await using world = inMemory({ path });
    await using other = inMemory({ path });
    const seen: string[] = [];
    world.fabric.watchPlans((plans) => seen.push(`plans ${plans.length}`));
    world.fabric.watchAssignments('node-1', (all) => seen.push(`slots ${all.length}`));
    await join(other, 'node-1');
    await other.fabric.publishPlan(planRequest());
    expect(seen).toEqual(['plans 0', 'slots 0']);
    await world.clock.advance(250);
    expect(seen).toEqual(['plans 0', 'slots 0', 'plans 1', 'slots 1']);
    await world.clock.advance(1_000);
    expect(seen).toHaveLength(4);
  });

  it("shows each process's commits in the history at once", async () => {
    await using world = inMemory({ path });
    await using other = inMemory({ path });
    await join(world, 'node-1');
    const { app, generation } = await world.fabric.publishPlan(planRequest());
    const outcomes = async () => (await world.fabric.history(app)).map(({ outcome }) => outcome);
    expect(await outcomes()).toEqual(['pending']);
    await other.fabric.endDeployment(app, generation, 'succeeded', null);
    expect(await outcomes()).toEqual(['succeeded']);
    await world.fabric.publishPlan(planRequest({ version: '2.0.0', digest: 'f'.repeat(64) }));
    expect(await outcomes()).toEqual(['pending', 'succeeded']);
    expect(await world.fabric.history('other')).toEqual([]);
  });

  it('polls only while there are watchers', async () => {
    await using world = inMemory();
    expect(world.clock.pending).toBe(0);
    const ends = [world.fabric.watchPlans(() => {}), world.fabric.watchEndpoints(() => {})];
    expect(world.clock.pending).toBe(1);
    for (const end of ends) end();
    expect(world.clock.pending).toBe(0);
  });

  it('reports a failed poll, and polls again', async () => {
    await using world = inMemory({ path });
    let count = 0;
    world.fabric.watchPlans((plans) => {
      count = plans.length;
    });
    const other = new DatabaseSync(path);
    other.exec('ALTER TABLE plans RENAME TO hidden');
    await world.clock.advance(250);
    expect(world.reported.map(codeOf)).toEqual(['MESH_ERR_FABRIC_UNAVAILABLE']);
    other.exec('ALTER TABLE hidden RENAME TO plans');
    other.exec(
      `INSERT INTO plans VALUES
         ('x', 1, 'd', 0, '1.0.0', 0, 0, 'blue_green', 0, 0, 'run', NULL, 0, 0, NULL)`,
    );
    other.close();
    await world.clock.advance(250);
    expect(count).toBe(1);
  });
});

const FULL = { code: 'MESH_ERR_FABRIC_FULL' };

const numbers = (count: number): string =>
  `WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < ${count})`;

/** A control plane whose tables were filled without its help. */
function filled(statement: string): FabricWorld {
  const world = inMemory({ path });
  const other = new DatabaseSync(path);
  other.exec(statement);
  other.close();
  return world;
}

const instancesOf = (count: number): string =>
  `${numbers(count)} INSERT INTO instances SELECT 'i-' || i, 'hello', 'node-1', 0, 1,
     '${'a'.repeat(64)}', 0, '1.0.0', 'active', 'token', NULL, NULL, 0 FROM n`;

describe('the limits of the fabric', () => {
  it('are enforced for apps', async () => {
    await using world = filled(
      `${numbers(APPS_MAX)} INSERT INTO budgets SELECT 'app-' || i, 0, 0, 0 FROM n`,
    );
    await join(world, 'node-1');
    const budget = { app: 'app-1', maxInstances: 3, cpuMilli: 0, memoryMb: 0 };
    await world.fabric.setBudget(budget);
    expect(await world.fabric.budget('app-1')).toEqual(budget);
    await world.fabric.publishPlan(planRequest({ app: 'app-1' }));
    await expect(world.fabric.setBudget({ ...budget, app: 'late' })).rejects.toMatchObject(FULL);
    await expect(world.fabric.publishPlan(planRequest())).rejects.toMatchObject(FULL);
    await world.fabric.removeApp('app-2');
    await world.fabric.publishPlan(planRequest());
  });

  it('are enforced for agents', async () => {
    await using world = filled(
      `${numbers(AGENTS_MAX)} INSERT INTO nodes SELECT 'node-' || i, 0, 0, 'local' FROM n`,
    );
    await join(world, 'node-1');
    await expect(join(world, 'late')).rejects.toMatchObject(FULL);
  });

  it(
    'are enforced for the slots of all apps, and freed slots are reassigned',
    { tags: ['slow'] },
    async () => {
      await using world = inMemory();
      await join(world, 'node-1');
      for (let app = 0; app < 10; app++) {
        const size = app < 9 ? 1_000 : 999;
        await world.fabric.publishPlan(planRequest({ app: `app-${app}`, min: size, max: size }));
      }
      const two = planRequest({ min: 2, max: 2 });
      await expect(world.fabric.publishPlan(two)).rejects.toMatchObject(FULL);
      expect(await world.fabric.plan('hello')).toBeNull();
      await world.fabric.publishPlan(planRequest({ min: 1, max: 2 }));
      await join(world, 'node-2');
      expect(await world.fabric.assignments('hello')).toHaveLength(1);
      await world.fabric.stopApp('app-0');
      expect(await world.fabric.assignments('hello')).toHaveLength(2);
    },
  );

  it('are enforced for instances', async () => {
    await using world = filled(instancesOf(INSTANCES_MAX));
    const late = instanceRecord({ instance: 'late' });
    await expect(world.fabric.recordInstance(late)).rejects.toMatchObject(FULL);
    await world.fabric.recordInstance(instanceRecord({ instance: 'i-1' }));
    await world.fabric.forgetInstance('i-1');
    await world.fabric.recordInstance(late);
  });

  it('are enforced for endpoints', async () => {
    await using world = filled(
      `${numbers(ENDPOINTS_MAX)} INSERT INTO endpoints
         SELECT 'e-' || i, 'hello', 'http://127.0.0.1:1', 'node-1', 1 FROM n`,
    );
    const record = instanceRecord({ instance: 'late' });
    await world.fabric.recordInstance(record);
    const added = world.fabric.switchEndpoints([endpointOf(record)], []);
    await expect(added).rejects.toMatchObject(FULL);
    await world.fabric.switchEndpoints([endpointOf(record)], ['e-1']);
  });

  it('are enforced for watches', async () => {
    await using world = inMemory();
    const ends = Array.from({ length: WATCHES_MAX }, () => world.fabric.watchPlans(() => {}));
    expect(thrownBy(() => world.fabric.watchPlans(() => {}))).toMatchObject(FULL);
    ends[0]?.();
    world.fabric.watchPlans(() => {});
  });
});
