import { mkdirSync, readdirSync, statSync } from 'node:fs';
import { dirname } from 'node:path';
import { describe, expect, it } from 'vitest';
import { createInstanceSockets } from '../../../runtime/workload/instance-sockets.fs.ts';
import { scratch } from '../../support/scratch.ts';

describe('createInstanceSockets', () => {
  it('gives each instance a private directory with a short path', async () => {
    using folder = scratch();
    const sockets = createInstanceSockets(folder.path);
    const instance = `${'a'.repeat(63)}-0123abcd`;
    const path = sockets.prepare(instance, null);
    expect(path).toBe(sockets.pathOf(instance));
    expect(path.length - folder.path.length).toBeLessThan(25);
    expect(statSync(dirname(path)).mode & 0o777).toBe(0o700);
    await sockets.remove(instance);
    await sockets.remove(instance);
    expect(readdirSync(folder.file('@s'))).toEqual([]);
  });

  it('removes the directories of instances that no longer exist', async () => {
    using folder = scratch();
    const sockets = createInstanceSockets(folder.path);
    await sockets.sweep(new Set());
    const kept = sockets.prepare('shop-1', null);
    sockets.prepare('shop-2', null);
    await sockets.sweep(new Set(['shop-1']));
    expect(readdirSync(folder.file('@s'))).toEqual([kept.split('/').at(-2)]);
  });

  it('refuses a directory whose path is too long, and suggests MESH_APPS_DIR', () => {
    using folder = scratch();
    const deep = folder.file('d'.repeat(100));
    mkdirSync(deep);
    expect(() => createInstanceSockets(deep).prepare('shop-1', null)).toThrow(
      expect.objectContaining({
        code: 'MESH_ERR_PROCESS_SOCKET_PATH',
        message: expect.stringMatching(/the limit is 107.*MESH_APPS_DIR/),
      }),
    );
  });
});
