/** No output is lost silently: each kind of process goes through each situation, in one real mesh. */
import { once } from 'node:events';
import * as fs from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { dirname, join } from 'node:path';
import { afterAll, beforeAll, describe, expect, it } from 'vitest';
import { homePaths } from '../../runtime/system/home.ts';
import { partsOf } from '../../runtime/workload/logs/log-rotation.ts';
import { logWritersOf } from '../support/log-writers.ts';
import { deploy, meshWorld } from '../support/mesh/world.ts';
import { needs } from '../support/needs.ts';
import { scratch } from '../support/scratch.ts';
import { fillDisk, tmpfs } from '../support/tmpfs.ts';
import { until } from '../support/until.ts';

const PATH = `${dirname(process.execPath)}:/usr/bin:/bin`;
const LINE_BYTES = 1_000;
const linesOf = (from: number, to: number): string =>
  Array.from({ length: to - from + 1 }, (_, at) => `${from + at}\n`.padStart(LINE_BYTES)).join('');

/**
 * Each program connects to the spec, and answers each order `HOW FROM TO` when it has printed those
 * lines. A failed write ends it.
 */
const PROGRAMS = {
  node: `
    const fs = require('fs'), spec = require('net').connect(process.env.SPEC, '127.0.0.1');
    const ways = {
      print: (lines) => lines.forEach((line) => console.log(line)),
      write: (lines) => fs.writeFileSync(1, lines.join('\\n') + '\\n'),
      path: (lines) => fs.writeFileSync('/dev/stderr', lines.join('\\n') + '\\n'),
      exit: (lines) => (lines.forEach((line) => console.error(line)), process.exit(1)),
    };
    spec.on('data', (order) => {
      const [how, from, to] = String(order).split(' ');
      ways[how](Array.from({ length: to - from + 1 }, (_, at) => String(+from + at).padStart(999)));
      spec.write('.');
    });`,
  bash: `
    set -e; exec 3<>/dev/tcp/127.0.0.1/$SPEC
    while read -r how from to <&3; do
      case $how in
        print) for ((n = from; n <= to; n++)); do printf '%999d\\n' $n; done;;
        write) seq -f %999.0f $from $to | dd bs=16M iflag=fullblock status=none;;
        path) seq -f %999.0f $from $to >/dev/stderr;;
        exit) seq -f %999.0f $from $to >&2; exit 1;;
      esac
      printf . >&3
    done`,
};

const KINDS = {
  app: () => ({ type: 'worker' }),
  job: () => ({ schedule: '0 0 1 1 *' }),
  release: (command) => ({ type: 'worker', release: command }),
};

const PROCESSES = Object.keys(KINDS).flatMap((kind) =>
  Object.keys(PROGRAMS).map((program) => ({ kind, program, app: `${program}-${kind}` })),
);

const logOf = (path: string): string =>
  partsOf(path)
    .map((part) => (fs.existsSync(part) ? fs.readFileSync(part, 'latin1') : ''))
    .join('');

/** A running program, and what it has printed in the current situation. */
class Puppet {
  printed = '';
  #lines = 0;
  #logged = 0;
  readonly #socket: Socket;
  readonly log: string;
  /** For a job or a release command, resolves to the log as of the moment that its end was reported. */
  readonly ended: Promise<string> | undefined;

