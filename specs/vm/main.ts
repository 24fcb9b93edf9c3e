/** `npm run vm`: tests the mesh on Debian servers in QEMU. See README.md in this folder. */
import { resolve } from 'node:path';
import { parseArgs } from 'node:util';
import { programOnPath } from '../../runtime/workload/process/program.ts';
import { writeApps } from './apps.ts';
import { Guest } from './guest.ts';
import { STEPS } from './steps.ts';

/** Debian 13 comes first, because its packages provide Ubuntu's profile for both. */
const RELEASES = ['trixie', 'bookworm'];
const PACKAGES = {
  'qemu-system-x86_64': 'qemu-system-x86',
  debootstrap: 'debootstrap',
  'mkfs.ext4': 'e2fsprogs',
  ssh: 'openssh-client',
  curl: 'curl',
  skopeo: 'skopeo',
  umoci: 'umoci',
};

function refuse(message: string): never {
  console.error(message);
  process.exit(2);
}

const { values, positionals } = parseArgs({
  allowPositionals: true,
  options: {
    release: { type: 'string', multiple: true, default: RELEASES },
    dir: { type: 'string', default: '/var/cache/mycelium-mesh-vm' },
    keep: { type: 'boolean' },
    resume: { type: 'boolean' },
  },
});
const known = Object.keys(STEPS);
const steps = positionals.length > 0 ? positionals : known;
if (!steps.every((step) => known.includes(step))) refuse(`The steps are: ${known.join(', ')}.`);
if (!values.release.every((release) => RELEASES.includes(release)))
  refuse(`The releases are: ${RELEASES.join(', ')}.`);
if (process.getuid?.() !== 0 || process.arch !== 'x64') refuse('The VM test needs root on x64.');
const missing = Object.entries(PACKAGES).filter(([program]) => programOnPath(program) === null);
if (missing.length > 0) refuse(`Run: apt-get install ${missing.map(([, name]) => name).join(' ')}`);

async function test(guest: Guest): Promise<void> {
  const how = guest.isAccelerated ? 'KVM' : 'software emulation';
  console.log(
    `${guest.release}: booting with ${how}. The console is in ${guest.file('console.log')}.`,
  );
  await guest.build();
  if (!values.resume) await guest.reset();
  await writeApps(guest.file('apps'), guest.file('root/bin/busybox'));
  await guest.start();
  for (const step of steps) {
    const beganMs = Date.now();
    const report = (verdict: string): void =>
      console.log(
        `${verdict} ${guest.release} ${step} (${Math.round((Date.now() - beganMs) / 1_000)} s)`,
      );
    try {
      await STEPS[step]?.(guest);
    } catch (error) {
      report('FAIL');
      throw error;
    }
    report('ok  ');
  }
}

const dir = resolve(values.dir);
if (steps.includes('ubuntu-profile')) await new Guest(dir, 'trixie').build();
for (const release of values.release) {
  const guest = new Guest(dir, release);
  const end = async (): Promise<void> => (values.keep ? undefined : guest.cutPower());
  const interrupt = (): void => void end().then(() => process.exit(130));
  process.once('SIGINT', interrupt).once('SIGTERM', interrupt);
  await test(guest).catch((error: unknown) => {
    console.error(error instanceof Error ? error.stack : error);
    process.exitCode = 1;
  });
  await end();
  process.off('SIGINT', interrupt).off('SIGTERM', interrupt);
}
