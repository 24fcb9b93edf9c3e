/**
 * Files on their way to another machine, with random changes, cuts and damage.
 *
 * @module-tag slow
 */
import { open, readFile, writeFile } from 'node:fs/promises';
import { PassThrough, Transform } from 'node:stream';
import * as fc from 'fast-check';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { Channel } from '../../../../runtime/cli/remote/channel.ts';
import {
  digestOf,
  offerSchema,
  receiveFile,
  sendFile,
} from '../../../../runtime/cli/remote/transfer.ts';
import { seeded } from '../../../support/seeded.ts';
import { scratchPerSpec } from '../../../support/scratch-per-spec.ts';
import { errorWith } from '../../../support/thrown-code.ts';

/** Which byte of a direction is lost with all that follows, or is another one. */
interface Fault {
  readonly at: number;
  readonly kind: 'cut' | 'flip';
}

function faulty(fault: Fault | undefined): Transform {
  let passed = 0;
  return new Transform({
    transform(chunk: Buffer, _encoding, done) {
      const at = fault === undefined ? -1 : fault.at - passed;
      passed += chunk.length;
      if (fault === undefined || at < 0 || at >= chunk.length) return done(null, chunk);
      if (fault.kind === 'cut') {
        this.push(chunk.subarray(0, at));
        this.push(null);
        return done();
      }
      const changed = Buffer.from(chunk);
      changed[at] = (changed[at] ?? 0) ^ 0x41;
      return done(null, changed);
    },
  });
}

function bytesOf(seed: number, length: number): Buffer {
  const next = seeded(seed);
  return Buffer.from(Uint8Array.from({ length }, () => next() * 256));
}

describe('a file transfer', () => {
  const folder = scratchPerSpec();

  /** Both sides over two streams; how many bytes were sent. */
  async function send(
    content: Buffer,
    known: readonly string[],
    { up, down }: { readonly up?: Fault; readonly down?: Fault } = {},
  ) {
    const [path, copy] = [folder.file('sent'), folder.file('copy')];
    await writeFile(path, content);
    const [remote, local] = [faulty(up), faulty(down)];
    // Only a fault leaves one side without a word.
    const idleTimeoutMs = up || down ? 100 : 60_000;
    using sender = new Channel(local, remote, { peer: 'the receiver', idleTimeoutMs });
    using receiver = new Channel(remote, local, { peer: 'the sender', idleTimeoutMs });
    const receive = async (): Promise<boolean> => {
      try {
        const offer = await receiver.receive(offerSchema);
        if (offer === undefined) return false;
        await using out = await open(copy, 'w+');
        return await receiveFile(receiver, offer, { out, known });
      } finally {
        receiver[Symbol.dispose]();
      }
    };
    const options = {
      isWhole: false,
      offer: async (offer: object) => {
        await sender.send(offer);
        return true;
      },
      onProgress: () => undefined,
    };
    const [sent, received] = await Promise.allSettled([
      sendFile(sender, path, options).finally(() => {
        // As a process that ends. What has been written still arrives.
        remote.end();
      }),
      receive(),
    ]);
    return { sent, received, copy, sentBytes: sender.sentBytes };
  }

  it('delivers identical bytes, whichever older version the receiver has', async () => {
    await fc.assert(
      fc.property(
        fc.nat(120_000),
        fc.array(fc.record({ at: fc.nat(120_000), cut: fc.nat(30_000), put: fc.nat(5_000) }), {
          maxLength: 3,
        }),
        fc.nat(),
        async (length, changes, seed) => {
          const content = bytesOf(seed, length);
          let before = content;
          for (const { at, cut, put } of changes)
            before = Buffer.concat([
              before.subarray(0, at),
              bytesOf(at, put),
              before.subarray(at + cut),
            ]);
          await writeFile(folder.file('before'), before);
          const { received, copy } = await send(content, [folder.file('before')]);
          expect(received).toEqual({ status: 'fulfilled', value: true });
          expect(await readFile(copy)).toEqual(content);
        },
      ),
      { numRuns: 40 },
    );
  });

  it('sends only a fraction of a file in which a few bytes have changed', async () => {
    const before = bytesOf(1, 1_500_000);
    await writeFile(folder.file('before'), before);
    const content = Buffer.concat([
      before.subarray(0, 700_000),
      Buffer.from('a new line\n'),
      before.subarray(700_000),
    ]);
    const { received, sentBytes } = await send(content, [folder.file('before')]);
    expect(received).toEqual({ status: 'fulfilled', value: true });
    expect(sentBytes).toBeLessThan(80_000);
  });

  it('never accepts a wrong copy after a truncation or a corrupted byte', async () => {
    const content = bytesOf(2, 90_000);
    await writeFile(folder.file('before'), content.subarray(40_000));
    const fault = fc.record({
      at: fc.nat(50_000),
      kind: fc.constantFrom('cut' as const, 'flip' as const),
    });
    await fc.assert(
      fc.property(fault, fc.boolean(), async ({ at, kind }, isUp) => {
        const faults = isUp ? { up: { at, kind } } : { down: { at: at % 60, kind } };
        const { sent, received, copy } = await send(content, [folder.file('before')], faults);
        for (const side of [sent, received])
          if (side.status === 'rejected') expect(codeOf(side.reason)).toBe('MESH_ERR_CLI_TRANSFER');
        if (received.status === 'fulfilled' && received.value)
          expect(await readFile(copy)).toEqual(content);
      }),
      { numRuns: 60 },
    );
  });

  it('identifies a file by its SHA-256', async () => {
    await writeFile(folder.file('abc'), 'abc');
    expect(await digestOf(folder.file('abc'))).toBe(
      'ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad',
    );
  });
});

