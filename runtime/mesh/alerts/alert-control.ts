/** The control API for alerts. */
import type * as zod from 'zod';
import { isName } from '../../../machines/kernel/ids.ts';
import type { OperationsOf } from '../../system/socket/operation.ts';
import {
  ADDRESS_CHARS_MAX,
  CHANNEL_KINDS,
  type AddReceiverRequest,
  type ReceiverKind,
} from './channels.ts';
import { ALERT_KINDS, type TroubleKind } from './incidents.ts';

/** An alert channel, without its secrets. */
export interface ReceiverView {
  readonly name: string;
  readonly kind: ReceiverKind;
  /** The host and the last characters of the address. */
  readonly address: string;
  /** The apps that the channel covers, or null for all. */
  readonly apps: readonly string[] | null;
  readonly only: readonly TroubleKind[] | null;
  /** Why the last delivery failed, or null if it succeeded or none was attempted. */
  readonly problem: string | null;
  /** When deliveries began to fail. All three times are RFC 3339. */
  readonly failingSince: string | null;
  readonly nextTryAt: string | null;
  readonly lastSentAt: string | null;
  /** The number of alerts waiting to be sent. */
  readonly waiting: number;
}

/** An open incident. */
export interface TroubleView {
  /** The ID that webhooks receive. Absent from a stored report of a server of 0.3.0 or earlier. */
  readonly id?: string;
  readonly kind: TroubleKind;
  readonly app: string | null;
  /** The affected server. Null if the incident is mesh-wide or there is only one server. */
  readonly machine: string | null;
  readonly text: string;
  /** The suggested next command. */
  readonly command: string;
  /** When the incident began (RFC 3339). */
  readonly since: string;
}

export interface NoticesView {
  readonly receivers: readonly ReceiverView[];
  /** The open incidents, oldest first. */
  readonly troubles: readonly TroubleView[];
}

export interface NoticeControl {
  /** Lists the alert channels and the open incidents. */
  notices(): Promise<NoticesView>;
  /**
   * Sends a test message, then adds the channel. Rejects with MESH_ERR_NOTICE_INVALID or
   * MESH_ERR_NOTICE_UNDELIVERED.
   */
  addReceiver(request: AddReceiverRequest): Promise<ReceiverView>;
  /** Removes a channel. Rejects with MESH_ERR_NOTICE_UNKNOWN. */
  removeReceiver(name: string): Promise<void>;
  /** Sends a test message. Rejects with MESH_ERR_NOTICE_UNKNOWN or MESH_ERR_NOTICE_UNDELIVERED. */
  testReceiver(name: string): Promise<void>;
}

/** Long enough for a slow SMTP server. */
const TIMEOUT_MS = 40_000;
const TEXT_CHARS_MAX = 1_000;

type Z = typeof zod;
const named = (z: Z) => z.strictObject({ name: z.string().min(1).max(TEXT_CHARS_MAX) });

export const ALERT_OPERATIONS = {
  notices: { method: 'GET', path: '/v1/notices', takes: [], timeoutMs: TIMEOUT_MS },
  addReceiver: {
    method: 'POST',
    path: '/v1/notices/receivers',
    timeoutMs: TIMEOUT_MS,
    input: (z) => {
      const text = z.string().min(1).max(TEXT_CHARS_MAX);
      return z.strictObject({
        address: z.string().max(ADDRESS_CHARS_MAX),
        name: text.optional(),
        kind: z.enum(CHANNEL_KINDS).optional(),
        smtp: z
          .strictObject({
            server: text.optional(),
            user: text.optional(),
            password: text.optional(),
            from: text.optional(),
          })
          .optional(),
        apps: z
          .array(z.string().refine(isName, 'is not a valid app name'))
          .min(1)
          .max(1_000)
          .optional(),
        only: z.array(z.enum(ALERT_KINDS)).min(1).optional(),
        isUntested: z.boolean().optional(),
      });
    },
  },
  removeReceiver: {
    method: 'DELETE',
    path: '/v1/notices/receivers/:name',
    takes: ['name'],
    timeoutMs: TIMEOUT_MS,
    input: named,
  },
  testReceiver: {
    method: 'POST',
    path: '/v1/notices/receivers/:name/messages',
    takes: ['name'],
    timeoutMs: TIMEOUT_MS,
    input: named,
  },
} as const satisfies OperationsOf<NoticeControl>;
