/** The computers of an office: Debian with systemd and sshd, each with a disk that outlives a power cut, in one network. */
import { appendFileSync, copyFileSync, mkdirSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { boot, type System } from '../laptop/laptop.ts';
import { openLab, type LabServer } from '../mesh/lab.ts';

/** What the manual asks for, and what the apps of the office are made of. */
const PACKAGES = [
  'etcd-server',
  'restic',
  'bubblewrap',
  'postgresql',
  'redis-server',
  'git',
  'curl',
  'libfaketime',
  'runc',
  'skopeo',
  'umoci',
  'passt',
  'uidmap',
];
const DISK_MB = 1_400;
/** What container images need from a real server. Their writable layer cannot be on an overlay, which the root folder is. */
const FOR_IMAGES = [
  '--capability=CAP_NET_ADMIN',
  '--system-call-filter=@keyring',
  '--bind=/mnt/apps:/var/lib/mycelium-mesh',
];

export type Computer = ReturnType<typeof computerOf>;

function computerOf(name: string, { address, disk, inside, plug }: LabServer, debian: string) {
  let system;
  const running = (): System => {
    if (system === undefined) throw new Error(`${name} is off.`);
    return system;
  };
  const computer = {
    name,
    address,
    disk,
    /** What to put before a command of this machine so that it runs in its network. */
    inside,
    get isOn() {
      return system !== undefined;
    },
    get root() {
      return running().root;
    },
    sh: (line, options?) => running().sh(line, options),
    ok: (line, options?) => running().ok(line, options),
    spawn: (program, ...args) => running().spawn(program, ...args),
    async powerOn() {
      plug(true);
      const options = {
        packages: PACKAGES,
        keptIn: disk,
        network: inside.at(-1),
        flags: FOR_IMAGES,
      };
      system = await boot(name, address, options);
    },
    /** Nobody hears its connections end. */
    async powerOff() {
      const ending = system;
      system = undefined;
      plug(false);
      await ending?.[Symbol.asyncDispose]();
    },
    /** With an empty disk and the Debian package. */
    async unbox() {
      for (const one of readdirSync(disk)) rmSync(join(disk, one), { recursive: true });
      mkdirSync(join(disk, 'apps'));
      await computer.powerOn();
      appendFileSync(join(computer.root, 'etc/hosts'), `\n127.0.1.1 ${name}\n`);
      await computer.install();
    },
    async install() {
      copyFileSync(debian, join(computer.root, 'root/mesh.deb'));
      return computer.ok(
        'apt-get install -y --no-install-recommends --reinstall ./mesh.deb 2>&1 && rm mesh.deb',
      );
    },
  };
  return computer;
}

/** All are off at first. `debian`: the file of the package. */
export function openSystems(names: readonly string[], debian: string) {
  const lab = openLab(names.length, { diskMb: DISK_MB });
  const all = names.map((name, at) => computerOf(name, lab.machines[at], debian));
  return {
    all,
    async [Symbol.asyncDispose]() {
      await Promise.all(all.map((one) => one.powerOff()));
      await lab[Symbol.asyncDispose]();
    },
  };
}
