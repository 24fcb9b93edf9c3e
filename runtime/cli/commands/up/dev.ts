import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { shellWord } from '../../../../machines/kernel/shell-word.ts';
import { homePaths } from '../../../system/home.ts';
import { removeTree } from '../../../workload/spore/unpacked.fs.ts';
import type { Mesh } from '../../../mesh/mesh.ts';
import { createLogger } from '../../../mesh/telemetry/logger.ts';
import type { CoordinatorView } from '../../../coordinator/coordinator-view.ts';
import type { Invocation, Run } from '../../command.ts';
import {
  formatCoordinator,
  devCoordinator,
  prepareDevCoordinator,
} from '../../dev/dev-coordinator.ts';
import { deployDemo, prepareDemo, type Demo } from '../../dev/demo.ts';
import type { ExitCode } from '../../exit-code.ts';
import { freePort } from '../../../system/free-port.ts';
import { devPeer } from '../../peer-options.ts';
import { count } from '../../../library/commands/option-values.ts';
import { shortDigest } from '../../../library/commands/output/format.ts';
import { paint } from '../../../library/commands/output/output.ts';
import { serve } from '../../serve.ts';

/** Runs a complete local mesh with a sample app until Ctrl-C. */
export const run: Run = async (invocation) => {
  if (invocation.options['ephemeral'] !== true) return runIn(invocation, invocation.home);
  const home = mkdtempSync(join(tmpdir(), 'mesh-'));
  const { instances } = homePaths(home);
  try {
    return await runIn(invocation, home);
  } finally {
    rmSync(home, { recursive: true, force: true });
    await removeTree(instances);
  }
};

async function runIn(invocation: Invocation, home: string): Promise<ExitCode> {
  const { out } = invocation;
  const settings = await invocation.settings();
  const { nodes, onRuntimeDeath, rootApps, nodeCapacity, adminPort, allowedHosts } = settings;
  const feedPort = count(invocation, 'feedPort', { min: 0, max: 65_535 });
  // Default to warnings only, so that log lines do not bury this command's own output.
  const logger = createLogger({
    level: settings.sources['log'] === 'default' ? 'warn' : settings.log,
  });
  const port = await freePort(settings.port);
  if (port !== settings.port)
    out.note(`Port ${String(settings.port)} is in use, so the edge uses ${String(port)}.`);
  const inspectPort = count(invocation, 'inspectPort', { min: 0, max: 65_535 });
  const allowSend = invocation.options['allowSend'] === true;
  const [demo] = await Promise.all([prepareDemo(home, out), prepareDevCoordinator(home)]);
  const workloads = demo.digests.map((digest) => ({ digest, app: 'hello' }));
  const ownCoordinator = await devCoordinator(home, workloads, settings.port === 0);
  const context = {
    home,
    port,
    nodes,
    onRuntimeDeath,
    rootApps,
    visibleDirs: settings.visibleDirs,
    directServices: settings.directServices,
    nodeCapacity,
    allowedHosts,
    edge: settings.edge,
    allowSend,
    logger: logger.line,
  };
  return serve({
    mesh: { ...context, ownCoordinator, peer: await devPeer(settings) },
    adminPort,
    logger,
    onServing: async (mesh, signal, adminUrl) => {
      // The banner repeats this link, because a second invitation would revoke the first.
      const { url: inspectUrl } = await mesh.inspect({
        allowSend,
        ...(inspectPort === undefined ? {} : { port: inspectPort }),
      });
      out.note(`Open this link to watch deployments as they happen: ${inspectUrl}#/flows`);
      await deployDemo(mesh, demo, out, signal);
      const coordinator = await mesh.coordinator();
      const feed = await mesh.peer?.feed(feedPort === undefined ? {} : { port: feedPort });
      const feedUrl = feed?.url ?? null;
      const all = { ...urls(mesh, adminUrl), inspectUrl, feedUrl, coordinator };
      if (out.json) out.data({ ...(await mesh.info()), ...all, demo }, () => '');
      out.colouredNote(banner(invocation, home, demo, all));
    },
    onStopping: () => {
      out.note(
        'Stopping. Instances finish their requests; press Ctrl-C again to stop them immediately.',
      );
    },
  });
}

interface Urls {
  readonly appUrl: string;
  readonly adminUrl: string | null;
  /** A single-use link. */
  readonly inspectUrl: string;
  /** A single-use link. */
  readonly feedUrl: string | null;
  readonly coordinator: CoordinatorView | undefined;
}

const urls = (mesh: Mesh, adminUrl: string | null): Pick<Urls, 'appUrl' | 'adminUrl'> => ({
  appUrl: `${mesh.edgeUrl}/hello/`,
  adminUrl,
});

function banner(
  { options }: Invocation,
  home: string,
  demo: Demo,
  { appUrl, adminUrl, inspectUrl, feedUrl, coordinator }: Urls,
): string {
  const strong = (text: string): string => paint(process.stderr, 'bold', text);
  const command = process.env['npm_lifecycle_event'] === undefined ? 'mesh' : 'npm run -s mesh --';
  const isElsewhere = options['ephemeral'] === true || options['home'] !== undefined;
  const mesh$ = isElsewhere ? `${command} --home ${shellWord(home)}` : command;
  const rows: readonly (readonly [string, string])[] = [
    ['app', strong(appUrl)],
    ['page', `${strong(inspectUrl)}   (dashboard and actor inspector)`],
    ...(feedUrl === null ? [] : [['messages', strong(feedUrl)] as const]),
    ...(adminUrl === null ? [] : [['metrics', `${adminUrl}/metrics`] as const]),
    ['coordinator', formatCoordinator(coordinator)],
    ['try', `curl -s ${shellWord(appUrl)}`],
    ['', `${mesh$} status`],
    ['', `${mesh$} logs hello -f`],
    ['', `${mesh$} run hello ${shortDigest(demo.digests[0])} --older   (roll back to 1.0.0)`],
    ['your own', `${mesh$} run shop FOLDER   (docs/first-app.md)`],
    ['stop', 'Ctrl-C'],
  ];
  const lines = rows.map(([name, value]) => `  ${name.padEnd(11)} ${value}`);
  return ['', strong('The mesh is up: hello 2.0.0 serves.'), ...lines, ''].join('\n');
}
