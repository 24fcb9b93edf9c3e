/**
 * The additional process types of a Procfile run as apps named APP-NAME, from APP's package. This
 * module decides which processes a deployment includes and their instance counts. The fabric
 * deploys and rolls them back together.
 */
import { existsSync } from 'node:fs';
import { join } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { isName, type Digest } from '../../../machines/kernel/ids.ts';
import { fabricError } from '../../../machines/workload/fabric-errors.ts';
import type { SporeManifest } from '../../../machines/workload/manifest.schema.ts';
import type { Plan, ProcessRequest, Ties } from '../../../machines/workload/plan.ts';
import { processApp } from '../../../machines/workload/related-apps.ts';
import { inspect } from '../../workload/inspection/inspect.ts';
import { processName } from '../../workload/procfile-processes.ts';
import { APP_FOLDER, unpackedIn, unpackedName } from '../../workload/spore/unpacked.fs.ts';
import type { MeshParts } from '../compose.ts';
import { manifestOf } from '../data/data-guards.ts';

/** Interactive process types, which are not started automatically. */
const INTERACTIVE = /^(?:console|shell|rake)$/;
/** Process types that must never run twice at once, even during a deployment. */
const SINGLETONS = /(?:^|-)(?:clock|beat|celerybeat|cron|scheduler)$/;

const invalid = (message: string, hint: string): Error =>
  fabricError('MESH_ERR_FABRIC_INVALID', message, { hint });

async function plansOf({ fabric }: MeshParts): Promise<readonly Plan[]> {
  const plans = await Promise.all((await fabric.apps()).map((app) => fabric.plan(app)));
  return plans.filter((plan) => plan !== null);
}

const manifestOfOther = ({ repo }: MeshParts, { digest }: Plan) =>
  repo.manifest(digest).catch(() => {
    // Whatever is wrong with another app's package, it must not fail this deployment.
    return undefined;
  });

export const processesOf = async (mesh: MeshParts, app: string): Promise<readonly Plan[]> =>
  (await plansOf(mesh)).filter(({ ties }) => ties?.partOf === app);

/** A process that its app's version lacks stays stopped, because it would run an earlier version. */
export async function refuseRetired({ fabric }: MeshParts, plan: Plan) {
  const { app, intent, max, digest, ties } = plan;
  const parent =
    (intent === 'stop' || max === 0) && ties?.partOf ? await fabric.plan(ties.partOf) : null;
  if (parent === null || parent.digest === digest) return;
  throw fabricError(
    'MESH_ERR_FABRIC_UNKNOWN_APP',
    `Cannot start ${app}: version ${parent.version} of ${parent.app} has no such process.`,
    {
      hint: `Add it to the Procfile and deploy ${parent.app}, or remove it: mesh rm ${app}`,
      details: { app },
    },
  );
}

/**
 * The name of the process in `parent` that a `--process` package runs, if both have the same files.
 */
const processIn = (parent: SporeManifest | undefined, one: SporeManifest | undefined) =>
  one?.type === 'worker' && parent?.integrity.binary_sha256 === one.integrity.binary_sha256
    ? Object.entries(parent.processes ?? {}).find(
        ([, { command, args }]) =>
          command === one.runtime.command && isDeepStrictEqual(args, one.runtime.args),
      )?.[0]
    : undefined;

/**
 * If `app` is a process and `digest` runs that same process, returns the digest of the parent app's
 * package.
 */
export async function packageOfProcess(
  mesh: MeshParts,
  app: string,
  digest: Digest,
): Promise<Digest | undefined> {
  const partOf = (await mesh.fabric.plan(app))?.ties?.partOf;
  const parent = partOf === undefined ? null : await mesh.fabric.plan(partOf);
  if (parent === null) return undefined;
  if (parent.digest === digest) return digest;
  const name = processIn(await manifestOf(mesh, parent.digest), await manifestOf(mesh, digest));
  return name !== undefined && processApp(parent.app, name) === app ? parent.digest : undefined;
}

/**
 * The ties of an app's next version. A process that gets its own package becomes an independent app
 * and keeps its volume.
 */
export async function tiesFor(
  mesh: MeshParts,
  { app, digest }: Pick<Plan, 'app' | 'digest'>,
  { type, data, dataName }: SporeManifest,
): Promise<Ties> {
  const own = dataName === undefined || dataName === app ? {} : { dataName };
  const last = await mesh.fabric.plan(app);
  if (last?.ties === undefined) return own;
  const { partOf, keep } = last.ties;
  if (partOf === undefined) return keep !== undefined && data === undefined ? last.ties : own;
  if (digest === last.digest || digest === (await mesh.fabric.plan(partOf))?.digest)
    return last.ties;
  if (type !== 'worker')
    throw invalid(
      `Cannot deploy ${app}: that name belongs to a process of ${partOf}.`,
      `Choose another name, or remove the process: mesh rm ${app}`,
    );
  const before = await manifestOf(mesh, last.digest);
  if (data !== undefined || last.ties.dataName === undefined) return own;
  return { dataName: last.ties.dataName, keep: before?.keep ?? [] };
}

