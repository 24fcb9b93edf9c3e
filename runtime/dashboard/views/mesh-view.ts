import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import type { AppStatus } from '../../workload/mesh-status.ts';
import type { ServerLine, MeshView, MessagesView } from '../ui/views.types.ts';
import type { Availability } from '../../library/inspector/ui/views.types.ts';
import { ACCESS_APPS_MAX, accessLines } from './access-view.ts';
import type { MeshSource, MeshUsage } from './mesh-source.types.ts';
import { usageOfAll } from './usage-history.ts';

/** The most messages to show. `mesh msg ls` can list the rest. */
const MESSAGES_MAX = 500;

const missing = (why: string, hint: string): Availability<never> => ({
  available: false,
  why,
  hint,
});

const NO_COORDINATOR = missing(
  'This mesh has no Coordinator.',
  'Run `mesh coordinator init`, then `mesh coordinator start`.',
);
const NO_CERTIFICATES = missing(
  'No instance has a mesh certificate.',
  'Start `mesh up` with a Coordinator, and instances get a certificate when they start.',
);
const NO_GOSSIP = missing(
  'No gossip peer is running.',
  'Run `mesh peer start` with the same state directory.',
);

/**
 * Builds the Servers page. A section that fails shows its error, and the others are still shown.
 */
export async function meshView(source: MeshSource): Promise<MeshView> {
  const shared = loadShared(source);
  const [{ startedAt, ...facts }, servers, coordinator, certificates, access, peers, relay] =
    await Promise.all([
      shared.info,
      serversOf(source, shared.apps),
      optionalSection(NO_COORDINATOR, () => shared.coordinator),
      optionalSection(NO_CERTIFICATES, async () => rowsOf(await shared.certificates)),
      section(() => accessOf(shared)),
      optionalSection(NO_GOSSIP, async () => allOf(await source.peers?.())),
      optionalSection(NO_GOSSIP, () => source.relay?.()),
    ]);
  const startedAtMs = Date.parse(startedAt);
  const sections = { coordinator, certificates, access, peers, relay };
  return { available: true, ...facts, machines: servers, startedAtMs, ...sections };
}

const serversOf = async (
  source: MeshSource,
  apps: Promise<readonly AppStatus[]>,
): Promise<readonly ServerLine[]> => {
  const usage = await source.usage?.();
  return usage ? serverLines(usage, await apps) : [];
};

/** Fetches the data that several sections share only once. */
const loadShared = (source: MeshSource) => ({
  info: attempt(() => source.info()),
  apps: attempt(() => source.apps()),
  coordinator: attempt(() => source.coordinator?.()),
  certificates: attempt(() => source.certificates?.()),
});

/** Turns a synchronous throw into a rejection. */
const attempt = async <Value>(load: () => Value): Promise<Awaited<Value>> => await load();

/** If any input fails, the section shows the error rather than guessing from partial data. */
async function accessOf(shared: ReturnType<typeof loadShared>) {
  const [{ edgeUrl }, apps, certificates = [], coordinator] = await Promise.all([
    shared.info,
    shared.apps,
    shared.certificates,
    shared.coordinator,
  ]);
  const rows = accessLines({ edgeUrl, apps, certificates, coordinator });
  const hiddenApps = Math.max(0, apps.length - ACCESS_APPS_MAX);
  return { available: true as const, rows, hiddenApps };
}

/** The messages that `mesh msg ls` lists, newest first. */
export const messagesView = (source: MeshSource): Promise<MessagesView> =>
  optionalSection(NO_GOSSIP, async () => {
    const all = (await source.messages?.())?.slice(0, MESSAGES_MAX);
    return (
      all && {
        rows: all.filter(({ kind }) => kind === 'public'),
        privateRows: all.filter(({ kind }) => kind !== 'public'),
      }
    );
  });

/** An empty list is still available, because a peer may have no contacts yet. */
const allOf = <Row>(rows: readonly Row[] | undefined) => rows && { rows };

const rowsOf = <Row>(rows: readonly Row[] | undefined) => (rows?.length ? { rows } : undefined);

const optionalSection = <Body extends object>(
  none: Availability<never>,
  load: () => Promise<Body | undefined> | undefined,
): Promise<Availability<Body>> =>
  section(async () => {
    const body = await load();
    return body === undefined ? none : { available: true, ...body };
  });

async function section<Body extends object>(
  load: () => Promise<Availability<Body>>,
): Promise<Availability<Body>> {
  try {
    return await load();
  } catch (error) {
    const why = errorMessage(error);
    return { available: false, why, hint: 'Check the mesh log.' };
  }
}

/** Returns each server with its apps, unreachable servers first. */
function serverLines(
  { machines: servers, instances }: MeshUsage,
  apps: readonly AppStatus[],
): readonly ServerLine[] {
  return servers
    .toSorted((a, b) => Number(b.load === null) - Number(a.load === null))
    .map((server) => ({
      ...server,
      apps: apps
        .toSorted((a, b) => (a.app < b.app ? -1 : 1))
        .flatMap((status) => {
          const own = status.instances.filter(({ node: agent }) => server.nodes.includes(agent));
          const { cpuPercent, memoryBytes } = usageOfAll(
            own.flatMap(({ instance }) => instances.get(instance) ?? []),
          );
          const shown = own.map(({ instance, role, state }) => ({ instance, role, state }));
          return own.length === 0
            ? []
            : [{ app: status.app, instances: shown, cpuPercent, memoryBytes }];
        }),
    }));
}
