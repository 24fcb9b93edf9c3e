/**
 * Holds back the apps that an upgrade must not start. `mesh upgrade` refuses for the same reasons, but a
 * reboot or a restore starts a new release without it. A held app's running instances keep running, so that its
 * files can still be saved. It gets no new instance, job run or release command.
 */
import { existsSync, readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { SporeFiles } from '../../../actors/workload/ports/instance.ts';
import { lostVolumes } from '../../../machines/workload/docker-syntax.ts';
import { workloadError } from '../../../machines/workload/errors.ts';
import type { InstanceRecord } from '../../../machines/workload/instance-record.ts';
import type { Deployment } from '../../../machines/workload/plan.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import type { MeshParts } from '../compose.ts';
import { switchedByUpgrade } from '../services/switched-names.ts';

type Version = Pick<InstanceRecord, 'app' | 'digest'>;

/** Returns why an app is held back until the user stops it, and what to do. `history` is newest first. */
type Rule = (
  parts: MeshParts,
  app: string,
  history: readonly Deployment[],
) => Promise<string | undefined>;

const FIRST_START_RULES: readonly Rule[] = [switchedByUpgrade];

/** The reasons by app, each with the start time of the deployment that was the newest. */
type Held = Record<string, { readonly why: string; readonly startedAtMs: number }>;

const fileOf = ({ paths }: MeshParts): string => join(paths.home, 'held.json');

/** Call this at the first start after an upgrade, before any instance starts. */
export async function holdAtFirstStart(parts: MeshParts): Promise<void> {
  const held: Held = {};
  for (const app of await parts.fabric.apps()) {
    const history = await parts.fabric.history(app);
    const [newest] = history;
    if (newest === undefined || (await parts.fabric.plan(app))?.intent !== 'run') continue;
    const reasons = await Promise.all(FIRST_START_RULES.map((rule) => rule(parts, app, history)));
    const why = reasons.filter(Boolean).join(' ');
    if (why !== '') held[app] = { why, startedAtMs: newest.startedAtMs };
  }
  if (Object.keys(held).length > 0)
    await writeFileAtomic(fileOf(parts), JSON.stringify(held), { mode: 0o600 });
}

async function heldSinceFirstStart(parts: MeshParts, app: string): Promise<string | undefined> {
  if (!existsSync(fileOf(parts))) return undefined;
  const held = (JSON.parse(readFileSync(fileOf(parts), 'utf8')) as Held)[app];
  // A stop ends the hold. An app that was removed and deployed again has another history.
  const last = (await parts.fabric.history(app)).find(
    ({ outcome, startedAtMs }) => outcome === 'stopped' || startedAtMs === held?.startedAtMs,
  );
  return last === undefined || last.outcome === 'stopped' ? undefined : held?.why;
}

/** A command that replaces instances must call this first, because it may stop the running one before a start fails. */
export async function assertFree(parts: MeshParts, { app, digest }: Version): Promise<void> {
  // The repository's own error follows when the files are prepared.
  const manifest = await parts.repo.manifest(digest).catch(() => undefined);
  const [lost] = manifest === undefined ? [] : lostVolumes(app, manifest);
  const why = lost ?? (await heldSinceFirstStart(parts, app));
  if (why !== undefined)
    throw workloadError('MESH_ERR_INSTANCE_FAILED', `${app} is held back. ${why}`);
}

/** Matches the names of the commands that only check or save what an app has. */
const INSPECTS = /^-(?:exec|health|backup)-[\da-f]{8}$/;

export const withHolds = (files: SporeFiles, parts: () => MeshParts): SporeFiles => ({
  ...files,
  async prepare(record, signal) {
    const isInspecting = INSPECTS.test(record.instance.slice(record.app.length));
    if (!isInspecting) await assertFree(parts(), record);
    return files.prepare(record, signal);
  },
});
