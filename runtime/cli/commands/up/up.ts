import { spawn } from 'node:child_process';
import { existsSync } from 'node:fs';
import { relayInUse } from '../../../gossip/message-view.ts';
import { serverProblems } from '../../../mesh/servers/server-problems.ts';
import { createLogger } from '../../../mesh/telemetry/logger.ts';
import type { Invocation, Run } from '../../command.ts';
import type { Settings } from '../../config.ts';
import { cliError } from '../../errors.ts';
import type { ExitCode } from '../../exit-code.ts';
import { upPeer } from '../../peer-options.ts';
import { text } from '../../../library/commands/option-values.ts';
import { serve } from '../../serve.ts';
import { checkListen } from '../../serving-options.ts';
import { checkCertificateFiles } from '../../../edge/tls/certificate-files.ts';
import { checkServerVersions } from '../../../mesh/servers/find-servers.ts';
import { findPredecessor, type Predecessor } from '../../service/successor.ts';
import { isSocketActivated, isManaged } from '../../service/systemd.ts';
import { invitationOf } from '../node/invitation.ts';
import { remember, withRemembered } from '../node/remembered-options.ts';
import { configurationOf } from './configuration.ts';

/** Returns the number of agents and the multi-server options. */
async function serverOptionsOf(given: Invocation, settings: Settings, isUpgrade: boolean) {
  const { nodes, sources, etcd } = settings;
  // During an upgrade, the server keeps its identity, and stdin has already been consumed.
  const options = isUpgrade ? {} : given.options;
  const keys = ['address', 'advertise', 'name'];
  const [address, advertise, name] = keys.map((key) => text(options[key]));
  const invitation = await invitationOf(options);
  return {
    // The default depends on whether the mesh has other servers.
    ...(sources['nodes'] !== 'default' && { nodes }),
    machine: {
      ...(address !== undefined && { address }),
      ...(advertise !== undefined && { advertise }),
      ...(invitation !== undefined && { invitation }),
      ...(name !== undefined && { name }),
      ...(options['lastStore'] === true && { isLast: true }),
      ...(etcd && { etcd }),
      configuration: configurationOf(given, settings),
    },
  };
}

/** Validates the app arguments before the mesh starts. Throws MESH_ERR_CLI_USAGE. */
async function checkApp(invocation: Invocation): Promise<void> {
  const { args, options } = invocation;
  const { app, source } = args;
  if (app === undefined && options['host'] === undefined && options['env'] === undefined) return;
  if (app === undefined || source === undefined)
    throw cliError(
      'MESH_ERR_CLI_USAGE',
      'An app needs a name and a source, as in: mesh up shop ./shop',
    );
  const { hostsOf, planOf } = await import('../app/run.ts');
  planOf(invocation);
  await hostsOf(invocation);
  if (!existsSync(source)) throw cliError('MESH_ERR_CLI_USAGE', `"${source}" does not exist.`);
}

/** Deploys the app by running `mesh run` as a child process, which prints its own progress. */
function deploy({ args, options, home, out }: Invocation, signal: AbortSignal): void {
  const { app = '', source = '' } = args;
  const host = text(options['host']);
  const flags = host === undefined ? [] : ['--host', host];
  const output = [...(out.json ? ['--json'] : []), '--progress', out.progress];
  const variables = text(options['env'])?.split('\0') ?? [];
  const env = variables.map((variable) => `--env=${variable}`);
  const command = ['run', '--home', home, ...output, ...flags, ...env, '--', app, source];
  spawn(process.execPath, [...process.execArgv, process.argv[1] ?? '', ...command], {
    stdio: ['ignore', 'inherit', 'inherit'],
    // Keep Ctrl-C away from the child, which would report that the deployment continues. Stopping
    // the mesh kills it.
    detached: true,
    signal,
    killSignal: 'SIGKILL',
  })
    // The child was killed because the mesh stopped.
    .on('error', () => undefined)
    .on('exit', (exitCode) => {
      const at = options['home'] === undefined ? [] : ['--home', home];
      // Hide the values, which may be secrets.
      const named = variables.map((variable) => `--env ${variable.replace(/=.*/s, '=…')}`);
      const retryCommand = ['mesh run', app, source, ...flags, ...named, ...at].join(' ');
      if (exitCode && !signal.aborted)
        out.note(`The mesh keeps running. Try again with: ${retryCommand}`);
    });
}

