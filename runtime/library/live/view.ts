/** Decides who a user is, and what the user may see. */
import { hash } from 'node:crypto';
import { synchronous } from '../../../supervisor/callbacks.ts';
import { liveError } from './errors.ts';
import type { ExposeOptions } from './live.types.ts';

export type Viewing = Pick<ExposeOptions<unknown, unknown, unknown, unknown>, 'allow' | 'view'>;

export const notAllowed = () =>
  liveError('MESH_ERR_LIVE_REFUSED', 'You are not allowed to use this actor.', {
    details: { status: 403 },
  });

export function isAllowed({ allow }: Viewing, context: unknown, user: unknown): boolean {
  // A finished actor may be stored without its context, and then has nothing to protect.
  if (!allow || context === undefined) return true;
  const result: unknown = synchronous('allow', allow(context, user));
  // An empty list, such as the result of `filter`, means that nobody was found.
  return Array.isArray(result) ? result.length > 0 : Boolean(result);
}

export const viewFor = ({ view }: Viewing, context: unknown, user: unknown): unknown =>
  context === undefined ? undefined : synchronous('view', view(context, user));

/** The fields by which common session libraries identify a user, the most stable first. */
const ID_FIELDS = ['id', 'sub', 'userId', 'uid', '_id'];
/** Two users may share these, so they can show only that users differ. */
const NAME_FIELDS = ['username', 'email', 'name'];

const isId = (value: unknown) => typeof value === 'string' || typeof value === 'number';

export const idOf = (user: unknown, fields = ID_FIELDS): string | number | undefined =>
  fields.map((field) => (user as Record<string, unknown>)[field]).find(isId);

/** Undefined for an object without an ID or a name, whose other fields may change within one session. */
export function authorOf(user: unknown): string | undefined {
  const id = isId(user) ? user : (idOf(user) ?? idOf(user, NAME_FIELDS));
  if (id === undefined) return undefined;
  return hash('sha256', `author/${id}`, 'base64url').slice(0, 22);
}
