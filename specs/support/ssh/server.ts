/** A real sshd(8) on a free port of 127.0.0.1, with keys and a configuration of its own. */
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { freePort } from '../mesh/free-port.ts';
import { needs } from '../needs.ts';
import { until } from '../until.ts';

const SSHD = '/usr/sbin/sshd';

/** The default, post-quantum key exchange takes a quarter of a CPU second for each login. `laptop.spec.ts` uses that one. */
export const KEY_EXCHANGE = 'curve25519-sha256';

/** Options of a spec that logs in. */
export const needsSshd = process.getuid?.() === 0 ? needs('sshd', 'mount') : needs('sshd');

/** Root's needs a folder in /run, which nobody else is to find there. */
const AS_ROOT = 'mount -t tmpfs none /run && mkdir /run/sshd && exec "$0" "$@"';

const isListening = (port) =>
  new Promise((resolve) => {
    const socket = connect(port, '127.0.0.1');
    socket.once('connect', () => resolve(true)).once('error', () => resolve(false));
    socket.once('connect', () => socket.destroy());
  });

/** Starts one in a folder; `keyOf` makes a key there, and `configOf` how ssh(1) logs in with it. */
export async function startSshd(folder) {
  const file = (name) => join(folder, name);
  const keyOf = (name) => {
    const args = ['-q', '-t', 'ed25519', '-N', '', '-C', `${name}@laptop`, '-f', file(name)];
    execFileSync('ssh-keygen', args);
    return file(`${name}.pub`);
  };
  const hostKey = keyOf('host');
  const port = await freePort();
  const authorizedKeys = file('authorized_keys');
  const settings = {
    Port: port,
    ListenAddress: '127.0.0.1',
    HostKey: file('host'),
    KexAlgorithms: KEY_EXCHANGE,
    PidFile: 'none',
    AuthorizedKeysFile: authorizedKeys,
    // A temporary folder lies below one that all can write to.
    StrictModes: 'no',
    PermitRootLogin: 'forced-commands-only',
    PasswordAuthentication: 'no',
    KbdInteractiveAuthentication: 'no',
    UsePAM: 'no',
    AllowTcpForwarding: 'yes',
    Subsystem: 'sftp internal-sftp',
  };
  const textOf = (options) =>
    Object.entries(options)
      .map((pair) => `${pair.join(' ')}\n`)
      .join('');
  writeFileSync(file('sshd_config'), textOf(settings));
  const command = [SSHD, '-D', '-e', '-f', file('sshd_config')];
  const isRoot = process.getuid?.() === 0;
  const [program, ...args] = isRoot
    ? ['unshare', '--mount', 'sh', '-c', AS_ROOT, ...command]
    : command;
  const server = spawn(program, args, { stdio: 'ignore' });
  await until(() => isListening(port), 'sshd listens');
  const [type, key] = readFileSync(hostKey, 'utf8').split(' ');
  writeFileSync(file('known_hosts'), `mesh.example ${type} ${key}\n`);
  return {
    authorizedKeys,
    keyOf,
    configOf(name) {
      const options = {
        HostName: '127.0.0.1',
        HostKeyAlias: 'mesh.example',
        Port: port,
        User: userInfo().username,
        IdentityFile: file(name),
        IdentitiesOnly: 'yes',
        BatchMode: 'yes',
        UserKnownHostsFile: file('known_hosts'),
      };
      writeFileSync(file(`${name}.config`), textOf(options));
      return file(`${name}.config`);
    },
    async [Symbol.asyncDispose]() {
      const ended = once(server, 'exit');
      server.kill();
      await ended;
    },
  };
}
