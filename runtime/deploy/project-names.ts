/** Decides which apps of a mesh belong to a project. */
import { isDigest } from '../../machines/kernel/ids.ts';
import { shortNameOf } from '../../machines/workload/related-apps.ts';
import type { AppStatus } from '../workload/mesh-status.ts';
import { serviceVariable } from '../workload/services.fs.ts';
import { projectError, type Project, type ProjectApp } from './apps-file.ts';
import type { DeployTarget } from './deploy-context.ts';
import { ownersIn } from './mesh-state.ts';
import { isNamedLikeRelease, isRelease, mayBeReleaseOf } from './release-folders.ts';
import { runningImage } from './running-image.ts';
import { hostsIn } from './steps.ts';

const CANNOT_APPLY = 'The project cannot be applied';
const IF_NOT = 'If so, use --adopt. If not, delete the formerName lines from the file';

const repository = (source = '') => /^docker:.*?(?=(?::[\w.-]+)?(?:@.*)?$)/.exec(source)?.[0];

const hasVolume = ({ data, volumes = [] }: ProjectApp): boolean =>
  data === true || volumes.length > 0;

/** A service of the project, compared with an app that may be an earlier deployment of it. */
interface Match {
  readonly app: string;
  readonly entry: ProjectApp;
  readonly existing: string;
  readonly owner: string | undefined;
  /** Whether the image's name, all domains or a secret differ. The folder of a release may rotate a secret. */
  readonly isDistinct: boolean;
}

async function compare(
  control: DeployTarget,
  app: string,
  entry: ProjectApp,
  { app: existing, plan, deployments }: AppStatus,
): Promise<Match> {
  const { source, initialSecrets = {} } = entry;
  const image = isDigest(source) ? undefined : await runningImage(control, control.home, existing);
  const isSameImage = isDigest(source) || repository(image?.source) === repository(source);
  const secrets = await control.differingSecrets({ app: existing, secrets: initialSecrets });

  const hosts = hostsIn(plan);
  const sharesHost = hosts.some((host) => entry.hosts.includes(host));
  const hasOtherHosts = hosts.length > 0 && entry.hosts.length > 0 && !sharesHost;

  return {
    app,
    entry,
    existing,
    owner: deployments[0]?.origin?.project,
    isDistinct: !isSameImage || hasOtherHosts || (secrets.length > 0 && !isRelease(entry)),
  };
}

/** Whether the matches, which have one owner, may be this project as applied from another folder. */
function mayHaveMoved(matches: readonly Match[], project: Project): boolean {
  if (matches.some(({ entry, existing }) => isRelease(entry) && existing === entry.formerName))
    return true;
  if (matches.some(({ isDistinct }) => isDistinct)) return false;
  return matches.length === project.size || matches.some(({ entry }) => hasVolume(entry));
}

/** Whether a service may have been deployed as this app of another project, from another folder. */
function mayBeSameService(entry: ProjectApp, app: string, owner: string): boolean {
  const { formerName, projectFromFolder } = entry;
  if (!projectFromFolder || formerName === undefined) return false;
  // A service that is named like its project never had a prefix.
  if (app === formerName) return app !== owner || isRelease(entry);
  return shortNameOf(app, owner) === formerName && hasVolume(entry) && mayBeReleaseOf(entry, owner);
}

/** Throws if the project would get a second set of apps only because its folder has changed. */
async function assertNotMoved(
  control: DeployTarget,
  project: Project,
  statuses: readonly AppStatus[],
  names: ReadonlyMap<string, string>,
): Promise<void> {
  const owners = ownersIn(statuses);
  const matches: Match[] = [];
  for (const [app, entry] of project) {
    if (names.has(app) || owners.has(app)) continue;
    for (const status of statuses) {
      const owner = owners.get(status.app);
      if (owner !== undefined && mayBeSameService(entry, status.app, owner))
        matches.push(await compare(control, app, entry, status));
    }
  }

  for (const [owner, owned] of Map.groupBy(matches, (match) => match.owner))
    if (mayHaveMoved(owned, project))
      throw projectError(
        CANNOT_APPLY,
        owned.map(
          ({ app, existing }) =>
            `${app} would start without data next to ${existing} of the project ${owner}`,
        ),
        `The project is named after its folder. To update the existing apps, convert it with COMPOSE_PROJECT_NAME=${owner}. To deploy separate apps, convert it with COMPOSE_PROJECT_NAME=${owned[0]?.entry.project}.`,
      );
}

/** Whether a removed app left data under the former name only. */
async function hasFormerVolume(
  control: DeployTarget,
  app: string,
  former: string,
): Promise<boolean> {
  const hasData = async (name: string) => (await control.describeData(name)).entries.length > 0;
  return (await hasData(former)) && !(await hasData(app));
}

/**
 * Maps the apps that keep their `formerName` to that name, because this project owns an app of that
 * name. If no project owns that app, or only the folder of a release, the user must decide with
 * `adopt`: a wrong guess would take over another app, or start a second one with an empty volume.
 * Throws MESH_ERR_CLI_PROJECT_INVALID in that case, and if the project would change an app that it
 * did not make.
 */
export async function namesInMesh(control: DeployTarget, project: Project, adopt = false) {
  const statuses = await control.apps();
  const owners = ownersIn(statuses);
  const isScoped = [...project].some(
    ([app, entry]) =>
      entry.project && app !== entry.formerName && owners.get(app) === entry.project,
  );

  const names = new Map<string, string>();
  const unclear = new Map<string, string>();
  const added: { app: string; entry: ProjectApp; former: string }[] = [];
  for (const [app, entry] of project) {
    const { formerName: former } = entry;
    if (!former || (app !== former && (owners.has(app) || project.has(former)))) continue;
    const owner = owners.get(former);
    if (!owners.has(former)) added.push({ app, entry, former });
    else if (owner === entry.project) names.set(app, former);
    else if (!isScoped && (owner === undefined || isNamedLikeRelease(owner)))
      unclear.set(app, former);
  }
  const isFirstApply = !isScoped && names.size === 0;

  const problems: string[] = [];
  if (adopt) for (const [app, former] of unclear) names.set(app, former);
  else if (unclear.size > 0)
    problems.push(
      `it is unclear whether the existing ${[...unclear.values()].join(', ')} came from this project. ${IF_NOT}`,
    );
  if (isFirstApply && problems.length === 0)
    await assertNotMoved(control, project, statuses, names);

  const keepsNames = names.size > 0;
  for (const { app, entry, former } of added) {
    const mayOwnVolume = isFirstApply && entry.projectFromFolder !== undefined && hasVolume(entry);
    if (mayOwnVolume && (await hasFormerVolume(control, app, former))) {
      if (adopt) names.set(app, former);
      else
        problems.push(
          `it is unclear whether the volume ${former} came from this project. ${IF_NOT}`,
        );
    }
    // The next release would not find an app that has this release's prefix.
    if (keepsNames && isRelease(entry)) names.set(app, former);
  }

  for (const [app, entry] of project)
    if (owners.has(app) && owners.get(app) !== entry.project && !names.has(app) && !adopt)
      problems.push(
        `${app} belongs to ${owners.get(app)?.replace(/^/, 'the project ') ?? 'no project'}`,
      );
  if (problems.length === 0) return names;
  const hint = project.values().some(isRelease)
    ? 'The project is named after its folder. Convert it with a fixed COMPOSE_PROJECT_NAME from now on. To take over these apps with their data, then run once: mesh apply --adopt'
    : 'Use other names. To take over these apps with their data, run: mesh apply --adopt';
  throw projectError(CANNOT_APPLY, problems, hint);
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
