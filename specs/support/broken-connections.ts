/** What every TCP forwarder must do when one end breaks its connection. */
import { once } from 'node:events';
import type { Socket } from 'node:net';
import { expect, it } from 'vitest';
import { pace } from './pace.ts';
import { until } from './until.ts';

const UPLOAD = Buffer.alloc(64e6);

/** `open` returns the client's and the server's end of a new connection through the forwarder. */
export function brokenConnectionSpecs(open: (stack: AsyncDisposableStack) => Promise<Socket[]>) {
  async function ends(stack: AsyncDisposableStack) {
    const both = await open(stack);
    for (const end of both)
      stack.adopt(
        end.on('error', () => {}),
        () => void end.destroy(),
      );
    return both;
  }

  it.each(['client', 'server'])('resets the other end if the %s resets', async (who) => {
    await using stack = new AsyncDisposableStack();
    const both = await ends(stack);
    const [from, to] = who === 'client' ? both : both.toReversed();
    from.write('half');
    await once(to, 'data');
    from.resetAndDestroy();
    await expect(once(to, 'end')).rejects.toMatchObject({ code: 'ECONNRESET' });
  });

  it('delivers the reply of a server that refuses an upload, and then its reset', async () => {
    await using stack = new AsyncDisposableStack();
    const [client, server] = await ends(stack);
    // Node would drop the reply when the upload fails, and take the reset for the end.
    const write = client._write.bind(client);
    let failure;
    client._write = (bytes, encoding) => write(bytes, encoding, (error) => (failure ??= error));
    let reply = '';
    client.on('data', (piece) => (reply += piece)).on('error', (error) => (failure ??= error));

    client.write(UPLOAD);
    await once(server, 'data');
    server.write('too large');
    server.resetAndDestroy();
    await until(() => Boolean(failure) && (client.destroyed || client.readableEnded));
    expect([reply, failure.code]).toEqual(['too large', 'ECONNRESET']);
  });

  it('frees a server that only writes, after its client has reset', async () => {
    await using stack = new AsyncDisposableStack();
    const [client, server] = await ends(stack);
    for (const end of [client, server]) end.pause().write(UPLOAD);
    await pace();
    client.resetAndDestroy();
    await until(() => server.destroyed);
    expect(server.errored).toMatchObject({ code: 'ECONNRESET' });
  });
}
