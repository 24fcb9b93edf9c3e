import { existsSync } from 'node:fs';
import { fileURLToPath } from 'node:url';
import { inspectError } from './errors.ts';

/**
 * The built UI is next to this file. The path is resolved lazily, because a bundle may have no
 * `import.meta.url`.
 */
const builtPage = (): string => fileURLToPath(new URL('dist/', import.meta.url));
/** The build script exists only in a clone. */
const pageBuilder = (): URL => new URL('../../../.ci/page.ts', import.meta.url);

/** Like `pageDir`, for the feed's UI. */
export const feedPageDir = (): Promise<string> =>
  pageDir(`${builtPage()}feed/`, pageBuilder(), 'buildFeed');

/**
 * Returns the directory of the built UI, building it on first use in a clone. Rejects with
 * MESH_ERR_INSPECT_PAGE.
 */
export async function pageDir(
  built = builtPage(),
  builder = pageBuilder(),
  what: 'buildPage' | 'buildFeed' = 'buildPage',
): Promise<string> {
  if (existsSync(fileURLToPath(builder))) await build(builder, what);
  if (existsSync(`${built}index.html`)) return built;
  throw inspectError('MESH_ERR_INSPECT_PAGE', `The web UI was not found in ${built}.`);
}

async function build(builder: URL, what: 'buildPage' | 'buildFeed'): Promise<void> {
  try {
    const built = (await import(builder.href)) as Record<typeof what, () => Promise<void>>;
    await built[what]();
  } catch (cause) {
    throw inspectError('MESH_ERR_INSPECT_PAGE', 'Building the web UI failed.', {
      cause,
    });
  }
}
