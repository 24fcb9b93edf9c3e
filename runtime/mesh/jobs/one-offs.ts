/**
 * One-off commands: the release command and `mesh exec`. They run in the app's environment, on the
 * server that stores its volume.
 */
import { addAbortListener, once } from 'node:events';
import {
  discardOneOff,
  nameOneOff,
  recordOf,
  specOfOneOff,
  type OneOff,
} from '../../../actors/workload/app-process.ts';
import type { WorkloadPorts } from '../../../actors/workload/ports/instance.ts';
import type { CommandLine } from '../../../actors/workload/ports/process.ts';
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import type { Configuration, PlanRequest } from '../../../machines/workload/plan.ts';
import { LOG_TAIL_LINES } from '../../../actors/workload/instance.actor.ts';
import type { MeshParts } from '../compose.ts';
import { RELEASE_TIMEOUT_MS } from '../control/operations.ts';
import type { ExecRequest } from '../control/mesh-control.ts';
import { callServer } from '../data/transfer.ts';
import { inspect } from '../../workload/inspection/inspect.ts';
import { execOn } from './server-exec.ts';
import { dataHomeOf } from '../../workload/data/names.ts';
import { dataElsewhere } from './server-jobs.ts';
import { unknownApp } from '../apps/mesh-view.ts';

const RELEASE_LINES_MAX = 200;
const SEARCHED_LINES_MAX = 1_000;

/** Matches `error: …`, `PG::UndefinedTable: ERROR: …`, `java.sql.SQLException: …` and the like. */
const ERROR_LINE = /(?:error|exception|fatal|panic)[:\]]|\b(?:ERROR|FATAL) /i;

/** The end of a failed command's output. A stack trace must not push the first error out of it. */
function failureExcerpt(lines: readonly string[]): readonly string[] {
  const at = lines.findIndex((line) => ERROR_LINE.test(line));
  if (at === -1 || at >= lines.length - LOG_TAIL_LINES) return lines.slice(-LOG_TAIL_LINES);
  const half = LOG_TAIL_LINES / 2;
  return [...lines.slice(at, at + half), '…', ...lines.slice(1 - half)];
}

/**
 * Runs the release command once per version, with that version's variables, while the previous
 * version keeps running. Resolves to the end of its output, or undefined if it did not run. Rejects
 * with MESH_ERR_FABRIC_RELEASE, or with the reason of `revoked`, which stops the command.
 */
export async function release(
  mesh: MeshParts,
  {
    app,
    digest,
    version,
    dataOn,
    origin,
  }: Pick<PlanRequest, 'app' | 'digest' | 'version' | 'dataOn' | 'origin'>,
  command: readonly string[],
  settings: Configuration | null,
  revoked: AbortSignal = new AbortController().signal,
): Promise<readonly string[] | undefined> {
  const { fabric, agents } = mesh;
  const { variables } = mesh.ports;
  const ports: WorkloadPorts = {
    ...mesh.ports,
    variables: { of: (record) => variables.of(record, settings ?? undefined, origin) },
  };
  const before = await fabric.history(app);
  if (before.some((one) => one.digest === digest && one.outcome === 'succeeded')) return undefined;
  const volume = (await mesh.repo.manifest(digest)).dataName ?? app;
  const isNew = (await dataHomeOf(fabric, volume)) === undefined;
  const server = isNew ? dataOn : await dataElsewhere(mesh, volume);
  if (server !== undefined && server !== mesh.server) {
    const body = [{ app, digest, version, origin }, command, settings];
    const stop = (): void => {
      callServer(mesh, server, '/release-stop', { body: app }).catch((error: unknown) =>
        ports.warn(`stopping the release command of ${app} on ${server}`, error),
      );
    };
    using _stopping = addAbortListener(revoked, stop);
    return await callServer<readonly string[] | undefined>(mesh, server, '/release', {
      body,
    }).finally(() => revoked.throwIfAborted());
  }
  const restart = (await fabric.plan(app))?.restart ?? 0;
  const [agent = ''] = agents;
  const one: OneOff = { app, digest, version, restart, node: agent, kind: 'release', command };
  const instance = nameOneOff(ports, one);
  const deadline = AbortSignal.any([AbortSignal.timeout(RELEASE_TIMEOUT_MS), revoked]);
  const { exitCode, signal } = await mesh.releaseRuns.run(ports, one, instance, deadline);
  revoked.throwIfAborted();
  if (exitCode === 0) {
    const lines = await ports.logs.tail(app, instance, RELEASE_LINES_MAX + 1);
    return lines.length > RELEASE_LINES_MAX
      ? lines.with(0, `(For the earlier lines, run: mesh logs ${app})`)
      : lines;
  }
  const logTail = failureExcerpt(await ports.logs.tail(app, instance, SEARCHED_LINES_MAX));
  const how = signal === null ? `exited with code ${exitCode}` : `was terminated by ${signal}`;
  throw fabricError(
    'MESH_ERR_FABRIC_RELEASE',
    `The release command of ${app} failed: ${command[0]} ${how}.`,
    {
      hint: `Fix the error above, then deploy again. For its whole output, run: mesh logs ${app}`,
      details: { app, instance, exitCode, signal, logTail },
    },
  );
}

/** Implements `MeshControl.exec`. */
export async function* execInApp(
  mesh: MeshParts,
  request: ExecRequest,
  signal: AbortSignal = new AbortController().signal,
): AsyncGenerator<CommandLine> {
  const { app, command, terminal } = request;
  const { ports, fabric, agents } = mesh;
  const plan = await fabric.plan(app);
  if (plan === null) throw unknownApp(app);
  const server = await dataElsewhere(mesh, app);
  if (server !== undefined && mesh.servers !== undefined)
    return yield* execOn(mesh.servers.links, server, request, signal);
  const { digest, version, restart } = plan;
  const [agent = ''] = agents;
  const one: OneOff = { app, digest, version, restart, node: agent, kind: 'exec', command };
  const instance = nameOneOff(ports, one);
  const record = recordOf(ports, one, instance);
  try {
    const spec = await inspect(app, 'execPrograms', [
      await specOfOneOff(ports, one, record, signal),
    ]);
    const env = { ...spec.env, ...(terminal !== undefined && { TERM: terminal }) };
    const { file, args, ...of } = await ports.processes.commandLine({
      ...spec,
      env,
      isAttached: true,
    });
    yield { file, args, env: of.env, cwd: of.cwd };
    if (!signal.aborted) await once(signal, 'abort');
  } finally {
    await ports.processes.endAll(record.token);
    await discardOneOff(ports, instance);
  }
}
