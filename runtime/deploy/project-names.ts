/** Decides which apps of a mesh belong to a project. */
import { isDigest } from '../../machines/kernel/ids.ts';
import { serviceVariable } from '../workload/services.fs.ts';
import { projectError, type Project, type ProjectApp } from './apps-file.ts';
import type { DeployTarget } from './deploy-context.ts';
import { ownersIn } from './mesh-state.ts';
import { runningImage } from './running-image.ts';
import { hostsIn } from './steps.ts';

const repository = (source = '') => /^docker:.*?(?=(?::[\w.-]+)?(?:@.*)?$)/.exec(source)?.[0];

/**
 * Maps the apps that keep their `formerName` to that name. Earlier releases recorded no project, so
 * their apps are recognized by their settings. Throws MESH_ERR_CLI_PROJECT_INVALID if that fails, or
 * if the project would change an app that it did not make.
 *
 * The apps keep their names if one has a domain of its service, or if all services exist with the
 * same image names, variables and secrets. If some services are missing and all the others differ,
 * the apps belong to another project. In any other case, the user must decide.
 */
export async function namesInMesh(control: DeployTarget, project: Project, adopt = false) {
  const statuses = await control.apps();
  const owners = ownersIn(statuses);
  const isScoped = [...project].some(
    ([app, entry]) =>
      entry.project && app !== entry.formerName && owners.get(app) === entry.project,
  );
  const names = new Map<string, string>();
  const differences = new Map<string, readonly string[]>();
  let [hasNew, sharesHost] = [false, false];
  for (const [app, entry] of project) {
    const { formerName: former = '', source, env, initialSecrets: secrets = {} } = entry;
    const plan = statuses.find((one) => one.app === former)?.plan;
    hasNew ||= plan === undefined;
    if (!plan || (app !== former && (owners.has(app) || project.has(former)))) continue;
    if (owners.get(former) === entry.project) names.set(app, former);
    if (owners.get(former) !== undefined || isScoped) continue;
    sharesHost ||= hostsIn(plan).some((host) => entry.hosts.includes(host));
    const image = isDigest(source) ? undefined : await runningImage(control, control.home, former);
    const variables = Object.entries((await control.settings(former)).env);
    differences.set(app, [
      ...(isDigest(source) || repository(image?.source) === repository(source) ? [] : ['image']),
      ...hostsIn(plan),
      ...variables.flatMap(([name, value]) =>
        (env[name] ?? value) === value || value.includes('{address:') ? [] : name,
      ),
      ...(await control.differingSecrets({ app: former, secrets })),
    ]);
  }
  const differing = [...differences.values()].filter(({ length }) => length > 0);
  const formers = [...differences.keys()].map(
    (app) => [app, project.get(app)?.formerName ?? app] as const,
  );
  const problems: string[] = [];
  if (adopt || sharesHost || (!hasNew && differing.length === 0))
    for (const [app, former] of formers) names.set(app, former);
  else if (!hasNew || differing.length < differences.size)
    problems.push(
      `it is unclear whether the existing ${formers.map(([, one]) => one).join(', ')} came from this project (differences: ${differing.flat().join(', ') || 'new services'}). If not, delete the formerName lines from the file`,
    );
  for (const [app, entry] of project)
    if (owners.has(app) && owners.get(app) !== entry.project && !names.has(app) && !adopt)
      problems.push(
        `${app} belongs to ${owners.get(app)?.replace(/^/, 'the project ') ?? 'no project'}`,
      );
  if (problems.length === 0) return names;
  const hint = 'Use other names. To take over these apps with their data, run: mesh apply --adopt';
  throw projectError('The project cannot be applied', problems, hint);
}

/** Renames apps, and every reference to them or to one of their ports. */
export function renameApps(project: Project, names: ReadonlyMap<string, string>): Project {
  const all = new Map(
    [...names].flatMap((both) => [both, both.map(serviceVariable) as typeof both]),
  );
  const nameOf = (name: string): string =>
    all.get(name) ?? name.replace(/^.+(?=-p\d+$)/, (app) => all.get(app) ?? app);
  const visit = (value: unknown, key = ''): unknown => {
    if (typeof value === 'string')
      return /^(?:after|links|dataName)$/.test(key)
        ? nameOf(value)
        : value.replaceAll(/(?<=\{address:)[a-z0-9-]+|MESH_SERVICE_\w+/g, nameOf);
    if (Array.isArray(value)) return value.map((one) => visit(one, key));
    if (typeof value !== 'object' || value === null) return value;
    return Object.fromEntries(Object.entries(value).map(([k, v]) => [k, visit(v, key || k)]));
  };
  return new Map([...project].map(([app, entry]) => [nameOf(app), visit(entry) as ProjectApp]));
}