describe('Channel', () => {
  const over = (...chunks: readonly Uint8Array[]): Channel => {
    const input = new PassThrough();
    for (const chunk of chunks) input.write(chunk);
    input.end();
    return new Channel(input, new PassThrough(), { peer: 'somebody' });
  };
  const read = async (channel: Channel): Promise<unknown> => {
    using open = channel;
    await open.awaitGreeting();
    for (;;) {
      const message = await open.receive(z.json());
      if (message === undefined) return 'the end';
    }
  };

  it('rejects malformed frames with a coded error', async () => {
    const magic = Buffer.from('\nmesh-receive 1\n');
    const frames = fc.array(
      fc.tuple(fc.constantFrom('j', 'b', 'z', '.', 'x'), fc.nat(40), fc.uint8Array()),
    );
    await fc.assert(
      fc.property(frames, async (all) => {
        const bytes = all.flatMap(([type, more, payload]) => {
          const header = Buffer.from([type.charCodeAt(0), 0, 0, 0, payload.length + (more % 3)]);
          return [header, Buffer.from(payload)];
        });
        const result = await read(over(magic, ...bytes)).catch((error: unknown) => codeOf(error));
        expect(result).toMatch(/^the end$|^MESH_ERR_/);
      }),
    );
  });

  it('skips a shell banner, and fails if no greeting follows', async () => {
    expect(await read(over(Buffer.from('Welcome!\nmesh-rec\nmesh-receive 1\n')))).toBe('the end');
    const other = read(over(Buffer.alloc(100_000, 'Welcome!\n')));
    await expect(other).rejects.toThrow(errorWith('MESH_ERR_CLI_TRANSFER', '`mesh`'));
  });

  it('times out if the peer sends nothing', async () => {
    using channel = new Channel(new PassThrough(), new PassThrough(), {
      peer: 'somebody',
      idleTimeoutMs: 20,
    });
    await expect(channel.awaitGreeting()).rejects.toThrow(
      errorWith('MESH_ERR_CLI_TRANSFER', '0.02 s'),
    );
  });

  it("rethrows the peer's error with its code", async () => {
    const [remote, local] = [new PassThrough(), new PassThrough()];
    using one = new Channel(local, remote, { peer: 'a' });
    using other = new Channel(remote, local, { peer: 'b' });
    await one.send({ error: { code: 'MESH_ERR_SPORE_NO_SPACE', message: 'Full.', hint: '' } });
    await expect(other.receive(z.json())).rejects.toMatchObject({
      code: 'MESH_ERR_SPORE_NO_SPACE',
    });
  });
});
