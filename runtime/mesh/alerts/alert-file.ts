/**
 * The persistent alert state: channels, incidents and what each channel has been sent. It is one
 * file, written atomically.
 */
import { existsSync, readFileSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { writeFileAtomic } from '../../system/durable.ts';
import type { HomePaths } from '../../system/home.ts';
import type { RetryState } from './delivery-retry.ts';
import { CHANNEL_KINDS, type Channel } from './channels.ts';
import type { Reported } from './removed-servers.ts';
import { ALERT_KINDS, type Incident } from './incidents.ts';

const FORMAT = 1;

export interface AlertState {
  readonly channels: readonly Channel[];
  readonly incidents: readonly Incident[];
  /** The delivery state by channel name. */
  readonly retries: Readonly<Record<string, RetryState>>;
  readonly reported?: Reported;
}

export const EMPTY_ALERT_STATE: AlertState = { channels: [], incidents: [], retries: {} };

const time = z.number().nullable();

/** Unknown fields are dropped. */
const channelSchema = z.object({
  name: z.string(),
  kind: z.enum(CHANNEL_KINDS),
  address: z.string(),
  sealed: z.string(),
  apps: z.array(z.string()).exactOptional(),
  only: z.array(z.enum(ALERT_KINDS)).exactOptional(),
  addedMs: z.number(),
});
export const channelsSchema: z.ZodType<readonly Channel[]> = z.array(channelSchema);

const reportedSchema = z.object({
  id: z.string().exactOptional(),
  kind: z.enum(ALERT_KINDS),
  app: z.string().nullable(),
  machine: z.string().nullable(),
  text: z.string(),
  command: z.string(),
  since: z.string(),
});

const fileSchema = z.object({
  format: z.literal(FORMAT),
  receivers: channelsSchema,
  episodes: z.array(
    z.object({
      key: z.string(),
      kind: z.enum(ALERT_KINDS),
      app: z.string().nullable(),
      occurrence: z.string().exactOptional(),
      cause: z.string().exactOptional(),
      text: z.string(),
      command: z.string(),
      isShared: z.boolean(),
      graceMs: z.number().exactOptional(),
      id: z.string(),
      sinceMs: z.number(),
      goneMs: time,
      changedMs: z.number().exactOptional(),
      endedMs: time,
      end: z.string().nullable(),
      told: z.record(z.string(), z.enum(['begun', 'ended'])),
      by: z.string().exactOptional(),
    }),
  ),
  paces: z.record(
    z.string(),
    z.object({
      failures: z.number(),
      problem: z.string().nullable(),
      failingSinceMs: time,
      nextMs: z.number(),
      sentMs: z.array(z.number()),
    }),
  ),
  reported: z.record(z.string(), z.array(reportedSchema)).exactOptional(),
});

export const alertStatePath = ({ home }: Pick<HomePaths, 'home'>): string =>
  join(home, 'notices.json');

/**
 * Reads the alert state. An unreadable file is quarantined, which loses the channels; `warn`
 * reports that.
 */
export function readAlertState(
  paths: Pick<HomePaths, 'home'>,
  warn: (about: string, error: unknown) => void,
): AlertState {
  const path = alertStatePath(paths);
  if (!existsSync(path)) return EMPTY_ALERT_STATE;
  try {
    const stored = fileSchema.parse(JSON.parse(readFileSync(path, 'utf8')));
    const { format: _, receivers: channels, episodes: incidents, paces: retries, ...rest } = stored;
    return { channels, incidents, retries, ...rest };
  } catch (error) {
    const quarantined = `${path}.unreadable`;
    renameSync(path, quarantined);
    warn(
      `${path} is unreadable and was moved to ${quarantined}; no alerts are sent until channels are added again`,
      error,
    );
    return EMPTY_ALERT_STATE;
  }
}

export function writeAlertState(paths: Pick<HomePaths, 'home'>, state: AlertState): Promise<void> {
  const { channels: receivers, incidents: episodes, retries: paces, reported } = state;
  const stored = { format: FORMAT, receivers, episodes, paces, reported };
  return writeFileAtomic(alertStatePath(paths), JSON.stringify(stored), { mode: 0o600 });
}
