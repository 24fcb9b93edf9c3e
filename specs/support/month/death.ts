/** The day on which a server dies for good, in the middle of its work, and another one takes its place. */
import { readdirSync } from 'node:fs';
import { join } from 'node:path';
import { expect } from 'vitest';
import { MESSAGES_PER_HOUR } from '../../../runtime/mesh/alerts/delivery-retry.ts';
import { eventually, until } from '../until.ts';
import { pollUntil } from './poll-until.ts';
import type { Tools } from './month.ts';
import type { Computer } from './systems.ts';
import { controlOf } from './truth.ts';

/** The apps whose volumes may be lost. The database is moved away in time, because the other apps build on it. */
const LOSABLE = ['uploads', 'wiki', 'gallery'];
const LOCKS =
  "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND classid = 0 AND objid = 1";

const usersOn = async (server: Computer): Promise<string[]> =>
  JSON.parse(await server.ok('mesh access ls --json')).map(({ name }) => name);

/** The recovery messages that a server keeps for its next summary, because it has reached its hourly limit. */
async function heldBackOn(server: Computer) {
  const { paces, episodes } = JSON.parse(await server.ok('cat /var/lib/mesh/notices.json'));
  const isLimited = Object.values(paces).some(({ sentMs }) => sentMs.length >= MESSAGES_PER_HOUR);
  return isLimited ? episodes.map(({ end, endedMs }) => ({ text: end, ended: endedMs })) : [];
}

