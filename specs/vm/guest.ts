/** A Debian server in QEMU. It can reach nothing, and two of its ports are forwarded from 127.0.0.1. */
import { createHash } from 'node:crypto';
import * as fs from 'node:fs';
import { join } from 'node:path';
import { execa } from 'execa';
import { freePort } from '../support/mesh/free-port.ts';
import { soon } from './soon.ts';

const BUILD = join(import.meta.dirname, 'build-disk.sh');
const MESH = join(import.meta.dirname, '../../dist/runtime/cli/main.js');
/** Software emulation is about twenty times slower than the host. */
const COMMAND_TIMEOUT_MS = 20 * 60_000;

/** Some virtual machines have a /dev/kvm without hardware support, which cannot boot a stock kernel. */
function hasKvm(): boolean {
  try {
    fs.accessSync('/dev/kvm', fs.constants.W_OK);
    return /^flags.* (vmx|svm)\b/m.test(fs.readFileSync('/proc/cpuinfo', 'utf8'));
  } catch {
    return false;
  }
}

/** The emulated clock counts instructions, so a slow host does not trip the timeouts of the mesh. */
const EMULATED =
  '-accel tcg,tb-size=1024 -icount shift=0,sleep=on -rtc clock=vm -cpu max,-avx,-avx2,-fma,-f16c,-la57 -smp 1';
const ACCELERATED = '-accel kvm -cpu host -smp 2';

export class Guest {
  readonly release: string;
  readonly isAccelerated = hasKvm();
  readonly #dir: string;

  constructor(dir: string, release: string) {
    this.#dir = join(dir, release);
    this.release = release;
  }

  file(name: string): string {
    return join(this.#dir, name);
  }

  /** The guest's public HTTP port has the same number on the host. */
  get ports(): { readonly ssh: number; readonly http: number } {
    return JSON.parse(fs.readFileSync(this.file('ports.json'), 'utf8'));
  }

  /** Builds the disk, unless the same script has already built it. */
  async build(): Promise<void> {
    const hash = createHash('sha256').update(fs.readFileSync(BUILD)).digest('hex');
    const built = this.file(`built-${hash.slice(0, 12)}`);
    if (fs.existsSync(built)) return;
    await execa('bash', [BUILD, this.#dir, this.release], { stdout: 2, stderr: 2 });
    fs.writeFileSync(built, '');
  }

  /** Discards the disk and the client's files of the last run. */
  async reset(): Promise<void> {
    await this.cutPower();
    await execa('cp', ['--sparse=always', this.file('disk.img'), this.file('run.img')]);
    const ports = { ssh: await freePort(), http: await freePort() };
    fs.writeFileSync(this.file('ports.json'), JSON.stringify(ports));
    fs.rmSync(this.file('laptop'), { recursive: true, force: true });
    fs.mkdirSync(this.file('laptop/.ssh'), { recursive: true });
    fs.writeFileSync(
      this.file('laptop/.ssh/config'),
      // A login takes seconds, so root shares one connection. Other users log out after each command.
      `Host vm
  HostName 127.0.0.1
  Port ${ports.ssh}
  User root
  IdentityFile "${this.file('key')}"
  IdentitiesOnly yes
  StrictHostKeyChecking accept-new
  UserKnownHostsFile "${this.file('laptop/.ssh/known_hosts')}"
  ServerAliveInterval 60
  ConnectTimeout 60
  LogLevel ERROR
Match user root
  ControlMaster auto
  ControlPath "${this.file('laptop/root.sock')}"
  ControlPersist yes
`,
    );
  }

  #pid(): number | null {
    try {
      const pid = Number(fs.readFileSync(this.file('qemu.pid'), 'utf8'));
      const isOurs = fs.readFileSync(`/proc/${pid}/cmdline`, 'utf8').includes(this.file('run.img'));
      return isOurs ? pid : null;
    } catch {
      return null;
    }
  }

  /** Starts the guest if it is not running, and waits for sshd. */
  async start(): Promise<void> {
    const { ssh, http } = this.ports;
    const forwards = `hostfwd=tcp:127.0.0.1:${ssh}-:22,hostfwd=tcp:127.0.0.1:${http}-:${http}`;
    const kernel = 'root=/dev/vda rw console=ttyS0 mitigations=off quiet';
    const args = [
      (this.isAccelerated ? ACCELERATED : EMULATED).split(' '),
      ['-m', '3072', '-display', 'none', '-daemonize', '-pidfile', this.file('qemu.pid')],
      ['-kernel', this.file('vmlinuz'), '-initrd', this.file('initrd'), '-append', kernel],
      ['-serial', `file:${this.file('console.log')}`, '-device', 'virtio-rng-pci'],
      // The host's cache survives a power cut of the guest, so the host need not flush it.
      ['-drive', `file=${this.file('run.img')},format=raw,if=virtio,cache=unsafe`],
      ['-nic', `user,model=virtio-net-pci,restrict=on,ipv6=off,${forwards}`],
    ].flat();
    if (this.#pid() === null) {
      await execa('nice', ['-n', '-10', 'qemu-system-x86_64', ...args]);
      // With autogroups, a priority counts only within one session (sched(7)).
      await fs.promises.writeFile(`/proc/${this.#pid()}/autogroup`, '-10').catch(() => undefined);
    }
    await soon(() => this.sh('true'));
  }

  /** Whatever the guest has not written to its disk is lost. */
  async cutPower(): Promise<void> {
    const pid = this.#pid();
    if (pid === null) return;
    process.kill(pid, 'SIGKILL');
    await soon(() => this.#pid() === null);
  }

  async reboot(): Promise<void> {
    const bootId = () => this.sh('cat /proc/sys/kernel/random/boot_id');
    const before = await bootId();
    await this.sh('systemd-run --quiet --on-active=1 systemctl reboot');
    await soon(async () => {
      // A connection to the old kernel may never be closed.
      await execa('ssh', ['-F', this.file('laptop/.ssh/config'), '-O', 'exit', 'vm'], {
        reject: false,
      });
      return (await bootId()) !== before;
    });
  }

  /** Logs in, runs a shell script and logs out. Resolves to its output, and rejects if it fails. */
  async sh(script: string, { user = 'root', input = '' as string | Uint8Array } = {}) {
    const args = ['-F', this.file('laptop/.ssh/config'), '-l', user, 'vm', `set -e; ${script}`];
    return (await execa('ssh', args, { input, timeout: COMMAND_TIMEOUT_MS })).stdout;
  }

  /** Runs `mesh --host vm …` on the host, in the folder of the sample apps. Resolves to all output. */
  async mesh(line: string, input = ''): Promise<string> {
    const args = [MESH, '--host', 'vm', ...line.split(' ')];
    const env = { PATH: process.env['PATH'], HOME: this.file('laptop') };
    const options = { cwd: this.file('apps'), env, extendEnv: false, input, all: true } as const;
    return (await execa(process.execPath, args, { ...options, timeout: COMMAND_TIMEOUT_MS })).all;
  }

  /** Sends a request from the host to the guest's public port. */
  async get(app: string, path = '/'): Promise<string> {
    const url = `http://127.0.0.1:${this.ports.http}${path}`;
    const flags = ['--silent', '--show-error', '--fail-with-body', '--max-time', '120'];
    return (await execa('curl', [...flags, '--noproxy', '*', '-H', `Host: ${app}.test`, url]))
      .stdout;
  }
}
