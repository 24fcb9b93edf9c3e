/** Decides who a user is, and what the user may see. */
import { hash } from 'node:crypto';
import { matchesState, type StateValue } from 'xstate';
import { synchronous } from '../../../supervisor/callbacks.ts';
import { lazyCopy } from './copies.ts';
import { liveError } from './errors.ts';
import type { Chart, ExposeOptions } from './live.types.ts';
import { toJson } from './patch.ts';

export type Viewing = Pick<ExposeOptions<unknown, unknown, unknown, unknown>, 'allow' | 'view'>;

/** The parts of a snapshot that `view` and `allow` get. */
export interface Viewed {
  readonly context?: unknown;
  readonly value?: StateValue;
  readonly tags?: Iterable<string>;
}

/** `view` and `allow` may change their arguments, so they never get a snapshot itself. */
export const ownCopyOf = ({ context, value, tags = [] }: Viewed): Viewed => ({
  context: lazyCopy(context),
  value: lazyCopy(value) as StateValue,
  tags,
});

const chartOf = ({ value, tags = [] }: Viewed): Chart => ({
  value: value as StateValue,
  matches: (wanted) => value !== undefined && matchesState(wanted, value),
  hasTag: (tag) => [...tags].includes(tag),
});

export const notAllowed = () =>
  liveError('MESH_ERR_LIVE_REFUSED', 'You are not allowed to use this actor.', {
    details: { status: 403 },
  });

export function isAllowed(
  { allow }: Pick<Viewing, 'allow'>,
  viewed: Viewed,
  user: unknown,
): boolean {
  const { context } = viewed;
  // A finished actor may be stored without its context, and then has nothing to protect.
  if (!allow || context === undefined) return true;
  const result: unknown = synchronous('allow', allow(context, user, chartOf(viewed)));
  return result === true;
}

export const viewFor = ({ view }: Viewing, viewed: Viewed, user: unknown): unknown =>
  viewed.context === undefined
    ? undefined
    : synchronous('view', view(viewed.context, user, chartOf(viewed)));

/** The fields by which common session libraries identify a user, the most stable first. */
const ID_FIELDS = ['id', 'sub', 'userId', 'uid', '_id'];
/** Two users may share these, so they can show only that users differ. */
const NAME_FIELDS = ['username', 'email'];

export const USER_RULE = `A user is a string, a number other than 0, or an object with one of these fields: ${[...ID_FIELDS, ...NAME_FIELDS].join(', ')}.`;

const isId = (value: unknown): value is string | number | bigint =>
  typeof value === 'string' ? value !== '' : Number.isFinite(value) || typeof value === 'bigint';

/** A database driver's ID, such as MongoDB's `ObjectId`, is an object with a JSON form. */
const jsonFormOf = (value: unknown): unknown =>
  (value as { toJSON?(): unknown } | null | undefined)?.toJSON?.() ?? value;

export const idOf = (user: unknown, fields = ID_FIELDS) =>
  fields.map((field) => jsonFormOf((user as Record<string, unknown>)[field])).find(isId);

/** Identifies a user to its pages and in event IDs. Undefined for any value that is not a user. */
export function authorOf(user: unknown): string | undefined {
  // An error about a user may have that user's ID.
  if (!user || user instanceof Error) return undefined;
  const id = typeof user === 'object' ? (idOf(user) ?? idOf(user, NAME_FIELDS)) : user;
  return isId(id) ? hash('sha256', `author/${id}`, 'base64url').slice(0, 22) : undefined;
}

/** Names a value's type for the log. Its content may be a secret. */
export const typeOf = (value: unknown): string =>
  Object.prototype.toString.call(value).slice('[object '.length, -1);

/** Differs for users whose views may differ, such as one person in two roles. Undefined if the user is not plain data. */
export function userDigestOf(user: unknown): string | undefined {
  try {
    return hash('sha256', toJson({ user }), 'base64url').slice(0, 22);
  } catch {
    // Such a user can follow an actor, and an event reports the mistake.
    return undefined;
  }
}
