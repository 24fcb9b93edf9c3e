import { execFileSync, spawn } from 'node:child_process';
import { randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { readFileSync, readdirSync, readlinkSync } from 'node:fs';
import { connect, createServer, type Socket } from 'node:net';
import { buffer, text } from 'node:stream/consumers';
import { afterAll, beforeAll, describe, expect, it, vi } from 'vitest';
import {
  forward,
  forwardsOf,
  openNetwork,
} from '../../../../runtime/workload/process/own-network.ts';
import { relayUser } from '../../../../runtime/workload/process/port-relays.ts';
import { readBootId } from '../../../../runtime/workload/process/proc.ts';
import { membersOf, signalMember } from '../../../../runtime/workload/process/process-group.ts';
import { markText } from '../../../../runtime/workload/process/process-mark.ts';
import {
  sendToSlowReader,
  whyTransfersFail,
} from '../../../../runtime/workload/process/transfer-test.ts';
import { brokenConnectionSpecs } from '../../../support/broken-connections.ts';
import { freePort } from '../../../support/mesh/free-port.ts';
import { needs } from '../../../support/needs.ts';
import { pace } from '../../../support/pace.ts';
import { until } from '../../../support/until.ts';

const DATA = randomBytes(20e6);

const RELAYS = [
  { program: 'perl', arch: process.arch },
  { program: 'node', arch: 'riscv64' },
];

// Each port leads into the namespace, and from there back out to a server of this process.
describe.each(RELAYS)('ports that $program forwards', needs('root', 'pasta'), (relay) => {
  const token = randomBytes(16).toString('hex');
  const mark = markText('', token);
  const server = createServer({ allowHalfOpen: true });
  const ports = { first: 0, later: 0, closed: 0 };
  const host = '127.0.0.1';
  let holder: ReturnType<typeof spawn>;

  const members = () => membersOf({ pid: -1, startTicks: 0, bootId: readBootId(), token }, null);

  const inwardRelay = async (port: number) =>
    (await members()).find((one) => forwardsOf(one.pid)?.[0]?.port === port).pid;
  const descriptorsOf = (pid: number) => readdirSync(`/proc/${pid}/fd`).length;

  beforeAll(async () => {
    vi.spyOn(process, 'arch', 'get').mockReturnValue(relay.arch);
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
    for (const member of await members()) signalMember(member, 'SIGKILL');
    holder?.kill();
    server.close();
    vi.restoreAllMocks();
  });

  async function open(port: number): Promise<[Socket, Socket]> {
    const client = connect({ host, port, allowHalfOpen: true });
    return [client, (await once(server, 'connection'))[0]];
  }

  it('have one relay without privileges for each direction', async () => {
    const pids = (await members())
      .map(({ pid }) => pid)
      .filter((pid) => readlinkSync(`/proc/${pid}/exe`).includes(`/${relay.program}`));
    expect(pids.map((pid) => forwardsOf(pid).length).toSorted((a, b) => a - b)).toEqual([
      0, 0, 1, 2,
    ]);
    for (const pid of pids)
      expect(readFileSync(`/proc/${pid}/status`, 'utf8')).toMatch(
        /^Uid:(\t[1-9]\d*){4}\nGid:(\t[1-9]\d*){4}$.*^Groups:\s*$.*^CapPrm:\t0+$/ms,
      );
  });

  it('work again after more connections than the relay has descriptors, and leak none', async () => {
    const port = await freePort();
    await forward(holder.pid, mark, { inward: [{ host, port, to: 8000 }], outward: [] });
    const pid = await inwardRelay(port);
    const idle = descriptorsOf(pid);
    const echo = (accepted: Socket) => accepted.on('error', () => {}).pipe(accepted);
    const ask = () => text(connect(port, host).end('hello'));
    server.on('connection', echo);

    // A connection takes two descriptors, and either one can be missing.
    for (const limit of [idle + 9, idle + 8]) {
      execFileSync('prlimit', [`--pid=${pid}`, `--nofile=${limit}`], {
        uid: relayUser(),
        gid: relayUser(),
      });
      await Promise.allSettled(Array.from({ length: 40 }, ask));
      await until(() => descriptorsOf(pid) <= idle, 'the relay to close its sockets');
      expect(await ask()).toBe('hello');
    }
    server.off('connection', echo);
  });

  describe('the relay', () => brokenConnectionSpecs(() => open(ports.first)));

  it('serve other connections while one receiver does not read', async () => {
    const [stalled, unread] = await open(ports.first);
    stalled.end(DATA);
    await once(unread, 'readable');

    const [client, accepted] = await open(ports.first);
    accepted.pipe(accepted);
    expect((await buffer(client.end(DATA))).equals(DATA)).toBe(true);
    expect((await buffer(unread.end())).equals(DATA)).toBe(true);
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

  it('have a relay that keeps no buffer for an idle connection', async () => {
    const pid = await inwardRelay(ports.first);
    const status = (name: string) =>
      Number(new RegExp(`${name}:\\s+(\\d+)`).exec(readFileSync(`/proc/${pid}/status`, 'utf8'))[1]);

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
    const error = {
      code: 'MESH_ERR_PROCESS_SPAWN_FAILED',
      message: expect.stringMatching(/port relay.*already in use/),
    };
    await expect(forward(holder.pid, mark, { inward, outward: [8002] })).rejects.toMatchObject(
      error,
    );
    await expect(openNetwork(mark, { inward, outward: [] }, null)).rejects.toMatchObject(error);
  });
});
