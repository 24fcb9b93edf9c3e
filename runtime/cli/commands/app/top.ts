import { clearScreenDown, cursorTo } from 'node:readline';
import { setTimeout as wait } from 'node:timers/promises';
import { connectControl } from '../../../mesh/control/client.ts';
import type { InstanceView } from '../../../workload/mesh-status.ts';
import type { GroupUsage } from '../../../workload/process/usage.ts';
import type { Run } from '../../command.ts';
import { noteUnreachable } from '../../output/all-servers.ts';
import { disksOf, versionBytes, type Disks } from '../../output/disk-text.ts';
import { byteCount } from '../../../library/commands/output/format.ts';
import { table } from '../../../library/commands/output/table.ts';
import { onSignals } from '../../../library/commands/signals.ts';

/** CPU time is counted in 10 ms ticks, so a shorter sampling interval would be imprecise. */
const INTERVAL_MS = 1_000;
/** Disk usage is measured once per this many samples. */
const SAMPLES_PER_DISK_CHECK = 10;

interface Sample {
  readonly rows: readonly InstanceView[];
  /** Keyed by instance. `atMs` uses the clock of the instance's server. */
  readonly usage: ReadonlyMap<string, GroupUsage & { readonly atMs: number }>;
  readonly unreachable: readonly string[];
}

interface UsageRow extends Pick<InstanceView, 'app' | 'node' | 'instance' | 'pid'> {
  /** 100 means one core. Null if the instance started or exited since the last sample. */
  readonly cpuPercent: number | null;
  readonly memoryBytes: number | null;
  /**
   * Disk usage across all servers, for this version and for the whole app (all versions, data and
   * logs). Null until measured.
   */
  readonly versionDiskBytes: number | null;
  readonly appDiskBytes: number | null;
}

/**
 * Shows the resource usage of the instances on all servers. Refreshes on a terminal; otherwise
 * prints once.
 */
export const run: Run = async ({ home, out }) => {
  const control = connectControl(home);
  const sample = async (): Promise<Sample> => {
    const [rows, report] = await Promise.all([control.ps(), control.instanceUsage()]);
    const usage = report.answers.flatMap(({ answer: { atMs, instances } }) =>
      Object.entries(instances).map(([name, used]) => [name, { ...used, atMs }] as const),
    );
    return { rows, usage: new Map(usage), unreachable: report.silent };
  };
  const isLive = process.stdout.isTTY && !out.json;
  const signals = onSignals();
  try {
    let before = await sample();
    let disks: Disks = new Map();
    for (let samples = 0; ; samples++) {
      // This rejects only when the signal aborts it.
      const pause = wait(INTERVAL_MS, undefined, { signal: signals.signal }).catch(() => undefined);
      if (samples % SAMPLES_PER_DISK_CHECK === 0) disks = await disksOf(control);
      await pause;
      if (signals.signal.aborted) return signals.exitCode();
      const now = await sample();
      const usage = usageBetween(before, now, disks);
      before = now;
      if (isLive) {
        cursorTo(process.stdout, 0, 0);
        clearScreenDown(process.stdout);
      }
      noteUnreachable(out, now.unreachable);
      if (usage.length === 0) out.note('No instances are running.');
      if (usage.length > 0 || out.json)
        out.data(usage, (rows) =>
          formatUsage(isLive ? rows.slice(0, availableLines(now.unreachable.length)) : rows),
        );
      if (!isLive) return;
    }
  } finally {
    signals.release();
  }
};

/**
 * Rows left after the notes, the table header and the cursor. Some terminals do not report their
 * height.
 */
const availableLines = (notes: number): number =>
  Math.max(1, (process.stdout.rows || 24) - 2 - notes);

/** Computes the usage between two samples, busiest instance first. */
function usageBetween(before: Sample, now: Sample, disks: Disks): readonly UsageRow[] {
  const rows = now.rows.map(({ app, node: agent, instance, pid, digest }) => {
    const [old, usage] = [before.usage.get(instance), now.usage.get(instance)];
    const cpuPercent =
      old && usage && usage.atMs > old.atMs
        ? Math.round((Math.max(0, usage.cpuMs - old.cpuMs) / (usage.atMs - old.atMs)) * 1_000) / 10
        : null;
    const disk = disks.get(app);
    return {
      app,
      node: agent,
      instance,
      pid,
      cpuPercent,
      memoryBytes: usage?.memoryBytes ?? null,
      versionDiskBytes: disk ? versionBytes(disk, digest) : null,
      appDiskBytes: disk?.totalBytes ?? null,
    };
  });
  return rows.toSorted((a, b) => (b.cpuPercent ?? -1) - (a.cpuPercent ?? -1));
}

const formatBytes = (bytes: number | null): string => (bytes === null ? '-' : byteCount(bytes));

function formatUsage(rows: readonly UsageRow[]): string {
  const hasDisk = rows.some(({ appDiskBytes }) => appDiskBytes !== null);
  return table(
    ['instance', 'node', 'pid', 'cpu', 'memory', ...(hasDisk ? ['version disk', 'app disk'] : [])],
    rows.map(
      ({ instance, node: agent, pid, cpuPercent, memoryBytes, versionDiskBytes, appDiskBytes }) => [
        instance,
        agent,
        pid ?? '-',
        cpuPercent === null ? '-' : `${cpuPercent.toFixed(1)}%`,
        ...[memoryBytes, ...(hasDisk ? [versionDiskBytes, appDiskBytes] : [])].map(formatBytes),
      ],
    ),
  );
}
