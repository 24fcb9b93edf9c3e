/** Recognizes the folders that deployment scripts create for each release. A converted project is named after its folder. */
import type { ProjectApp } from './apps-file.ts';

/** Such as `12`, `r12`, `v1-2-3-rc-1` or `2025-01-31t12-00-00z`. */
const RELEASE_NUMBER =
  /^(?:(?:r|v|rel|release|build|deploy)-?)?\d[\d-]*(?:(?:t|rc|alpha|beta)[\d-]*z?)?$/;
/** A version, timestamp or commit at the end of a name. `shop-2` is more likely a second shop. */
const RELEASE_SUFFIX =
  /(?:^|-)(?:(?:v?\d+(?:-\d+)+|\d{8})(?:-?(?:t|rc|alpha|beta)[\d-]*z?)?|[\da-f]{7,})$/;
/** The default of `mktemp -d`. */
const TEMPORARY = /^tmp-[a-z\d]{6,10}$/;
/** The end of a folder's name that Jenkins or a template of `mktemp` adds. Words such as `WebShop` are not random. */
const WORKSPACE_SUFFIX =
  /@\d+$|[._-](?=[a-zA-Z\d]{6,10}$)(?!(?:[A-Z]?[a-z]{2,}|[A-Z]{3,})+\d*$).*[A-Z]/;

/** If a project is named like the folder of a release, returns the part that all releases share. */
function seriesOf(project: string): string | undefined {
  if (RELEASE_NUMBER.test(project) || TEMPORARY.test(project)) return '';
  const suffix = RELEASE_SUFFIX.exec(project);
  return suffix ? project.slice(0, suffix.index) : undefined;
}

const withoutLastWord = (project: string): string => project.replace(/-[^-]+$/, '');

export const isNamedLikeRelease = (project = ''): boolean => seriesOf(project) !== undefined;

export const isRelease = ({ project, projectFromFolder: folder }: ProjectApp): boolean =>
  folder !== undefined && (isNamedLikeRelease(project) || WORKSPACE_SUFFIX.test(folder));

/** Whether the project `owner` may be another release of the entry's project. That is enough to refuse an apply. */
export function mayBeReleaseOf(entry: ProjectApp, owner: string): boolean {
  const { project = '', projectFromFolder: folder = '' } = entry;
  if (!isRelease(entry) || owner === project) return false;
  if (isNamedLikeRelease(project) && seriesOf(owner) === seriesOf(project)) return true;
  return (
    WORKSPACE_SUFFIX.test(folder) &&
    [owner, withoutLastWord(owner)].includes(withoutLastWord(project))
  );
}
