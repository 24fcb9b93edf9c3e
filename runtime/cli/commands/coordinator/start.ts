import { join } from 'node:path';
import { Registry } from 'prom-client';
import { optionsOf, readCoordinatorConfig } from '../../../coordinator/coordinator-config.ts';
import { startCoordinator, type Coordinator } from '../../../coordinator/start-coordinator.ts';
import { coordinatorMetrics } from '../../../coordinator/coordinator-metrics.ts';
import { serveTree } from '../../../mesh/control/standalone.ts';
import { etcdOfMesh } from '../../../mesh/servers/mesh-etcd.ts';
import { serveAdmin } from '../../../mesh/telemetry/admin-server.ts';
import { createLogger } from '../../../mesh/telemetry/logger.ts';
import type { Invocation, Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import type { ExitCode } from '../../exit-code.ts';
import { count, text } from '../../../library/commands/option-values.ts';
import type { Output } from '../../../library/commands/output/output.ts';
import { onSignals, serviceExitCode } from '../../../library/commands/signals.ts';
import { folderOf, parseAddress } from './target.ts';

/** Maximum delay between attempts to recover from peers, in milliseconds. */
const WAIT_MS_MAX = 600_000;

/** Serves until SIGTERM (exit 0) or Ctrl-C (exit 130). */
export const run: Run = async (invocation) => {
  const folder = folderOf(invocation);
  const config = readCoordinatorConfig(folder);
  const options = {
    ...optionsOf(folder, config, () => etcdOfMesh(invocation.home)),
    ...overridesOf(invocation),
  };
  const logger = createLogger({ level: (await invocation.settings()).log });
  const signals = onSignals();
  try {
    await using coordinator = await startCoordinator({ ...options, logger: logger.line });
    coordinator.tree.onReport(logger.report);
    const { home } = invocation;
    const name =
      folder === join(home, 'coordinator') ? 'coordinator' : `coordinator-${coordinator.name}`;
    await using _served = await serveTree({
      home,
      name,
      tree: coordinator.tree,
      logger: logger.line,
    });
    const port = count(invocation, 'adminPort', { min: 0, max: 65_535 });
    const admin = port === undefined ? undefined : await serveMetrics(coordinator, port);
    if (admin) invocation.out.note(`Metrics and probes: ${admin.url}`);
    try {
      return await serve(coordinator, invocation.out, signals, folder);
    } finally {
      await admin?.close();
    }
  } finally {
    signals.release();
  }
};

/**
 * Serves /metrics, /livez and /readyz on loopback. /readyz returns 503 while certificates cannot be
 * issued.
 */
async function serveMetrics({ view }: Coordinator, port: number) {
  const registry = new Registry();
  for (const metric of coordinatorMetrics(view)) registry.registerMetric(metric);
  const notReady = async () => (await view()).reason;
  return serveAdmin({ metrics: () => registry.metrics(), notReady }, port);
}

function overridesOf(invocation: Invocation) {
  const listen = text(invocation.options['listen']);
  const waitMs = count(invocation, 'recoveryWaitMs', { min: 10, max: WAIT_MS_MAX });
  return {
    ...(listen !== undefined && parseAddress('listen', listen)),
    ...(waitMs !== undefined && { recoveryWaitMs: waitMs }),
  };
}

async function serve(
  coordinator: Coordinator,
  out: Output,
  { first }: ReturnType<typeof onSignals>,
  folder: string,
): Promise<ExitCode> {
  const { name, host, port } = coordinator;
  const view = await coordinator.view();
  if (out.json) out.data(view, () => '');
  out.note(
    `Coordinator ${name} listens on https://${host}:${String(port)}, with its state in ${folder}.`,
  );
  if (!out.json) out.note(`Its node key: ${coordinator.nodeKey}`);
  let given = '';
  const notify = async (): Promise<void> => {
    const { state, reason, generation } = await coordinator.view();
    const text = `${state}: ${reason ?? `generation ${String(generation)}`}`;
    if (text !== given) out.note(text);
    given = text;
  };
  const stop = coordinator.onStatus(() => void notify());
  await notify();
  const ended = await Promise.race([
    first.then((signal) => ({ signal })),
    coordinator.ended.then((reason) => ({ reason })),
  ]);
  stop();
  if ('reason' in ended)
    throw cliError(
      'MESH_ERR_CLI_MESH_ENDED',
      `The Coordinator in ${folder} stopped unexpectedly: ${JSON.stringify(ended.reason)}.`,
    );
  out.note(`${ended.signal}: finishing open requests, then stopping.`);
  return serviceExitCode(ended.signal);
}