/** Serves until SIGTERM (exit 0) or Ctrl-C (exit 130), and leaves no process behind. */
export const run: Run = async (invocation) => {
  const predecessor = findPredecessor();
  try {
    // A systemd service gets all of its options from its unit.
    return await up(isManaged() ? invocation : withRemembered(invocation), predecessor);
  } catch (error) {
    predecessor?.failed(error);
    throw error;
  }
};

async function up(invocation: Invocation, predecessor: Predecessor | null): Promise<ExitCode> {
  const { out, options } = invocation;
  const settings = await invocation.settings();
  const { home } = invocation;
  const { port, onRuntimeDeath, rootApps, nodeCapacity, log, adminPort, allowedHosts } = settings;

  checkListen(settings);
  // Check now, while the previous runtime is still serving.
  if (predecessor !== null) {
    checkCertificateFiles(settings.edge.certificateFiles, true);
    await checkServerVersions(home);
  }
  await checkApp(invocation);

  const logger = createLogger({ level: log });
  // During an upgrade, the previous runtime has already deployed the app.
  let isDeployed = invocation.args['app'] === undefined || predecessor !== null;
  const allowSend = options['allowSend'] === true;

  return serve({
    mesh: {
      home,
      port,
      ...(await serverOptionsOf(invocation, settings, predecessor !== null)),
      onRuntimeDeath,
      rootApps,
      visibleDirs: settings.visibleDirs,
      directServices: settings.directServices,
      nodeCapacity,
      allowedHosts,
      edge: settings.edge,
      allowSend,
      logger: logger.line,
      ...upPeer(settings),
      builtInCoordinator: settings.builtInCoordinator,
      ...(settings.coordinator && { coordinator: settings.coordinator }),
    },
    adminPort,
    logger,
    predecessor,
    onServing: async (mesh, signal, adminUrl) => {
      const info = await mesh.info();
      await remember(invocation, isManaged()).catch((error: unknown) =>
        out.note(`Cannot save the options for the next start: ${String(error)}`),
      );

      if (out.json) out.data({ ...info, adminUrl }, () => '');
      out.note(
        `The mesh serves at ${info.edgeUrl}, with its state in ${info.home}.${isManaged() ? '' : ' Press Ctrl-C to stop it.'}`,
      );
      // The other servers have not been seen yet.
      const local = (await mesh.machines()).filter(({ isHere }) => isHere);
      for (const note of serverProblems(local)) out.note(note);
      const peer = await mesh.peer?.info();
      if (peer !== undefined)
        out.note(`Gossip peer: ${peer.peerId}, relay: ${relayInUse(peer.relays)?.url ?? 'none'}.`);
      if (adminUrl !== null) out.note(`Metrics at ${adminUrl}/metrics.`);

      // `onServing` runs again after a failed upgrade.
      if (!isDeployed) deploy(invocation, signal);
      isDeployed = true;
    },
    onLeft: () =>
      out.note(
        'This server no longer belongs to the mesh. Its instances stop, and then `mesh up` exits.',
      ),
    onStopping: (name) => {
      // End the progress line of a running deployment.
      if (out.progress === 'tty') out.line('');
      out.note(
        isSocketActivated() && onRuntimeDeath === 'keep'
          ? `${name}: stopping. Apps keep running, and the next start adopts them.`
          : `${name}: stopping. Instances finish their requests; repeat the signal to stop them immediately.`,
      );
    },
  });
}
