/** The `image` field of a manifest. The package holds the image as an OCI layout. */
import { z } from 'zod';
import { isName } from '../kernel/ids.ts';

/** The layout's directory in the package, and the image's tag in the layout. */
export const IMAGE_LAYOUT = { folder: 'oci', tag: 'app' } as const;

/** The path in the package of what is mounted at `image.files[index]`. */
export const packedFile = (index: number): string => `files/${index}`;

/** A volume's directory in the app's data. Volumes are never nested there. */
export const volumeFolder = (path: string): string => `@${encodeURIComponent(path)}`;

/** Returns the volumes whose directories are among `names`. */
export const volumesAmong = (names: readonly string[]): string[] =>
  names.flatMap((name) => {
    try {
      return name.startsWith('@%2F') ? decodeURIComponent(name.slice(1)) : [];
    } catch {
      // An app or an archive can create any name.
      return [];
    }
  });

const mountPath = z
  .string()
  .regex(/^(?:\/(?!\.\.?(?:\/|$))[^/\p{Cc}\p{Cs}]+)+$/u, 'must be an absolute path such as /data')
  .refine((path) => !/^\/(?:proc|sys|dev)(?:\/|$)/.test(path), 'must not be in /proc, /sys or /dev')
  .refine((path) => !path.isWellFormed() || volumeFolder(path).length <= 255, 'is too long');

/** In a command of an image, stands for the value of one of the app's secrets or variables. */
export const SECRET_PLACEHOLDER = /\{secret:([A-Za-z_][\w.-]*)\}/g;

/** A container also finds the secret file `NAME_FILE` at `/run/secrets/NAME`, where Compose puts it. */
export const secretMountOf = (name: string): string | undefined =>
  /^\w.*_FILE$/.test(name) ? `/run/secrets/${name.slice(0, -'_FILE'.length)}` : undefined;

export const linkPort = (link: string): number => Number(link.split(':')[1]);

const link = z
  .string()
  .regex(/^\w[\w.-]{0,62}:[1-9]\d{0,4}$/, 'must be a host name and a port, such as db:5432')
  .refine((text) => !(linkPort(text) > 65_535), 'has a port greater than 65535');

export const imageSchema = z.strictObject({
  /** The reference in a registry, as the user wrote it. Absent for a layout or an archive. */
  source: z.string().max(512).exactOptional(),
  /** The digest that `source` referred to. */
  digest: z
    .string()
    .regex(/^sha256:[0-9a-f]{64}$/)
    .exactOptional(),
  /** A hash of the settings and files that were packed with an image from a registry. */
  inputs: z.string().max(64).exactOptional(),
  architecture: z.string().regex(/^\w{1,16}$/),
  /** Precedes `runtime.args`. */
  entrypoint: z.array(z.string().max(4096)).max(64),
  /** USER or USER:GROUP, as names or numbers. Empty means root. */
  user: z.string().regex(/^(?:[\w.$-]{1,64}(?::[\w.$-]{1,64})?)?$/, 'must be USER or USER:GROUP'),
  volumes: z.array(mountPath).max(32),
  /** The paths at which the packed files are mounted read-only. */
  files: z.array(mountPath).max(64),
  /** Maps an address inside the instance, such as `db:5432`, to an app. */
  links: z
    .record(link, z.string().refine(isName, 'must be the name of an app'))
    .refine((record) => Object.keys(record).length <= 64, 'has more than 64 links'),
});

export type ImageManifest = z.output<typeof imageSchema>;

interface WithImage {
  readonly image?: ImageManifest;
  readonly ports?: Readonly<Record<string, number | 'auto'>>;
  readonly shmBytes?: number;
  readonly data?: boolean;
  readonly health: { readonly port?: number };
  readonly security: { readonly root?: boolean };
}

/** Whether an image's command has a secret, or the password option of Redis and Valkey. */
export const hasPassword = (of: { image?: ImageManifest; runtime: { args: string[] } }): boolean =>
  /\{secret:|requirepass/.test([of.image?.entrypoint, of.runtime.args].flat().join(' '));

const NOT_FOR_IMAGES = ['keep', 'dataName', 'processes'];

/** Reports the fields of a manifest that conflict with its image. */
export function checkImage(manifest: WithImage, context: z.RefinementCtx): void {
  const { image, ports = {}, data, health, security } = manifest;
  const refuse = (path: string, message: string): void =>
    context.addIssue({ code: 'custom', path: [path], message });
  if (image === undefined && 'shmBytes' in manifest) refuse('shmBytes', 'needs an image');
  if (image === undefined) return;
  const others = [
    ...NOT_FOR_IMAGES.filter((name) => name in manifest),
    ...(health.port === undefined ? [] : ['health.port']),
    ...(security.root === true ? ['security.root'] : []),
  ];
  for (const name of others) refuse(name, 'cannot be set for an image');
  if (image.volumes.length > 0 && data !== true) refuse('volumes', 'need "data": true');
  if (Object.values(ports).includes('auto')) refuse('ports', 'must be numbers for an image');
}
