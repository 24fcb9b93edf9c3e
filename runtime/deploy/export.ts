/** `mesh export`: describes the apps of a mesh as a project file, and names what the file cannot hold. */
import { withGate } from '../../machines/workload/gate.schema.ts';
import type { Plan } from '../../machines/workload/plan.ts';
import { manifestFor } from '../../machines/workload/related-apps.ts';
import type { MeshControl } from '../mesh/control/mesh-control.ts';
import { readDependencies, type Dependencies } from '../workload/dependencies.fs.ts';
import type { AppStatus } from '../workload/mesh-status.ts';
import { serializeProject } from './apps-file.ts';
import { note, type DeployContext } from './deploy-context.ts';
import { readState } from './mesh-state.ts';
import { packageFields } from './package-fields.ts';
import { escapeVariables } from './project-values.ts';
import { hostsIn, processesIn, settingsIn, type MeshState } from './steps.ts';

const HEADER = `# Each source is the digest of a package in this mesh. For a new version or another mesh, replace it
# with the app's folder or image, and add what is not exported, unless that source already sets it.
# The keys below override mesh.json. Delete those that you want to maintain there.
# Never exported: the values of secrets and which of them are files, the data in volumes, circular
# dependencies, a worker's own strategy, and settings that were removed from a single worker.`;

const NO_PACKAGE = {
  fields: {},
  withheld: ['all settings of the package, such as edge.basicAuth (this server cannot read it)'],
};

const stoppedNote = (apps: readonly string[]): string =>
  `Stopped apps are not included: ${apps.join(', ')}.`;

/** Each app has the `fields` of its table, and lists what they lack in `omitted`. */
export async function exportProject(control: MeshControl, context: DeployContext) {
  const statuses = await control.apps();
  const mesh = await readState(control, context, statuses);
  const { run = [], stop = [] } = Object.groupBy(mesh.plans.values(), ({ intent, ties }) =>
    ties?.partOf === undefined ? intent : 'process',
  );
  const stopped = stop.map(({ app }) => app);
  if (stopped.length > 0) note(context, stoppedNote(stopped));

  // Only `mesh apply` records dependencies, so list TCP apps first: apps connect to their
  // databases on startup.
  const rank = ({ digest }: Plan): number => (mesh.manifests.get(digest)?.type === 'tcp' ? 0 : 1);
  const dependencies = readDependencies(context.home);
  const apps = run
    .toSorted((one, other) => rank(one) - rank(other))
    .map((plan) => exportApp(plan, mesh, afterOf(plan.app, run, dependencies), statuses));
  return { apps, stopped };
}

export function formatExport({ apps, stopped }: Awaited<ReturnType<typeof exportProject>>): string {
  const tables = apps.map(({ comments, omitted, ...app }) => ({
    ...app,
    comments: [...comments, ...omitted.map((what) => `Not exported: ${what}.`)],
  }));
  const notes = stopped.length > 0 ? `\n# ${stoppedNote(stopped)}` : '';
  return `${HEADER}${notes}\n\n${serializeProject(tables)}`;
}

/** Running apps may refer to each other, but `after` allows no cycle and only apps of the file. */
function afterOf(app: string, exported: readonly Plan[], all: Dependencies): string[] {
  return (all.get(app) ?? []).filter((other) => {
    const reached = new Set([other]);
    for (const one of reached) for (const next of all.get(one) ?? []) reached.add(next);
    return !reached.has(app) && exported.some((plan) => plan.app === other);
  });
}

const instancesOf = ({ min, max }: Plan) => (min === max ? min : { min, max });

/** A project file cannot have those values of `mesh run --env` that are reserved or hide a secret. */
function exportSettings(mesh: MeshState, app: string) {
  const { env, secrets } = settingsIn(mesh, app);
  const { kept = [], lost = [] } = Object.groupBy(Object.entries(env), ([name]) =>
    name.startsWith('MESH_') || secrets.includes(name) ? 'lost' : 'kept',
  );
  return {
    env: escapeVariables(Object.fromEntries(kept)),
    secrets,
    lost: lost.map(([name]) => `env.${name}`),
  };
}

/** A count, or a table if the process has settings of its own. */
function exportProcess(plan: Plan, mesh: MeshState): unknown {
  const { env, secrets } = exportSettings(mesh, plan.app);
  const instances = plan.intent === 'stop' ? 0 : instancesOf(plan);
  const own = {
    ...(Object.keys(env).length > 0 && { env }),
    ...(secrets.length > 0 && { secrets }),
  };
  return typeof instances === 'number' && Object.keys(own).length === 0
    ? instances
    : { instances, ...own };
}

function exportApp(plan: Plan, mesh: MeshState, after: string[], statuses: readonly AppStatus[]) {
  const { app, digest, version, strategy, ties } = plan;
  const project = mesh.owners?.get(app);
  const stored = mesh.manifests.get(digest);
  const manifest = stored && manifestFor(app, stored, ties);
  const { gate = {} } = settingsIn(mesh, app);
  const packed = manifest ? packageFields(withGate(manifest, gate)) : NO_PACKAGE;
  const { lost, ...settings } = exportSettings(mesh, app);
  const fields = {
    source: digest,
    ...(project && { project }),
    after,
    hosts: hostsIn(plan),
    ...(manifest?.schedule === undefined && { instances: instancesOf(plan) }),
    strategy,
    processes: Object.fromEntries(
      [...processesIn(mesh, plan)].map(([name, one]) => [name, exportProcess(one, mesh)]),
    ),
    ...settings,
    ...packed.fields,
  };

  const budgets = statuses
    .filter((one) => (one.plan.ties?.partOf ?? one.app) === app)
    .filter(({ budget }) => budget && budget.maxInstances + budget.cpuMilli + budget.memoryMb > 0)
    .map((one) => `the budget of ${one.app}`);
  const image = manifest?.image?.source ? `, from ${manifest.image.source}` : '';
  const comments = [`The package has version ${version}${image}.`];
  return { app, fields, comments, omitted: [...packed.withheld, ...lost, ...budgets] };
}
