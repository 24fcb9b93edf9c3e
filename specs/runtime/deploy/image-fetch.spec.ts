import { writeFileSync } from 'node:fs';
import { expect, it, onTestFinished, vi } from 'vitest';
import { inspectImage } from '../../../runtime/deploy/image-fetch.ts';
import { scratch } from '../../support/scratch.ts';

/** A download that never ends. */
const SKOPEO = `#!/bin/sh
case "$*" in *" copy "*) exec /bin/cat ;; esac
echo '{ "os": "linux", "architecture": "amd64" }'`;

it('stops a download with the error that `onProgress` throws', async () => {
  using folder = scratch();
  writeFileSync(folder.file('skopeo'), SKOPEO, { mode: 0o755 });
  vi.stubEnv('PATH', folder.path);
  onTestFinished(() => void vi.unstubAllEnvs());
  const error = new Error('The progress bar is broken.');
  const onProgress = () => {
    throw error;
  };
  const request = { source: 'docker://localhost/a', architecture: 'amd64', folder: folder.path };
  const { copy } = await inspectImage({ onProgress }, request);
  await expect(copy()).rejects.toBe(error);
});