/** `isReplaced`: the successor gets its name, after the alerts. Otherwise it is removed at once. */
export async function serverDies(tools: Tools, isReplaced: boolean): Promise<void> {
  const { office, books, pick, nameOf, outage } = tools;
  const { members, laptop, starting, away, spare: successor } = office;
  const old = isReplaced ? books.keeper : tools.any();
  const name = nameOf(old);
  const other = pick(office.serving().filter((one) => one !== old));
  const control = controlOf(other);
  const prepared = office.prepare(successor);

  const volumes = async (): Promise<string[]> =>
    (await control.machines()).find((one) => one.name === name).data.map(({ app }) => app);
  if ((await volumes()).includes('db'))
    await outage([], ['db'], () => office.mesh(other, `data move db ${nameOf(other)}`));
  if ((await volumes()).length === 0)
    await office.mesh(other, `data move ${pick(LOSABLE)} ${name}`);
  const lost = await volumes();
  const backedUpMs = await tools.backUp();
  await prepared;

  // The server holds a database lock on an idle connection, runs a job, and revokes a user.
  const psql = `psql -XAt postgres://app@127.0.0.1:$(cat /var/lib/mesh/services/db)/postgres`;
  const locks = () => other.ok(`${psql} -c "${LOCKS}"`);
  await old.ok(`systemd-run ${psql} -c 'SELECT pg_advisory_lock(1)' -c '\\! sleep infinity'`);
  await pollUntil(async () => (await locks()) === '1', 'the lock is held');
  await old.ok('systemd-run mesh job run audit');
  const lastAudit = async () => (await control.job('audit')).runs[0];
  await pollUntil(async () => (await lastAudit()).endedAt === null, 'the audit runs');
  const audit = await lastAudit();
  const billed = (await control.job('billing')).runs.slice(0, 20).map(({ instance }) => instance);
  const users = await usersOn(other);
  await office.on(old, 'ssh-keygen -q -t ed25519 -N "" -f guest');
  await office.on(old, 'mesh access add guest.pub --name guest --app site');
  await pollUntil(async () => (await usersOn(other)).includes('guest'), 'the guest is known');

  const generationOf = async () => (await control.status('chat')).plan.generation;
  const generation = await generationOf();
  const deployed = tools.release('chat', other, { stableMs: 10_000 });
  // It is awaited below.
  deployed.catch(() => undefined);
  await until(async () => (await generationOf()) > generation, 'a deployment');
  await office.on(old, 'mesh access rm guest');
  const vaultLocks = () => readdirSync(join(laptop.root, 'home/vault/backups/locks'));
  await books.keeper.ok(`systemd-run -u backups -G -p Restart=always mesh backup`);
  await until(() => vaultLocks().length > 0, 'a backup holds its lock');

  // If the server dies soon after a power cut, its incidents continue and are not sent again.
  const isFailing = (kind: string, start: string) =>
    pollUntil(async () => {
      const latest = new Map((await office.tell()).notices.map((one) => [one.id, one]));
      return [...latest.values()].some(
        (one) => one.kind === kind && one.state === 'failing' && one.text.startsWith(start),
      );
    }, `an open alert of the kind ${kind}: ${start}`);
  const diedMs = Date.now();
  await outage([old], await tools.appsOn(old), async () => {
    await tools.powerOff(old);
    books.losses.push({ apps: lost, fromMs: backedUpMs, toMs: Date.now() });
    if (books.keeper !== old) await books.keeper.ok('systemctl stop backups');
    await eventually(async () => expect(await other.ok('mesh node ls')).toMatch(/silent/));
    await deployed;
    if (isReplaced) {
      await isFailing('machine', `${name} is unreachable`);
      for (const app of lost) await isFailing('crash', `${app} is down: its data is on ${name},`);
    }
    await pollUntil(async () => (await locks()) === '0', "the dead server's connection is closed");

    let removal;
    // On a busy computer, both remaining etcd members can stall for longer than the command waits.
    await pollUntil(async () => {
      removal = await office.try(other, `node ${isReplaced ? 'replace' : 'rm'} ${name} 2>&1`);
      return !removal.stdout.includes('MESH_ERR_FABRIC_UNAVAILABLE');
    }, 'the others have a quorum');
    const { exitCode, stdout: printed } = removal;
    expect(exitCode, printed).toBe(0);
    members.delete(name);
    for (const app of lost) {
      expect(printed).toContain(`mesh restore --app ${app}`);
      await office.mesh(other, `restore --app ${app}`);
    }
    const next = isReplaced ? name : `${name}-2`;
    for (const set of [starting, away]) set.add(successor);
    members.set(next, successor);
    office.spare = old;
    await office.join(
      successor,
      isReplaced ? printed : `${await office.on(other, 'mesh invite')} --name ${next}`,
    );
    starting.delete(successor);
  });
  away.delete(successor);
  await office.allHaveCertificates();
  await office.balance();

  for (const server of office.serving())
    await eventually(async () => {
      const witness = controlOf(server);
      expect(await usersOn(server)).toEqual(users);
      expect((await witness.job('audit')).runs[0]).toMatchObject({
        instance: audit.instance,
        endedAt: expect.any(String),
        failure: expect.any(String),
      });
      const { runs } = await witness.job('billing');
      expect(runs.map(({ instance }) => instance)).toEqual(expect.arrayContaining(billed));
      expect(await witness.backupStatus()).toMatchObject({
        target: expect.stringContaining(office.vault),
        schedule: expect.any(String),
      });
    });
  const { machine: backupServer } = await control.backupStatus();
  books.keeper = backupServer === null ? other : members.get(backupServer);
  await tools.backUp();
  await pollUntil(async () => vaultLocks().length === 0, 'no lock is left in the vault');
  await eventually(async () => {
    const held = await Promise.all(office.serving().map(heldBackOn));
    // The recovery from an earlier power cut may still have been pending.
    const texts = [...(await office.tell()).notices, ...held.flat()]
      .filter(({ text, ended }) => text !== null && new Date(ended).getTime() > diedMs)
      .map(({ text }) => text);
    if (isReplaced) expect(texts).toContain(`${name} was removed from the mesh`);
    expect(texts.filter((text) => text.startsWith(`${name} is reachable`))).toEqual([]);
  });

  await office.letIn(successor);
  await tools.release('prices', successor);
}
