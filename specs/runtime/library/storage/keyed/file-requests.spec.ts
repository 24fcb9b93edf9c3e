import * as fs from 'node:fs';
import { afterEach, describe, expect, it, vi } from 'vitest';
import {
  requestClient,
  serveRequests,
} from '../../../../../runtime/library/storage/keyed/file-requests.ts';
import { needs } from '../../../../support/needs.ts';
import { put, scratch } from '../../../../support/scratch.ts';
import { until } from '../../../../support/until.ts';

const unavailable = { code: 'MESH_ERR_CLUSTER_UNAVAILABLE' };

/** Makes the commands that are waiting give up. */
function skipAnHour(): void {
  vi.useFakeTimers({ toFake: ['Date'], now: Date.now() + 3_600_000 });
}

describe('a request file next to a locked journal', () => {
  afterEach(() => void vi.useRealTimers());

  it('is answered if it was placed while the program was starting', async () => {
    using dir = scratch();
    put(dir.path, { journal: '' });
    const answer = requestClient(dir.file('journal')).get('orders/1');
    await until(() => fs.existsSync(dir.file('journal-request')), 'the request');
    const stop = serveRequests(dir.file('journal'), { get: async (path) => path }, () => undefined);
    expect(await answer.finally(stop)).toBe('orders/1');
    expect(fs.readdirSync(dir.path)).toEqual(['journal']);
  });

  it("is withdrawn without removing another command's request", async () => {
    using dir = scratch();
    put(dir.path, { journal: '' });
    const answer = requestClient(dir.file('journal')).delete('orders/1');
    await until(() => fs.existsSync(dir.file('journal-request')), 'the request');
    fs.rmSync(dir.file('journal-request'));
    put(dir.path, { 'journal-request': 'another' });
    skipAnHour();
    await expect(answer).rejects.toMatchObject(unavailable);
    expect(fs.readFileSync(dir.file('journal-request'), 'utf8')).toBe('another');
  });

  it("does not chown a symlink's target to the journal's owner", needs('root'), async () => {
    using dir = scratch();
    put(dir.path, { journal: '', private: '' });
    fs.chownSync(dir.file('journal'), 1234, 1234);
    const watcher = fs.watch(dir.path, (_, name) => {
      watcher.close();
      fs.rmSync(dir.file(name));
      fs.symlinkSync(dir.file('private'), dir.file(name));
    });
    // A long request takes several writes, between which the watcher runs.
    const answer = requestClient(dir.file('journal')).get('x'.repeat(4_000_000));
    await until(() => fs.existsSync(dir.file('journal-request')), 'the request');
    skipAnHour();
    await expect(answer).rejects.toMatchObject(unavailable);
    expect(fs.statSync(dir.file('private')).uid).toBe(0);
  });
});
