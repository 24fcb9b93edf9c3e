/** Stops apps before the services that they depend on, when the mesh shuts down. */
import { AGENT_ID, agentTreePath, pairPath } from '../../../actors/workload/paths.ts';
import { pause } from '../../../machines/kernel/clock.ts';
import type { InstanceRecord } from '../../../machines/workload/instance-record.ts';
import { DEFAULT_SETTINGS } from '../../../machines/workload/instance-rules.ts';
import { manifestFor } from '../../../machines/workload/related-apps.ts';
import { readDependencies } from '../../workload/dependencies.fs.ts';
import type { MeshParts } from '../compose.ts';

const POLL_MS = 20;
/** Added to an instance's own timeouts, for SIGKILL and the clean-up. */
const MARGIN_MS = 25_000;
/** Without declared dependencies, workers use web apps, and both use TCP services. */
const TYPES = ['worker', 'web', 'tcp'] as const;

interface StoppingApp {
  readonly app: string;
  readonly type: (typeof TYPES)[number];
  readonly after: readonly string[];
}

/** Groups the apps into waves that stop one after the other. Declared dependencies take precedence. */
export function stopWaves<App extends StoppingApp>(apps: readonly App[]): App[][] {
  const waves: App[][] = [];
  for (let left = apps; left.length > 0;) {
    const needed = new Set(left.flatMap(({ after }) => after));
    const unneeded = left.filter(({ app }) => !needed.has(app));
    // Dependencies from different projects can form a cycle.
    const free = unneeded.length > 0 ? unneeded : left;
    const first = TYPES.find((type) => free.some((one) => one.type === type));
    const wave = new Set(free.filter(({ type }) => type === first));
    waves.push([...wave]);
    left = left.filter((one) => !wave.has(one));
  }
  return waves;
}

async function appsOf({ fabric, repo, paths }: MeshParts) {
  const dependencies = readDependencies(paths.home);
  const byApp = Map.groupBy(await fabric.instances(), ({ app }) => app);
  const apps = [...byApp].map(async ([app, records]) => {
    const { digest, restart } = records[0] as InstanceRecord;
    const ties = await fabric.ties(app, restart);
    // An app whose package is damaged stops with the web apps.
    const packed = await repo.manifest(digest).catch(() => undefined);
    const manifest = packed && manifestFor(app, packed, ties);
    const { drainTimeoutMs, stopTimeoutMs } = { ...DEFAULT_SETTINGS, ...manifest };
    const after = dependencies.get(ties.partOf ?? app) ?? [];
    const timeoutMs = drainTimeoutMs + stopTimeoutMs + MARGIN_MS;
    return { app, records, after, timeoutMs, type: manifest?.type ?? 'web' };
  });
  return Promise.all(apps);
}

/** Stops all waves except the last, which is left to `retireAgents`. Never rejects. */
export async function stopDependents(mesh: MeshParts): Promise<void> {
  const { tree, clock, ports } = mesh;
  const isStopping = (record: InstanceRecord): boolean =>
    tree.snapshotOf(pairPath(record)) !== undefined &&
    tree
      .whichChildren(agentTreePath(record.node))
      .some(({ id, status }) => id === AGENT_ID && status === 'running');
  try {
    for (const wave of stopWaves(await appsOf(mesh)).slice(0, -1)) {
      mesh.withdraw(wave.map(({ app }) => app));
      const deadline = clock.monotonicNow() + Math.max(...wave.map(({ timeoutMs }) => timeoutMs));
      const records = wave.flatMap((one) => one.records);
      while (records.some(isStopping) && clock.monotonicNow() < deadline)
        await pause(clock, POLL_MS);
    }
  } catch (error) {
    ports.warn('stopping apps in the order of their dependencies', error);
  }
}
