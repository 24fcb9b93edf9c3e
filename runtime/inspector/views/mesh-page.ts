import { errorMessage } from '../../../machines/kernel/coded-error.ts';
import type { AppStatus } from '../../workload/mesh-status.ts';
import type { MachineLine, MeshView, MessagesView, Offer } from '../ui/views.types.ts';
import { ACCESS_APPS_MAX, accessLines } from './access-view.ts';
import type { MeshSource, MeshUsage } from './mesh-source.types.ts';
import { usageOfAll } from './usage-history.ts';

/** The most messages to show. `mesh msg ls` can list the rest. */
const MESSAGES_MAX = 500;

const missing = (why: string, hint: string): Offer<never> => ({ available: false, why, hint });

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
export async function meshPage(source: MeshSource): Promise<MeshView> {
  const asked = ask(source);
  const [{ startedAt, ...facts }, machines, coordinator, certificates, access, peers, relay] =
    await Promise.all([
      asked.info,
      machinesOf(source, asked.apps),
      offered(NO_COORDINATOR, () => asked.coordinator),
      offered(NO_CERTIFICATES, async () => rowsOf(await asked.certificates)),
      tried(() => accessOf(asked)),
      offered(NO_GOSSIP, async () => allOf(await source.peers?.())),
      offered(NO_GOSSIP, () => source.relay?.()),
    ]);
  const startedAtMs = Date.parse(startedAt);
  const around = { coordinator, certificates, access, peers, relay };
  return { available: true, ...facts, machines, startedAtMs, ...around };
}

const machinesOf = async (
  source: MeshSource,
  apps: Promise<readonly AppStatus[]>,
): Promise<readonly MachineLine[]> => {
  const usage = await source.usage?.();
  return usage ? machineLines(usage, await apps) : [];
};

/** Fetches the data that several sections share only once. */
const ask = (source: MeshSource) => ({
  info: answerOf(() => source.info()),
  apps: answerOf(() => source.apps()),
  coordinator: answerOf(() => source.coordinator?.()),
  certificates: answerOf(() => source.certificates?.()),
});

/** Turns a synchronous throw into a rejection. */
const answerOf = async <Value>(question: () => Value): Promise<Awaited<Value>> => await question();

/** If any input fails, the section shows the error rather than guessing from partial data. */
async function accessOf(asked: ReturnType<typeof ask>) {
  const [{ edgeUrl }, apps, certificates = [], coordinator] = await Promise.all([
    asked.info,
    asked.apps,
    asked.certificates,
    asked.coordinator,
  ]);
  const rows = accessLines({ edgeUrl, apps, certificates, coordinator });
  const hiddenApps = Math.max(0, apps.length - ACCESS_APPS_MAX);
  return { available: true as const, rows, hiddenApps };
}

/** The messages that `mesh msg ls` lists, newest first. */
export const messagesView = (source: MeshSource): Promise<MessagesView> =>
  offered(NO_GOSSIP, async () => {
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

const offered = <Body extends object>(
  none: Offer<never>,
  question: () => Promise<Body | undefined> | undefined,
): Promise<Offer<Body>> =>
  tried(async () => {
    const body = await question();
    return body === undefined ? none : { available: true, ...body };
  });

async function tried<Body extends object>(
  question: () => Promise<Offer<Body>>,
): Promise<Offer<Body>> {
  try {
    return await question();
  } catch (error) {
    const why = errorMessage(error);
    return { available: false, why, hint: 'Check the mesh log.' };
  }
}

/** Returns each server with its apps, unreachable servers first. */
function machineLines(
  { machines, instances }: MeshUsage,
  apps: readonly AppStatus[],
): readonly MachineLine[] {
  return machines
    .toSorted((a, b) => Number(b.load === null) - Number(a.load === null))
    .map((machine) => ({
      ...machine,
      apps: apps
        .toSorted((a, b) => (a.app < b.app ? -1 : 1))
        .flatMap((status) => {
          const own = status.instances.filter(({ node }) => machine.nodes.includes(node));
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
