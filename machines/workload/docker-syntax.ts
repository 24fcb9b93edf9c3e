/**
 * Finds values in the syntax of Docker, Compose, Kamal or Dokku that would be valid here, but mean
 * something else.
 */
import type { z } from 'zod';
import { shellWord } from '../kernel/shell-word.ts';

const MOUNT_OPTIONS =
  /^(?:r[ow]|[zZ]|nocopy|cached|delegated|consistent|r?(?:shared|slave|private))(?:,|$)/;

/** Parses `SOURCE:TARGET[:OPTIONS]` or `TARGET:OPTIONS`. Returns undefined for an ordinary path. */
export function dockerMount(text: string): { source?: string; target: string } | undefined {
  const [first = '', second = ''] = text.split(':');
  if (second.startsWith('/')) return { source: first, target: second };
  return MOUNT_OPTIONS.test(second) ? { target: first } : undefined;
}

/** Says how to write a volume instead, or returns undefined if it is not in Docker's form. */
export function volumeAdvice(app: string, volume: string): string | undefined {
  const { source, target } = dockerMount(volume) ?? {};
  if (target === undefined) return undefined;
  const folder = source?.includes('/') ? source : 'FOLDER';
  const option = `--volume ${shellWord(target)}`;
  return (
    `Give only the path in the container: ${option}, or volumes = [${JSON.stringify(target)}] in apps.toml. ` +
    `Then copy existing files into it: mesh data import ${app} ${shellWord(folder)} ${option}`
  );
}

const KEEP_ADVICE = 'In "keep", give only the path in the app\'s folder, and deploy it again.';

interface Volumes {
  readonly keep?: readonly string[];
  readonly image?: { readonly volumes: readonly string[] };
}

/**
 * Describes the volumes of a stored package that are in Docker's form. Each is taken for the name of one
 * directory, so it keeps no data.
 */
export function lostVolumes(app: string, { image, keep = [] }: Volumes): string[] {
  const paths = image?.volumes ?? keep;
  return paths.flatMap((path) => {
    const { target } = dockerMount(path) ?? {};
    // The image may declare that volume itself.
    if (target === undefined || paths.some((kept) => `${target}/`.startsWith(`${kept}/`)))
      return [];
    return `The data in ${target} is not kept, because its volume is written as ${path}. Copy the files out with \`mesh exec\` while ${app} still runs. ${image ? volumeAdvice(app, path) : KEEP_ADVICE}`;
  });
}

interface Written {
  readonly keep?: readonly string[];
  readonly image?: { readonly files: readonly string[] };
  readonly health: { readonly command?: readonly string[] };
}

export function checkDockerSyntax(
  { keep, image, health }: Written,
  context: z.RefinementCtx,
): void {
  const refuse = (path: string, message: string): void =>
    context.addIssue({ code: 'custom', path: [path], message });

  if (keep?.some(dockerMount))
    refuse(
      'keep',
      "takes paths in the app's folder, such as uploads, not SOURCE:TARGET. Copy existing files with `mesh data import`",
    );
  if (image?.files.some(dockerMount))
    refuse('files', 'takes { "/etc/app.conf" = "./app.conf" }, not SOURCE:TARGET or options');
  if (/^(?:CMD|CMD-SHELL|NONE)$/.test(health.command?.[0] ?? ''))
    refuse(
      'health.command',
      'starts with the program: omit "CMD", and write "sh", "-c" for "CMD-SHELL"',
    );
}
