import { spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, readlinkSync } from 'node:fs';
import { connect, createServer, type Socket } from 'node:net';
import { text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import {
  forward,
  forwardsOf,
  openNetwork,
} from '../../../../runtime/workload/process/own-network.ts';
import { readBootId } from '../../../../runtime/workload/process/proc.ts';
import { membersOf, signalMember } from '../../../../runtime/workload/process/process-group.ts';
import { markText } from '../../../../runtime/workload/process/process-mark.ts';
import {
  sendToSlowReader,
  whyTransfersFail,
} from '../../../../runtime/workload/process/transfer-test.ts';
import { freePort } from '../../../support/mesh/free-port.ts';
import { needs } from '../../../support/needs.ts';
import { pace } from '../../../support/pace.ts';

const DATA = randomBytes(20e6);

// Each port leads into the namespace, and from there back out to a server of this process.
describe('forwarded ports', needs('root', 'pasta'), () => {
  const token = randomBytes(16).toString('hex');
  const mark = markText('', token);
  const server = createServer({ allowHalfOpen: true });
  const ports = { first: 0, later: 0, closed: 0 };
  const host = '127.0.0.1';
  let holder: ReturnType<typeof spawn>;

  const members = () => membersOf({ pid: -1, startTicks: 0, bootId: readBootId(), token }, null);

  beforeAll(async () => {
    await once(server.listen(0, host), 'listening');
    for (const name in ports) ports[name] = await freePort();
    const loop = (port: number, to: number) => ({
      inward: [{ host, port, to }],
      outward: [`${to}:${server.address().port}`],
    });
    using network = await openNetwork(mark, { ...loop(ports.first, 8000), mayWait: true }, null);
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
    for (const member of await members()) signalMember(member, 'SIGKILL');
    holder?.kill();
    server.close();
  });

  async function open(port: number): Promise<[Socket, Socket]> {
    const client = connect({ host, port, allowHalfOpen: true });
    return [client, (await once(server, 'connection'))[0]];
  }

  it('start a waiting relay at the first connections, and lose none of them', async () => {
    const programOf = (pid: number) => readlinkSync(`/proc/${pid}/exe`);
    const { pid } = (await members()).find((one) => programOf(one.pid).includes('/perl'));
    expect(forwardsOf(pid)).toEqual([]);

    const echo = (accepted: Socket) => accepted.pipe(accepted);
    server.on('connection', echo);
    const sent = ['one', 'two', 'three'];
    const echoes = await Promise.all(sent.map((one) => text(connect(ports.first, host).end(one))));
    server.off('connection', echo);

    expect(echoes).toEqual(sent);
    expect([programOf(pid), forwardsOf(pid)]).toEqual([process.execPath, []]);
    expect(readFileSync(`/proc/${pid}/status`, 'utf8')).toMatch(/^Uid:\s+[1-9]/m);
  });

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

  it('carry everything to a slow reader that has half-closed', async () => {
    const [client, accepted] = await open(ports.first);
    client.end();
    accepted.resume().on('end', () => accepted.end(DATA));

    const pieces = [];
    for await (const piece of client) if (pieces.push(piece) % 50 === 0) await pace();
    expect(Buffer.concat(pieces).equals(DATA)).toBe(true);
  });

  it('have a relay that is not root, and that keeps no buffer for an idle connection', async () => {
    const { pid } = (await members()).find((one) => forwardsOf(one.pid)?.[0]?.port === ports.first);
    const status = (name: string) =>
      Number(new RegExp(`${name}:\\s+(\\d+)`).exec(readFileSync(`/proc/${pid}/status`, 'utf8'))[1]);
    expect(status('Uid')).toBeGreaterThan(0);

    const beforeKb = status('RssAnon');
    using sockets = new DisposableStack();
    for (let count = 0; count < 200; count++) {
      const [client, accepted] = await open(ports.first);
      sockets.defer(() => void client.destroy());
      client.write(DATA.subarray(0, 200_000));
      accepted.on('end', () => accepted.end());
      while (accepted.bytesRead < 200_000) await once(accepted, 'data');
    }
    expect(status('RssAnon') - beforeKb).toBeLessThan(10_000);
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
