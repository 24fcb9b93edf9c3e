import { chmodSync, readFileSync, writeFileSync } from 'node:fs';
import { afterEach, describe, expect, it, vi } from 'vitest';
import { notifyManager } from '../../../../runtime/cli/service/systemd.ts';
import { scratch } from '../../../support/scratch.ts';

describe('notifyManager', () => {
  afterEach(() => void vi.unstubAllEnvs());

  it('retries the notification while systemd is busy', async () => {
    using folder = scratch();
    // As systemd-notify ends while systemd reads its units again.
    writeFileSync(
      folder.file('systemd-notify'),
      `#!/bin/sh\necho "$@" >> ${folder.file('told')}\n[ $(wc -l < ${folder.file('told')}) = 3 ]\n`,
    );
    chmodSync(folder.file('systemd-notify'), 0o755);
    vi.stubEnv('PATH', `${folder.path}:${process.env['PATH'] ?? ''}`);
    vi.stubEnv('NOTIFY_SOCKET', folder.file('socket'));
    await notifyManager('READY=1');
    expect(readFileSync(folder.file('told'), 'utf8')).toBe('READY=1\nREADY=1\nREADY=1\n');
  });
});
