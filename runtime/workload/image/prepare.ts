/** Prepares an instance of an image: its root file system, user, volumes and links. */
import { lstatSync } from 'node:fs';
import { chmod, chown, mkdir, realpath, rename, symlink } from 'node:fs/promises';
import { join } from 'node:path';
import type { WorkerPool } from '../../../actors/pool/ports.ts';
import type { ImageUser, InstanceImage } from '../../../machines/workload/confinement.ts';
import { imageError } from '../../../machines/workload/image-errors.ts';
import { volumeFolder, type ImageManifest } from '../../../machines/workload/image.schema.ts';
import type { PreparedFiles } from '../../../machines/workload/instance-rules.ts';
import type { SporeManifest } from '../../../machines/workload/manifest.schema.ts';
import type { HomePaths } from '../../system/home.ts';
import { ensureData } from '../data/mount.ts';
import { inspectImage } from '../inspection/inspect.ts';
import { removeAppFiles } from '../remove-app-files.ts';
import { serialized, unpackedName } from '../spore/unpacked.fs.ts';
import { createDumps } from './dumps.ts';
import { resolveLinks } from './links.ts';
import { restoreOwners, stagingIn } from './owners.ts';
import { LOWER, imageTool, imagesIn, unpackImage } from './rootfs.ts';
import { assertImageRuns } from './support.ts';
import { imageRoot } from './users.ts';

/** Docker's default. */
const IMAGE_PATH = '/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin';

type Paths = Pick<HomePaths, 'home' | 'instances' | 'data' | 'secretFiles'>;

/** An empty volume keeps the owner from the image only if the app runs as root, and can change it. */
const SEED = `{ [ -z "$0" ] || cp -a "$0/." .; } &&
{ [ "$1" = 0 ] || [ -n "$(ls -A)" ] || chown "+$1:+$2" .; } && sync -f .`;

/** Creates a volume with the files that the image has at its path. */
async function createVolume(
  paths: Paths,
  { to, seed, user }: { to: string; seed: string; user: ImageUser },
  signal: AbortSignal,
) {
  const staging = stagingIn(paths);
  const root = imageRoot();
  await mkdir(staging, { mode: 0o755 });
  try {
    if (root !== null) await chown(staging, root, root);
    await imageTool(staging, ['sh', '-c', SEED, seed, `${user.uid}`, `${user.gid}`], signal);
    // Moving a directory needs permission to write to it, which only root has without a namespace.
    await (root === null ? imageTool('/', ['mv', '-T', staging, to], signal) : rename(staging, to));
  } finally {
    await removeAppFiles(staging);
  }
}

async function prepareVolumes(
  paths: Paths,
  app: string,
  { seeds, user }: { seeds: ReadonlyMap<string, string | null>; user: ImageUser },
  signal: AbortSignal,
): Promise<InstanceImage['volumes']> {
  const { from: data = '' } = (await ensureData(paths, app, imageRoot())) ?? {};
  await restoreOwners(paths, data, signal);
  const mounts = [...seeds.keys()].map((to) => ({ from: join(data, volumeFolder(to)), to }));
  for (const { from, to } of mounts) {
    const stat = lstatSync(from, { throwIfNoEntry: false });
    if (stat === undefined)
      await createVolume(paths, { to: from, seed: seeds.get(to) ?? '', user }, signal);
    else if (!stat.isDirectory())
      throw imageError('MESH_ERR_IMAGE_VOLUME', `The volume ${to} of ${app} is not a directory.`);
  }
  return mounts;
}

interface ImageInstance {
  readonly app: string;
  readonly instance: string;
  readonly digest: string;
  readonly manifest: SporeManifest;
  readonly image: ImageManifest;
  /** The package's verified files. */
  readonly files: string;
  readonly pool: WorkerPool;
  /** Resolves to the port of an app's service address. The app need not be deployed yet. */
  readonly portOf: (app: string, instance: string) => Promise<number>;
}

/** The instance's directory must exist. See image-errors.ts for the errors. */
export async function prepareImage(
  paths: Paths,
  { app, instance, digest, manifest, image, files, pool, portOf }: ImageInstance,
  signal: AbortSignal,
): Promise<Omit<PreparedFiles, 'settings'>> {
  await assertImageRuns(image.architecture, paths.instances);

  const folder = await realpath(join(paths.instances, instance));
  // Versions share nothing, so that a package cannot claim an image that it does not contain.
  const unpacked = join(imagesIn(paths.instances), unpackedName(digest, app));
  const rootfs = join(unpacked, 'rootfs');
  // Create the link first, so that the image is not pruned as unused.
  await symlink(rootfs, join(folder, LOWER));
  await unpackImage(pool, { app, files, folder: unpacked }, signal);

  const { env, cwd, seeds, ...contents } = await inspectImage(
    app,
    'image',
    [files, rootfs, image],
    { pool },
  );
  const { home: HOME, ...user } = contents.user;

  const root = imageRoot();
  if (root === null && user.uid !== 0 && manifest.identity === 'required')
    throw imageError(
      'MESH_ERR_IMAGE_UNSUPPORTED',
      `${app} requires a certificate, but a mesh that is not root cannot give one to user ${user.uid} of an image.`,
      { hint: 'Set user = "0" in apps.toml, or run the mesh as root.' },
    );
  if (root !== null) {
    // The group of this directory becomes the owner of the instance's certificate.
    await chown(folder, 0, root + user.uid);
    await chmod(folder, 0o751);
  }

  const volumes = manifest.data
    ? await serialized(join(paths.data, app), () =>
        prepareVolumes(paths, app, { seeds, user }, signal),
      )
    : [];

  const [command = '', ...args] = [...image.entrypoint, ...manifest.runtime.args];
  return {
    command,
    args,
    env: { PATH: IMAGE_PATH, HOME, HOSTNAME: app, ...env, ...manifest.runtime.env },
    folder,
    confinement: {
      user: root,
      hidden: [],
      readable: [],
      writable: [],
      temp: join(folder, 'tmp'),
      passwd: null,
      data: null,
      image: {
        rootfs,
        user,
        cwd,
        isReadOnly: manifest.security.read_only_fs,
        volumes,
        files: contents.files,
        secrets: join(paths.secretFiles, instance),
        ...(await resolveLinks(app, manifest, (service) => portOf(service, instance))),
        ports: manifest.ports,
        shmBytes: manifest.shmBytes,
        dumps: manifest.backup ? await createDumps(folder, image.volumes) : [],
      },
    },
  };
}
