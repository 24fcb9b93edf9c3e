/**
 * Holds back the apps that an upgrade must not start. `mesh upgrade` refuses for the same reasons, but a
 * reboot or a restore starts a new release without it. A held app's running instances keep running, so that its
 * files can still be saved. It gets no new instance, job run or release command.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import type { Fabric } from '../../../actors/workload/ports/fabric.ts';
import type { SporeFiles } from '../../../actors/workload/ports/instance.ts';
import type { Repo } from '../../../actors/workload/ports/spore.ts';
import { jsonIn } from '../../../machines/kernel/json.ts';
import { lostVolumes } from '../../../machines/workload/docker-syntax.ts';
import { workloadError } from '../../../machines/workload/errors.ts';
import type { InstanceRecord } from '../../../machines/workload/instance-record.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import type { HomePaths } from '../../system/home.ts';
import { readSavedText } from '../../system/saved-text.ts';

interface Parts {
  readonly paths: HomePaths;
  readonly fabric: Fabric;
  readonly repo: Repo;
}

type Version = Pick<InstanceRecord, 'app' | 'digest'>;

/** The reasons by app, each with the start time of the deployment that was the newest. */
type Held = Record<string, { readonly why: string; readonly startedAtMs: number }>;

const fileOf = ({ paths }: Parts): string => join(paths.home, 'held.json');

/**
 * Call this at the first start after an upgrade, before any instance starts. `reasonFor` says why an app is held
 * back until the user stops it, and what to do.
 */
export async function holdAtFirstStart(
  parts: Parts,
  reasonFor: (app: string) => Promise<string | void>,
): Promise<void> {
  const held: Held = {};
  for (const app of await parts.fabric.apps()) {
    const [newest] = await parts.fabric.history(app);
    if (newest === undefined || (await parts.fabric.plan(app))?.intent !== 'run') continue;
    const why = await reasonFor(app);
    if (why !== undefined) held[app] = { why, startedAtMs: newest.startedAtMs };
  }
  if (Object.keys(held).length > 0)
    await writeFileAtomic(fileOf(parts), JSON.stringify(held), { mode: 0o600 });
}

async function heldSinceFirstStart(parts: Parts, app: string): Promise<string | undefined> {
  if (!existsSync(fileOf(parts))) return undefined;
  const held = (jsonIn(readSavedText(fileOf(parts))) as Held | undefined)?.[app];
  // A stop ends the hold. An app that was removed and deployed again has another history.
  const last = (await parts.fabric.history(app)).find(
    ({ outcome, startedAtMs }) => outcome === 'stopped' || startedAtMs === held?.startedAtMs,
  );
  return last === undefined || last.outcome === 'stopped' ? undefined : held?.why;
}

/** A command that replaces instances must call this first, because it may stop the running one before a start fails. */
export async function assertFree(parts: Parts, { app, digest }: Version): Promise<void> {
  // The repository's own error follows when the files are prepared.
  const manifest = await parts.repo.manifest(digest).catch(() => undefined);
  const [lost] = manifest === undefined ? [] : lostVolumes(app, manifest);
  const why = lost ?? (await heldSinceFirstStart(parts, app));
  if (why !== undefined)
    throw workloadError('MESH_ERR_INSTANCE_FAILED', `${app} is held back. ${why}`);
}

/** Matches the names of the commands that only check or save what an app has. */
const INSPECTS = /^-(?:(?:exec|backup)-[\da-f]{8}|[\da-f]{8}-(?:health|renewal))$/;

export const withHolds = (files: SporeFiles, parts: () => Parts): SporeFiles => ({
  ...files,
  async prepare(record, signal) {
    const isInspecting = INSPECTS.test(record.instance.slice(record.app.length));
    if (!isInspecting) await assertFree(parts(), record);
    return files.prepare(record, signal);
  },
});
