/** @module-tag slow */
import {
  chmodSync,
  closeSync,
  copyFileSync,
  openSync,
  readFileSync,
  readdirSync,
  readlinkSync,
  statSync,
  writeFileSync,
  existsSync,
  mkdirSync,
} from 'node:fs';
import { join } from 'node:path';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import type { Readable } from 'node:stream';
import { afterEach, beforeEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import { endProcesses } from '../../../../actors/workload/app-process.ts';
import type { ProcessSpec } from '../../../../actors/workload/ports/process.ts';
import type {
  ProcessIdentity,
  ProcessExit,
} from '../../../../machines/workload/instance-record.ts';
import { stopStrays } from '../../../../runtime/mesh/apps/orphans.ts';
import { systemClock } from '../../../../runtime/system/clock.system.ts';
import {
  isRunning,
  orNull,
  readEnvironment,
  readStat,
} from '../../../../runtime/workload/process/proc.ts';
import { inheritedFds } from '../../../../runtime/workload/process/inherited-fds.ts';
import { createProcesses } from '../../../../runtime/workload/process/processes.execa.ts';
import { programOnPath } from '../../../benches/harness.ts';
import type { Confinement } from '../../../../machines/workload/confinement.ts';
import { appUser } from '../../../../runtime/workload/process/app-user.ts';
import { findControlGroups } from '../../../../runtime/workload/process/control-groups.ts';
import { EXIT_POLL_MS } from '../../../../runtime/workload/process/exit-watcher.ts';
import { needs } from '../../../support/needs.ts';
import { createRealWorld } from '../../../support/processes-worlds.ts';
import { errorWith } from '../../../support/thrown-code.ts';
import { nextOutput, until } from '../../../support/until.ts';

type World = Awaited<ReturnType<typeof createRealWorld>>;

const hasSetpriv = programOnPath('setpriv') !== undefined;
const MODES = hasSetpriv ? (['keep', 'kill'] as const) : (['keep'] as const);

const ARGUMENTS_REFUSED = 'MESH_ERR_PROCESS_ARGUMENTS_REFUSED';
const SPAWN_FAILED = 'MESH_ERR_PROCESS_SPAWN_FAILED';

let world: World;
beforeEach(async () => {
  world = await createRealWorld();
});
afterEach(() => world[Symbol.asyncDispose]());

const program = (command: string, ...args: string[]): ProcessSpec =>
  world.spec('', { command, args });
const shell = (script: string): ProcessSpec => program('/bin/sh', '-c', script);
const logOf = (spec: ProcessSpec): string => readFileSync(spec.logPath, 'utf8');
const exitOf = async (identity: ProcessIdentity) => {
  const exits: unknown[] = [];
  world.processes.watchExit(identity, (exit) => exits.push(exit));
  await until(() => exits.length > 0, 'an exit');
  return exits[0];
};

describe('Processes (execa)', () => {
  it('stops a stray without a token that was forked after the first scan', async () => {
    const { processes, homeId } = world;
    const script = `trap 'setsid sleep 60 & sleep 0.2; exit' TERM; echo ready; while :; do sleep 0.05; done`;
    const spec = program('env', '-i', '/bin/sh', '-c', script);
    await processes.spawn(spec);
    await until(() => logOf(spec).includes('ready'), 'the trap');

    await stopStrays({ processes, homeId, clock: systemClock, warn: () => {} }, new Set());
    expect(await processes.strays(homeId, new Set())).toEqual([]);
  });

  describe.each(MODES)('onRuntimeDeath %j', (onRuntimeDeath) => {
    it('gives the process the declared environment and its token, and nothing else', async () => {
      process.env['MESH_SPEC_SECRET'] = 'of the runtime';
      const spec: ProcessSpec = { ...program('sleep', '1000'), onRuntimeDeath, env: { A: 'ä=b' } };
      const identity = await world.processes.spawn(spec);
      delete process.env['MESH_SPEC_SECRET'];
      const environment = Object.fromEntries(readEnvironment(identity.pid) ?? []);
      expect(environment).toEqual({ A: 'ä=b', MESH_TOKEN: spec.token });
      await world.processes.signal(identity, 'SIGKILL');
    });

    it('gives the process only its three standard streams, and its own session', async () => {
      const spec: ProcessSpec = { ...program('sleep', '1000'), onRuntimeDeath };
      const { pid } = await world.processes.spawn(spec);
      const targets = (): string[] =>
        readdirSync(`/proc/${pid}/fd`)
          // What its loader opens may be closed again between the two looks.
          .map((fd) => orNull(() => readlinkSync(`/proc/${pid}/fd/${fd}`)))
          .filter((to) => to !== null);
      await until(
        () => !targets().some((to) => /^\/(?:etc|lib|usr)/.test(to)),
        'an end of its loading',
      );
      // Those that this process itself was given by whoever started it.
      const masked = inheritedFds().map(() => '/dev/null');
      const { logPath } = world.spec('');
      expect(targets()).toEqual(['/dev/null', logPath, logPath, ...masked]);
      expect(readStat(pid)).toMatchObject({ pid, group: pid, session: pid });
    });

    it('resolves only once the program itself is running', async () => {
      const spec: ProcessSpec = { ...program('sleep', '1000'), onRuntimeDeath };
      const { pid } = await world.processes.spawn(spec);
      expect(readFileSync(`/proc/${pid}/cmdline`, 'latin1')).toMatch(/sleep\0{1}1000\0$/);
      expect(readlinkSync(`/proc/${pid}/cwd`)).toBe(world.folder);
    });

    it('reports a program whose dynamic loader is missing', async () => {
      const file = join(world.folder, 'unloadable');
      const bytes = readFileSync('/bin/true').toString('latin1');
      writeFileSync(file, bytes.replace(/\/ld-[lm]/, '/ld-!'), 'latin1');
      chmodSync(file, 0o755);
      const code = 'MESH_ERR_PROCESS_NOT_EXECUTABLE';
      const spawned = world.processes.spawn({ ...program(file), onRuntimeDeath });
      await expect(spawned).rejects.toMatchObject({ code, details: { errno: 'ENOENT' } });
    });

    it('waits for a program file that is still being written', async () => {
      const file = join(world.folder, 'busy');
      copyFileSync('/bin/true', file);
      chmodSync(file, 0o755);
      const writer = openSync(file, 'r+');
      const spawned = world.processes.spawn({ ...program(file), onRuntimeDeath });
      setTimeout(() => closeSync(writer), 30);
      expect(await exitOf(await spawned)).toEqual({ exitCode: 0, signal: null });
    });
  });

  it('appends stdout and stderr to a log with mode 0600', async () => {
    const spec = shell('echo out; echo err >&2');
    await exitOf(await world.processes.spawn(spec));
    await exitOf(await world.processes.spawn(spec));
    expect(logOf(spec)).toBe('out\nerr\nout\nerr\n');
    expect(statSync(spec.logPath).mode & 0o777).toBe(0o600);
  });

  it('runs an executable script with the interpreter in its shebang', async () => {
    const file = join(world.folder, 'script');
    writeFileSync(file, `#!${process.execPath}\nconsole.log(process.argv.length);\n`);
    chmodSync(file, 0o755);
    const spec = program(file, 'one', 'two');
    await exitOf(await world.processes.spawn(spec));
    expect(logOf(spec)).toBe('4\n');
  });

  it.each([
    ['arguments beyond the limit', { args: ['x'.repeat(3_000_000)] }, ARGUMENTS_REFUSED],
    ['one argument beyond its own limit', { args: ['x'.repeat(200_000)] }, ARGUMENTS_REFUSED],
    ['a NUL in an argument', { args: ['a\0b'] }, ARGUMENTS_REFUSED],
    ['a NUL in the environment', { env: { A: 'a\0b' } }, ARGUMENTS_REFUSED],
    ['a working folder that is not there', { cwd: '/missing' }, SPAWN_FAILED],
  ])('refuses %s', async (_, changes, code) => {
    const spawned = world.processes.spawn({ ...program('/bin/true'), ...changes });
    await expect(spawned).rejects.toMatchObject({ code });
  });

  it('starts without a log if the log cannot be opened, and calls onNoLog', async () => {
    const without: string[] = [];
    const processes = createProcesses({
      clock: systemClock,
      onNoLog: (instance) => without.push(instance),
    });
    const spec = { ...shell('echo lost'), logPath: '/missing/a.log' };
    await exitOf(await processes.spawn(spec));
    expect(without).toEqual([spec.instance]);
  });

  it('refuses onRuntimeDeath "kill" if setpriv is missing', async () => {
    const path = process.env['PATH'];
    process.env['PATH'] = world.folder;
    const spawned = world.processes.spawn({ ...program('/bin/true'), onRuntimeDeath: 'kill' });
    const code = 'MESH_ERR_PROCESS_SETPRIV_MISSING';
    await expect(spawned).rejects.toMatchObject({ code });
    process.env['PATH'] = path;
  });

  it('reports a process that it has no permission to signal', needs('root'), async () => {
    // As nobody, this process itself cannot be signalled; it must first be readable at all.
    const { processes } = world;
    const spec = program('sleep', '1000');
    const identity = await processes.spawn(spec);
    const moduleUrl = new URL(
      '../../../../runtime/workload/process/process-group.ts',
      import.meta.url,
    ).href;
    const script = `
      const { signalGroup } = await import(${JSON.stringify(moduleUrl)});
      process.setuid(65534);
      try { signalGroup(${JSON.stringify(identity)}, 'SIGKILL'); console.log('signalled'); }
      catch (error) { console.log(error.code); }`;
    const asNobody = program(process.execPath, '--input-type=module', '-e', script);
    await exitOf(await processes.spawn(asNobody));
    expect(logOf(asNobody).trim()).toBe('MESH_ERR_PROCESS_SIGNAL_FAILED');
    expect(await processes.isAlive(identity)).toBe(true);
  });

  it('reports group members that outlive the reap deadline', async () => {
    const hasty = createProcesses({ clock: systemClock, reapTimeoutMs: 0, groups: null });
    const identity = await world.processes.spawn(shell('sleep 1000 & exit 0'));
    await exitOf(identity);
    const code = 'MESH_ERR_PROCESS_GROUP_REMAINS';
    await expect(hasty.reap(identity)).rejects.toMatchObject({ code, retryable: true });
    await world.processes.reap(identity);
  });

  it('reaps group members that dropped the token, if it saw their leader exit', async () => {
    const spec = shell('env -i sleep 1000 & echo $!; sleep 0.1');
    const identity = await world.processes.spawn(spec);
    await exitOf(identity);
    const member = Number(logOf(spec));
    const stranger: ProcessIdentity = { ...identity, token: 'another', startTicks: 1 };
    await createProcesses({ clock: systemClock }).reap(stranger);
    expect(isRunningPid(member)).toBe(true);
    await world.processes.reap(identity);
    expect(isRunningPid(member)).toBe(false);
  });

  it(
    'reaps a daemon with a session and an environment of its own, and finds it as a stray',
    needs('prlimit', 'a raisable limit'),
    async () => {
      const spec = shell('env -i setsid sh -c "sleep 1000 & echo \\$!"; sleep 0.1');
      const identity = await world.processes.spawn(spec);
      await exitOf(identity);
      const pid = Number(logOf(spec));
      const next = createProcesses({ clock: systemClock });
      expect(await next.strays(world.homeId, new Set())).toMatchObject([{ pid, token: '' }]);
      expect(await next.strays(world.homeId, new Set([spec.token]))).toEqual([]);
      await next.reap(identity);
      expect(isRunningPid(pid)).toBe(false);
    },
  );
});

function isRunningPid(pid: number): boolean {
  const stat = readStat(pid);
  return stat !== null && isRunning(stat);
}

describe('a confined process', () => {
  const confinement = (): Confinement => {
    const [temp, hidden] = [`${world.folder}/temp`, `${world.folder}/state`];
    for (const folder of [temp, hidden, `${hidden}/own`]) mkdirSync(folder);
    writeFileSync(`${hidden}/key`, 'secret');
    return {
      user: null,
      hidden: [hidden],
      readable: [world.folder],
      writable: [temp],
      temp,
      passwd: null,
      data: { from: `${hidden}/own`, to: `${hidden}/own` },
    };
  };
  const confined = (script: string, given = confinement()) => ({
    ...shell(script),
    cwd: '/',
    confinement: given,
  });

  it(
    'sees a read-only system, a private /tmp and only its own processes',
    needs('bwrap'),
    async () => {
      const spec = confined(
        'touch /etc/mesh-spec; cd /tmp; echo x >file; ls /proc | grep -c "^[0-9]"; sleep 0.2; exit 7',
      );
      const exit = await exitOf(await world.processes.spawn(spec));
      expect(exit).toMatchObject({ exitCode: 7 });
      const log = logOf(spec);
      expect(log).toContain('Read-only file system');
      expect(Number(log.trim().split('\n').at(-1))).toBeLessThan(8);
      expect(existsSync('/etc/mesh-spec')).toBe(false);
      expect(readFileSync(`${world.folder}/temp/file`, 'utf8')).toBe('x\n');
    },
  );

  it('sees a program in /tmp only if the administrator allows it', needs('bwrap'), async () => {
    const tools = `${world.folder}/tools`;
    for (const folder of ['bin', 'lib', 'secret'])
      mkdirSync(`${tools}/${folder}`, { recursive: true });
    writeFileSync(`${tools}/bin/tool`, '#!/bin/sh\ncat "$(dirname "$0")/../lib/words"\n', {
      mode: 0o755,
    });
    writeFileSync(`${tools}/lib/words`, 'of its library\n');
    const given = { ...confinement(), readable: [] };
    const specOf = (own) => ({ ...confined('', own), command: `${tools}/bin/tool`, args: [] });
    await expect(world.processes.spawn(specOf(given))).rejects.toThrow(
      errorWith('MESH_ERR_PROCESS_NOT_EXECUTABLE', `${tools} to visible_dirs`),
    );
    const spec = specOf({ ...given, visible: [tools] });
    expect(await exitOf(await world.processes.spawn(spec))).toMatchObject({ exitCode: 0 });
    expect(logOf(spec)).toBe('of its library\n');
  });

  it('sees no hidden directory just because it is on its PATH', needs('bwrap'), async () => {
    const notes = `${world.folder}/notes`;
    mkdirSync(notes);
    writeFileSync(`${notes}/plan`, 'MARKER');
    const plain = confined(`cat ${notes}/plan`, { ...confinement(), readable: [] });
    const spec = { ...plain, env: { ...plain.env, PATH: `/usr/bin:/bin:${notes}` } };
    expect(await exitOf(await world.processes.spawn(spec))).toMatchObject({ exitCode: 1 });
    expect(logOf(spec)).toContain(`${notes} to visible_dirs`);
  });

  it(
    'is tracked, signalled and adopted directly, not through its sandbox',
    needs('bwrap'),
    async () => {
      const script = 'trap "exit 3" TERM; echo ready; while :; do sleep 0.05; done';
      const spec = confined(script);
      const identity = await world.processes.spawn(spec);
      await until(() => logOf(spec).includes('ready'), 'its trap is set');
      const { pid } = identity;
      expect(readFileSync(`/proc/${pid}/cmdline`, 'latin1')).toMatch(/^\/bin\/sh\0/);
      expect(readStat(pid)).toMatchObject({ pid, group: pid, session: pid });
      expect(await world.nextRuntime().isAlive(identity)).toBe(true);
      await world.processes.signal(identity, 'SIGTERM');
      expect(await exitOf(identity)).toMatchObject({ exitCode: 3 });
      expect(await world.processes.reap(identity)).toBe(0);
    },
  );

  describe.each([
    ['without a sandbox', false, 'keep', {}],
    ['in a sandbox', true, 'keep', needs('bwrap')],
    ['in a sandbox that dies with the runtime', true, 'kill', needs('bwrap', 'setpriv')],
  ] as const)('behind a shell %s', (_, isConfined, onRuntimeDeath, need) => {
    const start = async (wrapper: string, onTerm: string) => {
      const work = `trap "${onTerm}" TERM; echo ready; while :; do sleep 0.05; done`;
      const line = `${wrapper} sh -c '${work}'; :`;
      const spec = { ...(isConfined ? confined(line) : shell(line)), onRuntimeDeath };
      const identity = await world.processes.spawn(spec);
      await until(() => logOf(spec).includes('ready'), 'its trap is set');
      return { spec, identity };
    };
    const ports = () => ({ processes: world.processes, clock: systemClock, warn: () => {} });
    const strays = () => world.processes.strays(world.homeId, new Set());
    const SAVE = 'sleep 0.3 && echo saved; exit';

    it.for(['', 'setsid'])('gets its grace period to stop (wrapper %j)', need, async (wrapper) => {
      const { spec, identity } = await start(wrapper, SAVE);
      await world.processes.signal(identity, 'SIGTERM');
      expect(await exitOf(identity)).toEqual({ exitCode: null, signal: 'SIGTERM' });
      expect(logOf(spec)).toContain('saved');
    });

    it('gets its grace period to stop as a stray process', need, async () => {
      const { spec } = await start('', SAVE);
      await endProcesses(ports(), await strays());
      expect(logOf(spec)).toContain('saved');
    });

    it('is killed after its grace period', need, async () => {
      const { identity } = await start('', ':');
      await endProcesses(ports(), [identity], { stopTimeoutMs: 100 });
      await exitOf(identity);
      expect(await strays()).toEqual([]);
    });
  });

  /** Puts a bubblewrap on the PATH whose first starts fail as they do when a mount disappears. */
  function losingMounts(times: number): void {
    const [tools, bwrap] = [`${world.folder}/tools`, programOnPath('bwrap')];
    const message = `bwrap: Can't bind mount / on /: Unable to apply mount flags: remount /mnt: No such file or directory`;
    const fail = `read -r n <$0.tries; echo $((n + 1)) >$0.tries; [ $n -ge ${times} ] || { echo "${message}" >&2; exit 1; }`;
    mkdirSync(tools);
    writeFileSync(`${tools}/bwrap.tries`, '0\n');
    const script = `#!/bin/sh\ncase "$*" in *"echo ran"*) ${fail};; esac\nexec ${bwrap} "$@"\n`;
    writeFileSync(`${tools}/bwrap`, script, { mode: 0o755 });
    vi.stubEnv('PATH', `${tools}:${process.env['PATH']}`);
    onTestFinished(() => void vi.unstubAllEnvs());
  }

  it(
    'runs exactly once if a mount disappears while its sandbox starts',
    needs('bwrap'),
    async () => {
      losingMounts(2);
      // The program fails with the same exit code as bubblewrap, and so quickly that it is never seen.
      const spec = confined('echo ran; exit 1');
      expect(await exitOf(await world.processes.spawn(spec))).toMatchObject({ exitCode: 1 });
      expect(logOf(spec)).toMatch(/^(?:bwrap: .*\n){2}ran\n$/);
    },
  );

  it('fails to start if its sandbox keeps losing mounts', needs('bwrap'), async () => {
    losingMounts(1_000);
    await expect(world.processes.spawn(confined('echo ran'))).rejects.toMatchObject({
      code: SPAWN_FAILED,
      message: expect.stringContaining('could not copy a mount'),
    });
  });

  it('reports the signal that killed it', needs('bwrap'), async () => {
    const identity = await world.processes.spawn(confined('sleep 1000; :'));
    await world.processes.signal(identity, 'SIGKILL');
    expect(await exitOf(identity)).toEqual({ exitCode: null, signal: 'SIGKILL' });
  });

  it('runs as a dedicated user without other privileges', needs('root', 'setpriv'), async () => {
    const user = appUser(world.homeId, 'shop') ?? 0;
    expect(user).toBeGreaterThan(60_000);
    expect(appUser(world.homeId, 'blog')).not.toBe(user);
    const given = { ...confinement(), user, data: null };
    const spec = confined('id -u; id -G; cat /etc/shadow', given);
    await exitOf(await world.processes.spawn(spec));
    const log = logOf(spec);
    expect(log).toMatch(new RegExp(`^${user}\n${user}\n`));
    expect(log).toMatch(/Permission denied/);
  });

  it('is killed if it exceeds its memory limit, and its exit has isOverMemory', async () => {
    const processes = createProcesses({ clock: systemClock, groups: null });
    const hog = 'const all = []; setInterval(() => all.push(Buffer.alloc(20e6, 1)), 20)';
    const spec = world.spec('', { command: process.execPath, args: ['-e', hog] });
    const identity = await processes.spawn(spec);
    const stop = processes.limitMemory(identity, 150);
    const exits: ProcessExit[] = [];
    processes.watchExit(identity, (exit) => exits.push(exit));
    await until(() => exits.length > 0, 'an end by its limit');
    stop();
    expect(exits).toEqual([{ exitCode: null, signal: 'SIGKILL', isOverMemory: true }]);
  });

  it('is not killed for memory that its processes share after a fork', async () => {
    const processes = createProcesses({ clock: systemClock, groups: null });
    const saver = '$data = "x"; $data x= 60e6; fork; fork; sleep 4';
    const identity = await processes.spawn(
      world.spec('', { command: 'perl', args: ['-e', saver] }),
    );
    const stop = processes.limitMemory(identity, 100);
    const exit = await new Promise((resolve) => void processes.watchExit(identity, resolve));
    stop();
    expect(exit).toEqual({ exitCode: 0, signal: null });
  });

  it(
    'has all its descendants killed through its cgroup, even detached ones',
    needs('control groups'),
    async () => {
      const spec = shell('setsid env -i sleep 1000 & echo $!; sleep 0.1');
      const identity = await world.processes.spawn(spec);
      await exitOf(identity);
      const hidden = Number(logOf(spec));
      expect(findControlGroups()?.kill(identity.token)).toBe(1);
      await until(() => !isRunningPid(hidden), 'an end of what hid');
    },
  );
});

const ADAPTER = new URL('../../../../runtime/workload/process/processes.execa.ts', import.meta.url)
  .href;
const CLOCK = new URL('../../../../runtime/system/clock.system.ts', import.meta.url).href;
const RUNTIME = `
  const { createProcesses } = await import(${JSON.stringify(ADAPTER)});
  const { systemClock: clock } = await import(${JSON.stringify(CLOCK)});
  const { specs, stays } = JSON.parse(process.argv[1]);
  const processes = createProcesses({ clock });
  const identities = [];
  for (const spec of specs) identities.push(await processes.spawn(spec));
  console.log(JSON.stringify(identities));
  if (stays) setInterval(() => {}, 60_000);`;

/** Another runtime, which starts one process for each way of dying. */
async function runtimeOf(modes: readonly ('keep' | 'kill')[], stays: boolean) {
  const specs = modes.map((onRuntimeDeath) =>
    world.spec('', { command: 'sleep', args: ['1000'], onRuntimeDeath }),
  );
  const args = ['--input-type=module', '-e', RUNTIME, JSON.stringify({ specs, stays })];
  const runtime = spawn(process.execPath, args, {
    // The last one is left open for it by accident, as by a careless shell.
    stdio: ['ignore', 'pipe', 'inherit', 'pipe'],
  });
  const [line] = (await nextOutput(runtime.stdout as Readable)) as [Buffer];
  return { runtime, identities: JSON.parse(line.toString()) as ProcessIdentity[] };
}

describe('Processes that an earlier runtime started', () => {
  it('outlive that runtime, and their exits are detected', async () => {
    const { runtime, identities } = await runtimeOf(['keep', 'keep'], false);
    if (runtime.exitCode === null) await once(runtime, 'exit');
    for (const identity of identities) {
      expect(await world.processes.isAlive(identity)).toBe(true);
      const exit = exitOf(identity);
      // Away from the instant of the watch, so that polling is what sees it.
      await new Promise((resolve) => void setTimeout(resolve, 30));
      process.kill(identity.pid, 'SIGKILL');
      await exit;
      expect(await world.processes.isAlive(identity)).toBe(false);
    }
    expect(EXIT_POLL_MS).toBeLessThanOrEqual(25);
  });

  it("inherit none of that runtime's file descriptors", async () => {
    const { identities } = await runtimeOf(['keep'], false);
    const folder = `/proc/${identities[0]?.pid}/fd`;
    // The program's loader may close a file between the listing and the lookup.
    const targets = readdirSync(folder).flatMap(
      (fd) => orNull(() => readlinkSync(`${folder}/${fd}`)) ?? [],
    );
    expect(targets.filter((target) => /^(?:pipe|socket):/.test(target))).toEqual([]);
  });

  it(
    'exit with that runtime if onRuntimeDeath is "kill", even after SIGKILL',
    needs('setpriv'),
    async () => {
      const { runtime, identities } = await runtimeOf(['kill', 'keep'], true);
      const [killed, kept] = identities;
      if (!killed || !kept) throw new Error('The runtime started too little.');
      expect(await world.processes.isAlive(killed)).toBe(true);
      runtime.kill('SIGKILL');
      await until(async () => !(await world.processes.isAlive(killed)), 'its end');
      expect(await world.processes.isAlive(kept)).toBe(true);
    },
  );
});
