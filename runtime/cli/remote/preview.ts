/** The client side of `mesh --host … apply --plan`, which sends manifests instead of packages. */
import { mkdtemp, rm } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import type { Preview } from '../../deploy/dry-run.ts';
import { packSource } from '../../deploy/publish.ts';
import { createRepo } from '../../workload/spore/repo.fs.ts';
import { eventPrinter } from '../output/deploy-events.ts';
import { withPool } from '../worker-pool.ts';
import type { CommandLine } from './command-line.ts';
import { RemoteFiles } from './files.ts';
import { forServer, needsPacking, signingKey, type Source } from './publish.ts';

/** Packs a source for the server, or verifies a prebuilt package, in a local temporary directory. */
export async function previewLocally(
  host: string,
  { out }: CommandLine,
  source: Source,
): Promise<Preview> {
  const { app, source: path, start, image } = source;
  const { hello } = await RemoteFiles.connect(out, host, app).then(async (files) => {
    await files[Symbol.asyncDispose]();
    return files;
  });
  const isPrebuilt = !needsPacking(source);
  const folder = await mkdtemp(join(tmpdir(), 'mesh-plan-'));
  try {
    return await withPool(async (pool) => {
      const outPath = join(folder, 'preview.spore');
      if (!isPrebuilt) {
        using onProgress = eventPrinter(out);
        const what = { app, path, start, outPath, programs: hello.programs };
        const key = await signingKey();
        await packSource({ pool, onProgress }, { ...what, key, ...forServer(hello, image) });
      }
      const repo = await createRepo(join(folder, 'repo'), pool);
      const digest = await repo.put(isPrebuilt ? path : outPath);
      return { digest, manifest: await repo.manifest(digest), isPrebuilt };
    });
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}