  constructor(socket: Socket, log: string, ended?: Promise<unknown>) {
    [this.#socket, this.log] = [socket.on('error', () => undefined), log];
    this.ended = ended?.then(() => this.added());
  }

  begin(): void {
    [this.printed, this.#logged] = ['', logOf(this.log).length];
  }

  added(): string {
    return logOf(this.log).slice(this.#logged);
  }

  async order(how: string, count: number): Promise<void> {
    const [from, to] = [this.#lines + 1, (this.#lines += count)];
    this.printed += linesOf(from, to);
    const { promise: isAlive, resolve } = Promise.withResolvers();
    this.#socket.once('data', () => resolve(true)).once('close', () => resolve(false));
    this.#socket.write(`${how} ${from} ${to}\n`, (error) => error && resolve(false));
    expect(await isAlive, `whether the process of ${this.log} runs`).toBe(how !== 'exit');
  }
}

describe('the output of a process', needs('mount'), () => {
  const stack = new AsyncDisposableStack();
  const puppets = new Map<string, Puppet>();
  let paths: ReturnType<typeof homePaths>;
  let mesh;

  const orderAll = (how: string, count: number) =>
    Promise.all(puppets.values().map((puppet) => puppet.order(how, count)));
  /** The end of another process flushes every pipe. */
  const flush = () => Array.fromAsync(mesh.runJob('flush'));
  const signalWriter = (signal: string) => process.kill(logWritersOf(paths.pipes)[0], signal);

  async function startPuppet(world, { app, kind, program }): Promise<Puppet> {
    const server = stack.adopt(createServer().listen(0, '127.0.0.1'), (one) => void one.close());
    await once(server, 'listening');
    const env = { SPEC: String(server.address().port), PATH };
    const runtime = { command: program, args: ['{binary}'], env };
    const release = [program, program === 'node' ? '-e' : '-c', PROGRAMS[program]];
    const binary = world.file(program);
    fs.writeFileSync(binary, PROGRAMS[program]);
    const manifest = { runtime, ...KINDS[kind](release) };
    const digest = await world.spore({ name: app, version: '1.0.0', binary, manifest });
    const connected = once(server, 'connection');

    const count = kind === 'job' ? 0 : 1;
    const deployed = deploy(mesh, digest, { app, min: count, max: count });
    if (kind !== 'release') await deployed;
    const ended = {
      job: () => Array.fromAsync(mesh.runJob(app)),
      release: () => expect(deployed).rejects.toMatchObject({ code: 'MESH_ERR_FABRIC_RELEASE' }),
    }[kind]?.();
    const [socket] = await connected;
    const [log] = fs.globSync(join(paths.logs, app, '*.log'));
    return new Puppet(socket, log, ended);
  }

  beforeAll(async () => {
    const disk = stack.use(tmpfs(stack.use(scratch()), 'size=160m'));
    const world = stack.use(await meshWorld());
    paths = homePaths(world.home);
    fs.symlinkSync(disk.path, paths.logs);
    mesh = await world.start({ nodes: 1 });
    const manifest = { ...KINDS.job(), runtime: { command: 'true', args: ['{binary}'] } };
    const digest = await world.spore({ name: 'flush', version: '1.0.0', manifest });
    await deploy(mesh, digest, { app: 'flush', min: 0, max: 0 });
    for (const one of PROCESSES) puppets.set(one.app, await startPuppet(world, one));
  });
  afterAll(async () => {
    await stack.disposeAsync();
    expect(logWritersOf(paths.pipes)).toEqual([]);
  });

  /** A situation's `expected` gives the text that the log must have gained. Default: what was printed. */
  const SITUATIONS = {
    'a burst': { act: () => orderAll('print', 2_000) },
    'a large write': { act: () => orderAll('write', 2_000) },
    'a write to /dev/stderr': { act: () => orderAll('path', 10) },
    'a rotation': {
      act: () => orderAll('print', 7_000),
      expected({ printed, log }: Puppet) {
        expect(fs.readFileSync(`${log}.1`).length % LINE_BYTES).toBe(0);
        return printed;
      },
    },
    'a killed log writer': {
      async act() {
        signalWriter('SIGSTOP');
        await orderAll('print', 40).finally(() => signalWriter('SIGKILL'));
        await orderAll('print', 1_500);
      },
    },
    'a full disk': {
      async act() {
        const ballast = fillDisk(paths.logs);
        await orderAll('print', 1_500);
        await flush();
        fs.rmSync(ballast);
        await until(() => puppets.values().every((one) => one.added().includes('[mesh]')), 'notes');
        await orderAll('print', 1);
      },
      expected(puppet: Puppet) {
        const { printed } = puppet;
        const dropped = Number(/\[mesh\] (\d+)/.exec(puppet.added())[1]);
        const kept = printed.slice(0, -dropped - LINE_BYTES).replace(/[^\n]$/, '$&\n');
        const note = `[mesh] ${dropped} bytes of output were dropped here: no space left on device.\n`;
        return kept + note + printed.slice(-LINE_BYTES);
      },
    },
    'an exit right after a burst': { act: () => orderAll('exit', 3_000), isLast: true },
  };

  describe.each(Object.keys(SITUATIONS))('in %s', (situation) => {
    const { act, expected = ({ printed }) => printed, isLast } = SITUATIONS[situation];
    beforeAll(async () => {
      for (const puppet of puppets.values()) puppet.begin();
      await act();
      await flush();
    });

    it.each(PROCESSES)('is accounted for in the log of a $program $kind', async ({ app }) => {
      const puppet = puppets.get(app);
      const [found, wanted] = [
        (isLast && (await puppet.ended)) || puppet.added(),
        expected(puppet),
      ];
      // A diff of megabytes would take minutes.
      expect([found.length, found === wanted]).toEqual([wanted.length, true]);
    });
  });
});
