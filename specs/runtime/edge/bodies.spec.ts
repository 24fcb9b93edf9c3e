import { describe, expect, it } from 'vitest';
import { SpooledBody, SpoolRoom } from '../../../runtime/edge/bodies/spool.ts';
import { StreamBuffers } from '../../../runtime/edge/bodies/stream-buffers.ts';
import { DEFAULT_LIMITS } from '../../../runtime/edge/limits.ts';
import { scratch } from '../../support/scratch.ts';

describe('SpoolRoom', () => {
  it('counts no memory, disk or files once a body that went to disk is closed', async () => {
    using folder = scratch();
    const room = new SpoolRoom(folder.path, DEFAULT_LIMITS);
    const written = Promise.withResolvers();
    const body = new SpooledBody(room, { ready: written.resolve });
    const bytes = Buffer.alloc(2 * 1024 * 1024);
    body.spool.span(bytes, 0, bytes.length);
    await written.promise;
    expect([room.memoryBytes + room.diskBytes, room.files]).toEqual([bytes.length, 1]);
    body.close();
    expect(room).toMatchObject({ memoryBytes: 0, diskBytes: 0, files: 0 });
  });
});

describe('StreamBuffers', () => {
  it.each([true, false])(
    'keeps handing out buffers as long as they are released (reusable: %s)',
    (isFree) => {
      const buffers = new StreamBuffers();
      for (let round = 0; round < 100; round++) buffers.release(buffers.take(), isFree);
      expect(buffers.take()).not.toBeNull();
    },
  );
});
