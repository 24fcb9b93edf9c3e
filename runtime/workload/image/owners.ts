/**
 * Keeps the owners of an image's files when its data leaves the server. Incoming data belongs to a
 * single user, so a list of the real owners travels with it and is applied at the next start.
 */
import { randomBytes } from 'node:crypto';
import { lstatSync } from 'node:fs';
import { join } from 'node:path';
import type { HomePaths } from '../../system/home.ts';
import { permissionsOn } from '../data/app-permissions.ts';
import { openCopier } from '../data/copier.ts';
import { OWNERS } from '../data/copy.worker.ts';
import { serialized } from '../spore/unpacked.fs.ts';
import { isImageData } from './users.ts';

type Paths = Pick<HomePaths, 'home' | 'instances' | 'data'>;

/** The mesh removes a directory of this name at its next start. */
export const stagingIn = ({ data }: Paths): string =>
  join(data, `.copy-${randomBytes(8).toString('hex')}`);

const hasList = (from: string): boolean =>
  lstatSync(join(from, OWNERS), { throwIfNoEntry: false }) !== undefined;

const copierOf = (paths: Paths, from: string, signal?: AbortSignal) =>
  openCopier(
    {
      from,
      permissions: { ...permissionsOn(paths, from), isImage: true },
      staging: stagingIn(paths),
    },
    signal,
  );

/** Applies and removes the list in an app's data, if it has one. */
export async function restoreOwners(
  paths: Paths,
  from: string,
  signal: AbortSignal,
): Promise<void> {
  if (!hasList(from)) return;
  await using copier = await copierOf(paths, from, signal);
  await copier.call('restoreOwners');
}

/** Runs `send` while the data of a stopped app contains the list, if it is the data of an image. */
export async function withOwners(
  paths: Paths,
  app: string,
  send: () => Promise<void>,
): Promise<void> {
  const from = join(paths.data, app);
  if (!isImageData(from)) return send();
  return serialized(from, async () => {
    if (!hasList(from)) {
      await using copier = await copierOf(paths, from);
      await copier.call('saveOwners');
    }
    await send();
  });
}
