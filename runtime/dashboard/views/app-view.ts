import { withoutPasswords } from '../../../machines/kernel/secrets.ts';
import type { InstanceEvent } from '../../workload/instance-events.ts';
import type { AppLogLine } from '../../workload/logs/app-log.ts';
import { isSecretName } from '../../library/inspector/recorder/redact.ts';
import type { AppView, LogEntry, RestartLine, VariableLine } from '../ui/views.types.ts';
import type { MeshSource } from './mesh-source.types.ts';
import { exitsOf, phraseOf, workloadLine } from './workloads-view.ts';

const RESTARTS_MAX = 100;
const LOG_ENTRIES_MAX = 500;
const VARIABLES_MAX = 200;

/** Builds an app's page. `log` returns the output of its instances. */
export async function appView(
  source: MeshSource,
  name: string,
  log: () => Promise<readonly AppLogLine[] | null>,
): Promise<AppView> {
  const [status, info, usage, settings, lines] = await Promise.all([
    source.status(name),
    source.info(),
    source.usage?.(),
    source.settings(name),
    log(),
  ]);
  const [app, manifest] = await Promise.all([
    workloadLine(source, status, info, usage),
    source.manifest?.(status.plan.digest),
  ]);
  const events = source.events?.(name) ?? [];
  const agents = new Map([...events, ...status.instances].map((one) => [one.instance, one.node]));
  return {
    available: true,
    app,
    trend: source.trend?.(name) ?? null,
    disk: source.disk?.(name) ?? null,
    usage: Object.fromEntries(
      status.instances.flatMap(({ instance }) => {
        const used = usage?.instances.get(instance);
        const { cpuPercent = null, memoryBytes = null } = used ?? {};
        return used ? [[instance, { cpuPercent, memoryBytes }]] : [];
      }),
    ),
    restarts: exitsOf(events).slice(-RESTARTS_MAX).map(restartLine),
    environment: variables({ ...manifest?.env, ...settings.env }, settings.secrets),
    log: lines && entries(lines, events, agents),
  };
}

const restartLine = ({ atMs, node: agent, version, reason }: InstanceEvent): RestartLine => ({
  atMs,
  node: agent,
  version,
  exitCode: reason?.exitCode ?? null,
});

/** Omits the values of secrets, and of variables that look like secrets. */
function variables(
  env: Readonly<Record<string, string>>,
  secrets: readonly string[],
): readonly VariableLine[] {
  const plain = Object.entries(env).filter(([name]) => !secrets.includes(name));
  const lines = [
    ...secrets.map((name) => ({ name, value: null })),
    ...plain.map(([name, value]) => {
      const isSecret = isSecretName(name) || withoutPasswords(value) !== value;
      return { name, value: isSecret ? null : value };
    }),
  ];
  return lines.toSorted((a, b) => (a.name < b.name ? -1 : 1)).slice(0, VARIABLES_MAX);
}

/** Merges the instances' output with their lifecycle events, in time order. */
function entries(
  lines: readonly AppLogLine[],
  events: readonly InstanceEvent[],
  agents: ReadonlyMap<string, string>,
): readonly LogEntry[] {
  const written = lines.map(({ id, ...line }) => ({
    ...line,
    id: `${line.instance} ${id}`,
    node: agents.get(line.instance) ?? null,
  }));
  return [...written, ...events.map(entryOf)]
    .toSorted((a, b) => a.atMs - b.atMs)
    .slice(-LOG_ENTRIES_MAX);
}

function entryOf({ atMs, instance, node: agent, type, reason }: InstanceEvent): LogEntry {
  const at = { id: `${instance} ${type} ${atMs}`, atMs, instance, node: agent };
  if (type === 'ready') return { ...at, text: 'is healthy', ofMesh: 'good' };
  if (reason === null) return { ...at, text: 'was stopped', ofMesh: 'good' };
  return { ...at, text: phraseOf(reason.message), ofMesh: 'bad' };
}
