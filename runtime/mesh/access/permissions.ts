/**
 * A user and their permissions. Anyone with a shell as the mesh's system user is unrestricted and
 * needs no such record.
 */
import { accessError } from './errors.ts';

export interface User {
  /** Follows the same rules as app names. */
  readonly name: string;
  /** The apps that the user can access, or null for all apps. */
  readonly apps: readonly string[] | null;
  /**
   * The role. `look` (viewer) allows status, logs and history. `deploy` (deployer) also allows
   * deploy, restart, scale, rollback and stop.
   */
  readonly may: 'look' | 'deploy';
  /** Additional hosts that the user may assign to their apps. Default: none. */
  readonly hosts?: readonly string[];
  /**
   * When the user was added or their key was last replaced (RFC 3339). Sessions and logins are
   * bound to it, so they do not pass to a later user with the same name or outlive a key.
   */
  readonly since?: string;
}

/** The permission that an operation requires on an app. */
export type Permission = 'look' | 'change';

export const mayView = ({ apps }: User, app: string): boolean => apps?.includes(app) ?? true;

export const mayChange = (user: User, app: string): boolean =>
  user.may === 'deploy' && mayView(user, app);

/**
 * Throws MESH_ERR_ACCESS_REFUSED unless the user has the permission. The error does not reveal
 * whether the app exists.
 */
export function assertAllowed(user: User, app: string, permission: Permission): void {
  if (permission === 'look' ? mayView(user, app) : mayChange(user, app)) return;
  const what = mayView(user, app) ? 'only view' : 'not access';
  throw accessError('MESH_ERR_ACCESS_REFUSED', `${user.name} may ${what} the app ${app}.`);
}

/** Describes a user's permissions, for example `view shop and site`. */
export function formatPermissions({ apps, may }: User): string {
  const what = may === 'look' ? 'view' : 'deploy and view';
  if (apps === null) return `${what} all apps`;
  return `${what} ${new Intl.ListFormat('en').format(apps)}`;
}
