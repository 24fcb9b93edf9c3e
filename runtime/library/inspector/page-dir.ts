import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { inspectError } from './errors.ts';

/**
 * The built UI is next to this file. The path is resolved lazily, because a bundle may have no
 * `import.meta.url`.
 */
const builtPage = (): string => fileURLToPath(new URL('dist/', import.meta.url));
/** The build script exists only in a clone. */
export const pageBuilder = (): URL => new URL('../../../.ci/page.ts', import.meta.url);

/**
 * Returns the directory of the built UI, building it on first use in a clone. Rejects with
 * MESH_ERR_INSPECT_PAGE.
 */
export async function pageDir(
  built = builtPage(),
  builder = pageBuilder(),
  buildFunction = 'buildPage',
): Promise<string> {
  if (existsSync(fileURLToPath(builder))) await build(builder, buildFunction);
  if (existsSync(`${built}index.html`)) return built;
  throw inspectError('MESH_ERR_INSPECT_PAGE', `The web UI was not found in ${built}.`);
}

async function build(builder: URL, buildFunction: string): Promise<void> {
  try {
    const script = (await import(builder.href)) as Record<string, () => Promise<void>>;
    await script[buildFunction]?.();
  } catch (cause) {
    throw inspectError('MESH_ERR_INSPECT_PAGE', 'Building the web UI failed.', {
      cause,
    });
  }
}
