/**
 * The persistent alert state: channels, incidents and what each channel has been sent. It is one
 * file, written atomically.
 */
import { existsSync, readFileSync, renameSync } from 'node:fs';
import { join } from 'node:path';
import { z } from 'zod';
import { writeFileAtomic } from '../../system/durable.ts';
import type { HomePaths } from '../../system/home.ts';
import type { RetryState } from './delivery-pace.ts';
import { RECEIVER_KINDS, type Receiver } from './receivers.ts';
import type { Reported } from './removed-servers.ts';
import { TROUBLE_KINDS, type Incident } from './trouble-ledger.ts';

const FORMAT = 1;

export interface NoticeState {
  readonly receivers: readonly Receiver[];
  readonly episodes: readonly Incident[];
  /** The delivery state by channel name. */
  readonly paces: Readonly<Record<string, RetryState>>;
  readonly reported?: Reported;
}

export const NOTHING_NOTED: NoticeState = { receivers: [], episodes: [], paces: {} };

const time = z.number().nullable();

/** Unknown fields are dropped. */
const receiverSchema = z.object({
  name: z.string(),
  kind: z.enum(RECEIVER_KINDS),
  address: z.string(),
  sealed: z.string(),
  apps: z.array(z.string()).exactOptional(),
  only: z.array(z.enum(TROUBLE_KINDS)).exactOptional(),
  addedMs: z.number(),
});
export const receiversSchema: z.ZodType<readonly Receiver[]> = z.array(receiverSchema);

const reportedSchema = z.object({
  id: z.string().exactOptional(),
  kind: z.enum(TROUBLE_KINDS),
  app: z.string().nullable(),
  machine: z.string().nullable(),
  text: z.string(),
  command: z.string(),
  since: z.string(),
});

const fileSchema = z.object({
  format: z.literal(FORMAT),
  receivers: receiversSchema,
  episodes: z.array(
    z.object({
      key: z.string(),
      kind: z.enum(TROUBLE_KINDS),
      app: z.string().nullable(),
      occurrence: z.string().exactOptional(),
      text: z.string(),
      command: z.string(),
      isShared: z.boolean(),
      graceMs: z.number().exactOptional(),
      id: z.string(),
      sinceMs: z.number(),
      goneMs: time,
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

export const noticesPath = ({ home }: Pick<HomePaths, 'home'>): string =>
  join(home, 'notices.json');

/**
 * Reads the alert state. An unreadable file is quarantined, which loses the channels; `warn`
 * reports that.
 */
export function readNotices(
  paths: Pick<HomePaths, 'home'>,
  warn: (about: string, error: unknown) => void,
): NoticeState {
  const path = noticesPath(paths);
  if (!existsSync(path)) return NOTHING_NOTED;
  try {
    const { format: _, ...state } = fileSchema.parse(JSON.parse(readFileSync(path, 'utf8')));
    return state;
  } catch (error) {
    const aside = `${path}.unreadable`;
    renameSync(path, aside);
    warn(
      `${path} is unreadable and was moved to ${aside}; no alerts are sent until channels are added again`,
      error,
    );
    return NOTHING_NOTED;
  }
}

export const writeNotices = (paths: Pick<HomePaths, 'home'>, state: NoticeState): Promise<void> =>
  writeFileAtomic(noticesPath(paths), JSON.stringify({ format: FORMAT, ...state }), {
    mode: 0o600,
  });
