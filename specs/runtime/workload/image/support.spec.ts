import { chmodSync, writeFileSync } from 'node:fs';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { whyNoImages } from '../../../../runtime/workload/image/support.ts';
import { programOnPath } from '../../../../runtime/workload/process/program.ts';
import { NEEDS_IMAGES } from '../../../support/images.ts';
import { scratch } from '../../../support/scratch.ts';

afterEach(() => void vi.unstubAllEnvs());

describe('whyNoImages', NEEDS_IMAGES, () => {
  it("does not pass the mesh's environment to the user that runs images", async () => {
    using folder = scratch();
    const script = `#!/bin/sh\n[ -z "$OF_THE_MESH" ] && exec ${programOnPath('unshare')} "$@"\n`;
    writeFileSync(folder.file('unshare'), script, { mode: 0o755 });
    chmodSync(folder.path, 0o755);
    vi.stubEnv('PATH', `${folder.path}:${process.env.PATH}`);
    vi.stubEnv('OF_THE_MESH', 'secret');
    expect(await whyNoImages()).toBeNull();
  });
});
