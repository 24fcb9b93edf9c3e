/**
 * A server with a real sshd and the command `mesh`, and a laptop: two homes on this machine. sshd listens on a free port of 127.0.0.1, has keys
 * of its own, and runs as this user.
 */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { chmodSync, existsSync, mkdirSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { userInfo } from 'node:os';
import { dirname, join } from 'node:path';
import { meshArgs } from './bundled.ts';
import { mesh, startMeshCommand } from './mesh/command.ts';
import { freePort } from './mesh/free-port.ts';
import { minimalEnv } from './run-folder.ts';
import { scratch } from './scratch.ts';
import { KEY_EXCHANGE } from './ssh/server.ts';
import { nextOutput, until } from './until.ts';

const SSHD = '/usr/sbin/sshd';

/** Options of a spec that needs it. */
export const needsSshd = existsSync(SSHD)
  ? {}
  : { skip: true, meta: { needs: 'sshd is missing (apt-get install openssh-server)' } };

export type SshServer = Awaited<ReturnType<typeof startSshServer>>;

/** `settings` are additional lines for sshd_config. */
export async function startSshServer(settings = '') {
  const folder = scratch();
  const [laptop, server, bin] = ['laptop', 'server', 'bin'].map((name) => folder.file(name));
  for (const path of [join(laptop, '.ssh'), server, bin])
    mkdirSync(path, { recursive: true, mode: 0o700 });
  // Apps are other users, and programs of the server are for them, too.
  chmodSync(folder.path, 0o711);
  chmodSync(bin, 0o755);
  const [hostKey, key] = [join(server, 'host_key'), join(laptop, '.ssh/id_ed25519')];
  for (const path of [hostKey, key])
    execFileSync('ssh-keygen', ['-q', '-t', 'ed25519', '-N', '', '-f', path]);
  const home = join(server, 'mesh');
  const apps = join(server, 'apps');
  const port = await freePort();
  const put = (name: string, script: string): void => {
    writeFileSync(join(bin, name), `#!/bin/sh\n${script}\n`);
    chmodSync(join(bin, name), 0o755);
  };
  put('mesh', `exec "${process.execPath}" "${meshArgs([]).join('" "')}" "$@"`);
  const path = `${bin}:${dirname(process.execPath)}:/usr/bin:/bin`;
  writeFileSync(
    join(server, 'sshd_config'),
    `Port ${port}
ListenAddress 127.0.0.1
HostKey ${hostKey}
AuthorizedKeysFile ${key}.pub
KexAlgorithms ${KEY_EXCHANGE}
PidFile none
StrictModes no
UsePAM no
PasswordAuthentication no
KbdInteractiveAuthentication no
SetEnv PATH=${path} MESH_HOME=${home} MESH_APPS_DIR=${apps} NODE_COMPILE_CACHE=${minimalEnv()['NODE_COMPILE_CACHE']}
${settings}
`,
  );
  // It asks for this folder, and Debian makes it when the service starts.
  if (process.getuid?.() === 0) mkdirSync('/run/sshd', { recursive: true });
  const sshd = spawn(SSHD, ['-D', '-e', '-f', join(server, 'sshd_config')], { stdio: 'ignore' });
  const sshdEnded = once(sshd, 'exit');
  await until(async () => {
    const socket = connect(port, '127.0.0.1');
    const isOpen = await once(socket, 'connect').then(
      () => true,
      () => false,
    );
    socket.destroy();
    return isOpen;
  }, 'sshd to listen');
  const configure = (lines: string): void =>
    writeFileSync(
      join(laptop, '.ssh/config'),
      lines.replaceAll('PORT', String(port)).replaceAll('KEY', key),
      { flag: 'a' },
    );
  configure(`Host server
  HostName 127.0.0.1
  Port PORT
  User ${userInfo().username}
  IdentityFile KEY
  UserKnownHostsFile ${join(laptop, '.ssh/known_hosts')}
  StrictHostKeyChecking accept-new
`);
  const there = { MESH_HOME: home, MESH_APPS_DIR: apps, HOME: server };
  const running = startMeshCommand(['up', '--port', '0', '--nodes', '1', '--json'], {
    cwd: server,
    // Apps can see only the programs on the mesh's own PATH.
    env: { ...there, PATH: path },
  });
  const meshEnded = once(running, 'exit');
  running.stderr?.resume();
  const [first] = (await nextOutput(running.stdout ?? running)) as [Buffer];
  // A socket has a short path, also where the temporary folder has a long one.
  // `mesh` writes an ssh_config that includes this laptop's, so laptops cannot share a configuration folder.
  const env = {
    HOME: laptop,
    XDG_RUNTIME_DIR: folder.path,
    XDG_CONFIG_HOME: folder.file('config'),
  };
  /** ssh names its connection in the title of the process that keeps it. */
  const cut = (): void => {
    const processes = execFileSync('ps', ['-eo', 'pid=,args='], {
      encoding: 'utf8',
      maxBuffer: 2 ** 26,
    });
    for (const line of processes.split('\n'))
      if (line.includes(`${folder.path}/mesh-ssh`))
        process.kill(Number.parseInt(line, 10), 'SIGKILL');
  };
  return {
    /** Whom the laptop calls `server`. */
    home,
    edgeUrl: (JSON.parse(first.toString()) as { edgeUrl: string }).edgeUrl,
    /** Working folder of the laptop. */
    laptop,
    /** Environment of commands there. */
    env,
    /** A command of `mesh` on the laptop. */
    type: (...args) => mesh(args, { cwd: laptop, env }),
    /** The same on the server. */
    typeThere: (...args) => mesh(args, { cwd: server, env: there }),
    /** More lines for the laptop's ~/.ssh/config; PORT and KEY stand for those of the server. */
    configure,
    /** A program on the PATH of the server, such as another `mesh`. */
    put,
    /** Ends all connections, as a network that fails does. */
    cut,
    [Symbol.asyncDispose]: async () => {
      running.kill('SIGTERM');
      await meshEnded;
      sshd.kill('SIGTERM');
      await sshdEnded;
      cut();
      folder[Symbol.dispose]();
    },
  };
}
