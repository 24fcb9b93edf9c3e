/** The control API for disk usage and traffic history. */
import type { AppDisk, Traffic } from '../../dashboard/ui/views.types.ts';
import { isName } from '../../../machines/kernel/ids.ts';
import type { OperationsOf } from '../../system/socket/operation.ts';

/** How long an app's history is kept: five weeks. */
export const RETENTION_MS = 35 * 86_400_000;
/** The limit per request. */
const PERIODS_MAX = 400;
const TIMEOUT_MS = 30_000;

/** Disk usage summed over all servers that respond. */
export interface DiskUsage {
  /** Excludes apps that have not been measured yet. */
  readonly apps: readonly AppDisk[];
  /** The servers that are not included, because they are unreachable or still measuring. */
  readonly missing: readonly string[];
}

export interface TrafficRequest {
  readonly app: string;
  /** The start of each period, in ascending order. The last period ends now. */
  readonly startsMs: readonly number[];
}

export interface UsageControl {
  /** Returns the disk usage within two seconds, using older figures if measuring takes longer. */
  diskUsage(): Promise<DiskUsage>;
  /** Returns an app's traffic and resource usage on all servers, for up to the last five weeks. */
  traffic(request: TrafficRequest): Promise<Traffic>;
}

const isAscending = (all: readonly number[]): boolean =>
  all.every((one, at) => one > (all[at - 1] ?? -1));

export const USAGE_OPERATIONS: OperationsOf<UsageControl> = {
  diskUsage: { method: 'GET', path: '/v1/disk', takes: [], timeoutMs: TIMEOUT_MS },
  traffic: {
    method: 'POST',
    path: '/v1/apps/:app/traffic',
    timeoutMs: TIMEOUT_MS,
    input: (z) =>
      z.strictObject({
        app: z.string().refine(isName, 'is not a valid app name'),
        startsMs: z
          .array(z.int())
          .min(1)
          .max(PERIODS_MAX)
          .refine(isAscending, 'must be in ascending order'),
      }),
  },
};