/**
 * The processes to deploy with an app, and warnings for the user. `counts` holds instance counts by
 * process name. With `cancelsUnfinished`, the counts of an unfinished deployment are not inherited.
 */
export async function processesFor(
  mesh: MeshParts,
  app: string,
  manifest: SporeManifest,
  counts: Readonly<Record<string, number>> = {},
  cancelsUnfinished = false,
): Promise<{ readonly processes: ProcessRequest[]; readonly warnings: string[] }> {
  const names = Object.keys(manifest.processes ?? {});
  const unknown = Object.keys(counts).find((name) => !names.includes(name));
  if (unknown !== undefined)
    throw invalid(
      `Cannot deploy ${app}: it has no process named ${unknown}.`,
      names.length > 0
        ? `Specify one of: ${names.join(', ')}.`
        : 'Add that process to its Procfile.',
    );
  const [processes, warnings]: [ProcessRequest[], string[]] = [[], []];
  for (const name of names) {
    const process = processApp(app, name);
    if (!isName(process))
      throw invalid(
        `Cannot deploy ${app}: the name ${process} is too long.`,
        'Rename the process.',
      );
    const last = await mesh.fabric.plan(process);
    // Variables can be set for an app before it is first deployed.
    const isOther = last ? last.ties?.partOf !== app : await mesh.fabric.configuration(process);
    if (isOther) {
      warnings.push(
        `${process} is a separate app, so the process ${name} is not deployed with ${app}. To change that, run mesh rm ${process}${last ? '' : ' --data'} and deploy ${app} again.`,
      );
      continue;
    }
    const requested = Object.hasOwn(counts, name) ? counts[name] : undefined;
    const why = (requested ?? last) === null ? await whyIdle(mesh, app, manifest, name) : undefined;
    if (why !== undefined)
      warnings.push(`${process} is not started: ${why}. To start it: mesh scale ${process} 1`);
    const count = requested ?? (why === undefined ? 1 : 0);
    const settled = cancelsUnfinished ? await mesh.fabric.settled(process) : null;
    const previous = settled?.base ? settled : last;
    const { min, max } =
      requested === undefined && previous ? previous : { min: count, max: count };
    const isSingleton = manifest.data === true || SINGLETONS.test(name);
    const strategy = isSingleton ? 'stop_first' : (last?.strategy ?? 'blue_green');
    processes.push({ app: process, min, max, strategy });
  }
  return { processes, warnings };
}

/** Explains why a new process starts with zero instances. Undefined if it gets one. */
async function whyIdle(
  mesh: MeshParts,
  app: string,
  manifest: SporeManifest,
  name: string,
): Promise<string | undefined> {
  if (INTERACTIVE.test(name)) return 'it is an interactive process';
  for (const other of await plansOf(mesh))
    if (processIn(manifest, await manifestOfOther(mesh, other)) === name)
      return `${other.app} already runs that process`;
  const good = (await mesh.fabric.history(app)).find(({ outcome }) => outcome === 'succeeded');
  if (good === undefined || (await manifestOf(mesh, good.digest))?.processes) return undefined;
  const folder = join(unpackedIn(mesh.paths.instances), unpackedName(good.digest, app), APP_FOLDER);
  // If the files are on another server, assume that the process was already in the Procfile.
  const wasDeclared =
    !existsSync(folder) ||
    [...((await inspect(app, 'procfile', [folder]))?.processes.keys() ?? [])].some(
      (line) => processName(line) === name,
    );
  return wasDeclared ? `${app} has run without it so far` : undefined;
}

/**
 * Finds the process that runs the same command from the same files as a `--process` package. The
 * most recently deployed one wins.
 */
export async function twinOf(mesh: MeshParts, manifest: SporeManifest): Promise<Plan | undefined> {
  if (manifest.type !== 'worker') return undefined;
  const plans = (await plansOf(mesh)).toSorted((a, b) => b.publishedAtMs - a.publishedAtMs);
  for (const plan of plans) {
    const partOf = plan.intent === 'run' && plan.max > 0 ? plan.ties?.partOf : undefined;
    const name = partOf && processIn(await manifestOfOther(mesh, plan), manifest);
    if (partOf && name && processApp(partOf, name) === plan.app) return plan;
  }
  return undefined;
}
