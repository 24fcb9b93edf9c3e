import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { connect, createServer, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { forward, openNetwork } from '../../../../runtime/workload/process/own-network.ts';
import { readBootId } from '../../../../runtime/workload/process/proc.ts';
import { membersOf, signalMember } from '../../../../runtime/workload/process/process-group.ts';
import { markText } from '../../../../runtime/workload/process/process-mark.ts';
import {
  sendToSlowReader,
  whyTransfersFail,
} from '../../../../runtime/workload/process/transfer-test.ts';
import { freePort } from '../../../support/mesh/free-port.ts';
import { needs } from '../../../support/needs.ts';

const DATA = randomBytes(20e6);

// Each port leads into the namespace, and from there back out to a server of this process.
describe('forwarded ports', needs('root', 'pasta'), () => {
  const token = randomBytes(16).toString('hex');
  const mark = markText('', token);
  const server = createServer({ allowHalfOpen: true });
  const ports = { first: 0, later: 0, closed: 0 };
  const host = '127.0.0.1';
  let holder: ReturnType<typeof spawn>;

  beforeAll(async () => {
    await once(server.listen(0, host), 'listening');
    for (const name in ports) ports[name] = await freePort();
    const loop = (port: number, to: number) => ({
      inward: [{ host, port, to }],
      outward: [`${to}:${server.address().port}`],
    });
    using network = await openNetwork(mark, loop(ports.first, 8000), null);
    const [file, ...args] = [...network.enter('/').flat(), 'sh', '-c', 'echo; read _'];
    holder = spawn(file, args);
    await once(holder.stdout, 'data');
    const { inward, outward } = loop(ports.later, 8001);
    await forward(holder.pid, mark, {
      inward: [...inward, { host, port: ports.closed, to: 9 }],
      outward,
    });
  });
  afterAll(async () => {
    const noLeader = { pid: -1, startTicks: 0, bootId: readBootId(), token };
    for (const member of await membersOf(noLeader, null)) signalMember(member, 'SIGKILL');
    holder?.kill();
    server.close();
  });

  async function open(port: number): Promise<[Socket, Socket]> {
    const client = connect({ host, port, allowHalfOpen: true });
    return [client, (await once(server, 'connection'))[0]];
  }

  it('carry 20 MB each way to a slow reader', async () => {
    expect(await whyTransfersFail()).toBeNull();
  });

  it('do so too if they were added later, and a changed byte is noticed', async () => {
    const [client, accepted] = await open(ports.later);
    await sendToSlowReader(client, accepted);
    accepted.write('!');
    await expect(sendToSlowReader(accepted, client)).rejects.toThrow('different hash');
    for (const socket of [client, accepted]) socket.destroy();
  });

  it('keep concurrent connections apart', async () => {
    const pairs = [];
    while (pairs.length < 20) pairs.push(await open(ports.first));
    const sent = pairs.map((_, index) => String(index).repeat(200_000));
    const echoes = pairs.map(([client, accepted], index) => {
      accepted.pipe(accepted);
      return text(client.end(sent[index]));
    });
    expect(await Promise.all(echoes)).toEqual(sent);
  });

  it('close a connection whose other end is gone, or was never there', async () => {
    const [client, accepted] = await open(ports.first);
    const sockets = [client.end(DATA), connect(ports.closed, host)];
    accepted.resetAndDestroy();
    const closed = (socket: Socket) =>
      new Promise(
        (resolve) =>
          void socket
            .on('error', () => {})
            .on('close', resolve)
            .resume(),
      );
    await Promise.all(sockets.map(closed));
    expect(sockets.map(({ bytesRead }) => bytesRead)).toEqual([0, 0]);
  });

  it('fail with an error if the port is taken', async () => {
    const inward = [{ host, port: server.address().port, to: 80 }];
    await expect(forward(holder.pid, mark, { inward, outward: [] })).rejects.toMatchObject({
      code: 'MESH_ERR_PROCESS_SPAWN_FAILED',
    });
  });
});
