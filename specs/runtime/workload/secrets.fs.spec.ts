import { readFileSync, rmSync, statSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import type { Plan } from '../../../machines/workload/plan.ts';
import { createSecrets, createVariables } from '../../../runtime/workload/secrets.fs.ts';
import { inMemory, join, planRequest } from '../../support/fabric-world.ts';
import { scratch } from '../../support/scratch.ts';

describe('createSecrets', () => {
  it('decrypts what it encrypted, with a key file of mode 0600', async () => {
    using dir = scratch();
    const secrets = createSecrets(dir.file('keys/secrets'));
    const [one, two] = [await secrets.seal('swordfish'), await secrets.seal('swordfish')];
    expect(one).not.toBe(two);
    expect(Buffer.from(one, 'base64').toString('latin1')).not.toContain('swordfish');
    expect(createSecrets(dir.file('keys/secrets')).open(one)).toBe('swordfish');
    expect(statSync(dir.file('keys/secrets')).mode & 0o777).toBe(0o600);
  });

  it('fails with MESH_ERR_FABRIC_SECRET if the key is missing or different', async () => {
    using dir = scratch();
    const path = dir.file('keys/secrets');
    const sealed = await createSecrets(path).seal('swordfish');
    rmSync(path);
    const refused = expect.objectContaining({ code: 'MESH_ERR_FABRIC_SECRET' });
    expect(() => createSecrets(path).open(sealed)).toThrow(refused);
    await createSecrets(path).seal('other');
    expect(readFileSync(path)).toHaveLength(32);
    expect(() => createSecrets(path).open(sealed)).toThrow(refused);
  });
});

describe('the configuration of an app', () => {
  const change = (env: Record<string, string>, remove: string[] = []) => ({
    env,
    secrets: {},
    remove,
  });

  it('is deployed as a revision, and is restored if that deployment is reverted', async () => {
    using dir = scratch();
    await using world = inMemory();
    const { fabric } = world;
    const variables = createVariables(fabric, createSecrets(dir.file('secrets')));
    const of = (plan: Plan | null) => variables.of({ ...plan!, instance: 'hello-1' });
    await join(world, 'node-1');

    expect(await fabric.configure('hello', change({ LOG: 'info' }))).toBeNull();
    const first = await fabric.publishPlan(planRequest());
    expect(await of(first)).toEqual({ LOG: 'info' });
    await fabric.endDeployment('hello', first.generation, 'succeeded', null);

    const second = await fabric.configure('hello', change({ LOG: 'debug', A: '1' }));
    expect(second).toMatchObject({ digest: first.digest, restart: first.restart + 1 });
    expect(await of(second)).toEqual({ LOG: 'debug', A: '1' });
    expect(await of(first)).toEqual({ LOG: 'info' });

    await fabric.endDeployment('hello', 2, 'reverted', null);
    expect(await fabric.configuration('hello')).toEqual({ env: { LOG: 'info' }, secrets: {} });
    const restarted = await fabric.publishPlan(planRequest({ restart: true }));
    expect(await of(restarted)).toEqual({ LOG: 'info' });
  });

  it('applies at the next start if the app is stopped', async () => {
    await using world = inMemory();
    const { fabric } = world;
    await join(world, 'node-1');
    await fabric.publishPlan(planRequest());
    await fabric.stopApp('hello');
    expect(await fabric.configure('hello', change({ LOG: 'debug' }))).toBeNull();
    expect(await fabric.plan('hello')).toMatchObject({ intent: 'stop' });
    const { restart } = await fabric.publishPlan(planRequest());
    expect(await fabric.configuration('hello', restart)).toMatchObject({ env: { LOG: 'debug' } });
  });

  it('stores a secret of 64 KiB', async () => {
    using dir = scratch();
    await using world = inMemory();
    const secrets = createSecrets(dir.file('secrets'));
    const text = 'a'.repeat(65_536);
    const sealed = { ...change({}), secrets: { KEYS: await secrets.seal(text) } };
    await world.fabric.configure('hello', sealed);
    const kept = await world.fabric.configuration('hello');
    expect(secrets.open(kept?.secrets['KEYS'] ?? '')).toBe(text);
  });

  it('refuses to set a reserved variable, or to remove a variable that is not set', async () => {
    await using world = inMemory();
    const refused = { code: 'MESH_ERR_FABRIC_INVALID' };
    const { fabric } = world;
    await expect(fabric.configure('hello', change({ PORT: '1' }))).rejects.toMatchObject(refused);
    await expect(fabric.configure('hello', change({}, ['A']))).rejects.toMatchObject(refused);
    expect(await fabric.configuration('hello')).toBeNull();
  });
});
