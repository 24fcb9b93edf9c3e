/** Calls the app's `allow` and `view`. */
import { liveError } from './errors.ts';
import type { ExposeOptions } from './live.types.ts';

export type Viewing = Pick<ExposeOptions<unknown, unknown, unknown, unknown>, 'allow' | 'view'>;

export const notAllowed = () =>
  liveError('MESH_ERR_LIVE_REFUSED', 'You are not allowed to use this actor.', {
    details: { status: 403 },
  });

/** A finished actor may be stored without its context, and then has nothing to protect. */
export const isAllowed = ({ allow }: Viewing, context: unknown, user: unknown): boolean =>
  !allow || context === undefined || Boolean(synchronous('allow', allow(context, user)));

export const viewFor = ({ view }: Viewing, context: unknown, user: unknown): unknown =>
  context === undefined ? undefined : synchronous('view', view(context, user));

function synchronous(option: string, result: unknown): unknown {
  if (!(result instanceof Promise)) return result;
  result.catch(() => {
    // The error below names the mistake, and a rejection must not end the process.
  });
  throw new TypeError(`\`${option}\` must not be asynchronous.`);
}
