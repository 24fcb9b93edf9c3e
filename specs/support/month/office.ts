/** An office as the manual sets it up: three servers, one more in its box, a laptop, and the world outside. */
import {
  appendFileSync,
  copyFileSync,
  mkdirSync,
  readFileSync,
  renameSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { execa } from 'execa';
import { theAuthority } from '../../runtime/edge/edge-certificates.ts';
import { startPebble, trustAcme } from '../laptop/acme.ts';
import { MOVED_CLOCK, PUBLIC, writeProject } from './apps.ts';
import { pollUntil } from './poll-until.ts';
import { openSystems, type Computer } from './systems.ts';
import { controlOf } from './truth.ts';

const OUTSIDE = fileURLToPath(new URL('outside.ts', import.meta.url));
const OLD_STATE = fileURLToPath(new URL('../../compat/2dbe2e91/state.tar.gz', import.meta.url));
const NAMES = ['alpha', 'beta', 'gamma'];
const SETTINGS = '/etc/mycelium-mesh/mesh.toml';
export const INSTALL = `mesh service install --config ${SETTINGS}`;
/** On the laptop. */
export const PROJECT = '/srv/office';
export const PASSPHRASE = 'a month in an office';
/** Of the first certificates for visitors. */
const VALID_SECONDS = 18 * 3_600;
/** Everybody has a login on the laptop, and the pipeline too. */
const USERS = {
  ada: '--app site --app wiki',
  bob: '--app web --look',
  ci: '--app web --app chat',
};

/** Images need what systemd-nspawn withholds: access to the tun device, and a /proc with nothing mounted over it. */
const FOR_IMAGES = `ExecStartPre=/bin/sh -c 'chmod 666 /dev/net/tun; mountpoint -q /run/proc || mount --mkdir -t proc proc /run/proc'\n`;

export type Office = ReturnType<typeof openOffice>;

/** `debian`, `actors`: the built packages. `note` hears all that is typed. */
export function openOffice(debian: string, actors: string, note: (line: string) => void) {
  const stack = new AsyncDisposableStack();
  const { all } = stack.use(openSystems([...NAMES, 'delta', 'laptop'], debian));
  const [alpha, , , spare, laptop] = all;
  const members = new Map(NAMES.map((name, at) => [name, all[at]]));
  const outsideAt = `${laptop.address}:8025`;
  const roots: string[] = [];
  let [pebble, outside] = [];
  let asked = Promise.resolve();
  stack.defer(async () => {
    outside?.kill('SIGKILL');
    await pebble?.[Symbol.asyncDispose]();
  });

  const office = {
    members,
    spare,
    laptop,
    /** Machines that are on, and whose mesh does not serve yet. */
    starting: new Set<Computer>(),
    /** Machines that the balancer leaves out. */
    away: new Set<Computer>(),
    hoursAhead: 0,
    vault: `vault@${laptop.address}:backups`,
    serving: () => [...members.values()].filter((one) => !office.away.has(one)),

    /** Changes what the world outside is told; resolves to what it has seen. */
    tell(message = {}) {
      asked = asked.then(async () => {
        const [seen] = await Promise.all([outside.getOneMessage(), outside.sendMessage(message)]);
        return seen;
      });
      return asked;
    },
    balance: () => office.tell({ addresses: office.serving().map(({ address }) => address) }),

    /** A line of shell on that machine. */
    on(server: Computer, line: string, input = '') {
      note(`${server.name}$ ${line}`);
      return server.ok(line, { input });
    },
    /** A command of `mesh` from the laptop to that machine; never rejects. */
    try(server: Computer, line: string, { user = 'root', input = '' } = {}) {
      const typed = `${user === 'ci' ? 'CI=true ' : ''}mesh --host root@${server.address} ${line}`;
      note(`${user}@laptop$ ${typed}`);
      return laptop.sh(`cd ${PROJECT}; ${typed}`, { user, input });
    },
    /** The same; what it prints. Throws where it fails. */
    async mesh(server: Computer, line: string, options?) {
      const { exitCode, stdout, stderr } = await office.try(server, line, options);
      if (exitCode !== 0)
        throw new Error(`mesh ${line} exited with ${exitCode}: ${stdout}${stderr}`);
      return stdout;
    },

    /** The last lines of each machine that is on. */
    async logs() {
      const line = 'journalctl -u mesh -n 40 --no-pager | grep -v \'"level":"info"\' | cut -c -500';
      const on = [...new Set([...members.values(), office.spare])].filter(({ isOn }) => isOn);
      return (await Promise.all(on.map((one) => one.sh(line))))
        .map(({ stdout }) => stdout)
        .join('\n');
    },

    /** The authority begins anew, and knows no account any more. */
    async newAuthority(validSeconds?: number) {
      await pebble?.[Symbol.asyncDispose]();
      pebble = await startPebble(laptop, office.serving()[0].address, validSeconds);
      roots.push(readFileSync(join(laptop.root, pebble.root), 'utf8'));
      await office.tell({ roots });
    },
    /** What a visitor who trusts the last authority alone gets from that machine. Throws where that fails. */
    visit: ({ address }: Computer, app: string, path = '/', method = 'GET') =>
      laptop.ok(
        `curl -sSf -m 120 -X ${method} --cacert ${pebble.root} --connect-to ::${address}: 'https://${app}.example.com${path}'`,
      ),
    async allHaveCertificates() {
      for (const server of office.serving())
        for (const app of PUBLIC)
          await pollUntil(
            () => office.visit(server, app, '/.well-known/mesh-health').then(() => true),
            `${server.name} shows a certificate for ${app}`,
          );
    },

    setClock({ root }: Computer) {
      // Programs read it at any time.
      writeFileSync(join(root, 'etc/clock'), `+${office.hoursAhead}h\n`);
      renameSync(join(root, 'etc/clock'), join(root, 'etc/faketimerc'));
    },
    /** A server with the package, its settings, a login for the laptop and one at the vault. No mesh runs yet. */
    async prepare(server: Computer) {
      await server.unbox();
      const { root, address } = server;
      trustAcme(server, theAuthority().root);
      office.setClock(server);
      const variables = Object.entries(MOVED_CLOCK).map(
        (pair) => `Environment=${pair.join('=')}\n`,
      );
      writeFileSync(
        join(root, 'etc/systemd/system/mesh.service.d/month.conf'),
        `[Service]\n${variables.join('')}${FOR_IMAGES}`,
      );
      appendFileSync(
        join(root, SETTINGS),
        `direct_services = ["db", "cache"]\nlisten = [":80", ":443"]\nacme_email = "me@example.com"\nacme_directory = "${pebble.directoryUrl}"\n`,
      );
      const key = await server.ok(
        `ssh-keygen -q -t ed25519 -N "" -f .ssh/id_ed25519; cat >> .ssh/authorized_keys
        ssh-keyscan -t ed25519 ${laptop.address} > .ssh/known_hosts; cat .ssh/id_ed25519.pub`,
        { input: await laptop.ok('cat .ssh/id_ed25519.pub; echo') },
      );
      await laptop.ok('cat >> .ssh/authorized_keys', { user: 'vault', input: `${key}\n` });
      await laptop.ok(`ssh-keyscan -t ed25519 ${address} >> /etc/ssh/ssh_known_hosts`);
    },
    /** `printed`: the command that `mesh invite` or `mesh node replace` has printed. */
    join(server: Computer, printed: string) {
      const [, invitation, more] = /^mesh up --join (\S+)(.*)/m.exec(printed);
      return office.on(server, `${INSTALL} --join -${more}`, invitation);
    },
    /** Who may still come in can do that there, too. */
    async letIn(server: Computer) {
      for (const { name } of JSON.parse(await office.on(server, 'mesh access ls --json')))
        await office.on(server, `mesh access set ${name}`);
    },
    /** A night is three minutes. A backup is whole or it fails, as when a busy machine does not answer in time. */
    backUpEachNight(server: Computer) {
      const line = `backup ${office.vault} --schedule "*/3 * * * *"`;
      const backUp = () => office.mesh(server, line, { input: PASSPHRASE }).then(() => true);
      return pollUntil(backUp, 'a first backup');
    },

    /** Until each machine says that all machines and apps are well. */
    async allWell(servers = office.serving()) {
      const isWell = async (server: Computer): Promise<boolean> => {
        const control = controlOf(server);
        const [others, apps] = await Promise.all([control.machines(), control.apps()]);
        const problems = [
          ...others.flatMap(({ name, state, isVoter, problems }) =>
            state === 'alive' && (isVoter || others.length === 1)
              ? problems
              : [`${name} is ${state}`],
          ),
          ...apps
            // The only run of the audit is the one that dies with its server.
            .filter(({ app, state }) => app !== 'audit' || state !== 'failed')
            .filter(({ state }) => state !== 'running' && state !== 'scheduled')
            .map(({ app, state, why }) => `${app} is ${state}: ${why}`),
        ];
        if (problems.length > 0) throw new Error(problems.join('; '));
        return true;
      };
      for (const server of servers)
        await pollUntil(() => isWell(server), `all is well on ${server.name}`);
    },

    async unpack() {
      await laptop.unbox();
      for (const user of ['root', 'vault', ...Object.keys(USERS)]) {
        if (user !== 'root') await laptop.ok(`useradd --create-home ${user}`);
        await laptop.ok('mkdir -p .ssh; ssh-keygen -q -t ed25519 -N "" -f .ssh/id_ed25519', {
          user,
        });
      }
      mkdirSync(join(laptop.root, PROJECT));
      await writeProject(join(laptop.root, PROJECT), outsideAt, actors);
      const [ip, ...args] = [...laptop.inside, process.execPath, OUTSIDE, outsideAt];
      outside = execa(ip, args, { ipc: true, stderr: 'inherit', reject: false });
      await office.newAuthority(VALID_SECONDS);
      await Promise.all(office.serving().map(office.prepare));
    },

    /** The first server has been in use with an earlier release. Its `shop` stays. */
    async upgradeAndJoin() {
      copyFileSync(OLD_STATE, join(alpha.root, 'root/state.tar.gz'));
      await alpha.ok(
        'tar xzf state.tar.gz --exclude home/coordinator; mv state/home /var/lib/mesh',
      );
      await office.on(alpha, INSTALL);
      await office.allWell([alpha]);
      await office.on(alpha, 'mesh rm hello; mesh rm bank');
      await office.on(alpha, `${INSTALL} --address ${alpha.address}`);
      for (const server of office.serving().slice(1))
        await office.join(server, await office.on(alpha, 'mesh invite'));
      await office.allWell();
    },

    async apply() {
      await office.tell({ passwords: ['first'] });
      await office.mesh(alpha, `notify add http://${outsideAt}/hook`);
      await office.mesh(alpha, 'secret set web MAIL_PASSWORD', { input: 'first' });
      await office.mesh(alpha, 'apply');
      await office.allHaveCertificates();
      await office.balance();
    },

    async addPeople() {
      for (const [name, permissions] of Object.entries(USERS))
        await office.mesh(
          alpha,
          `access add /home/${name}/.ssh/id_ed25519.pub --name ${name} ${permissions}`,
        );
      for (const server of office.serving().slice(1)) {
        await pollUntil(
          async () => (await server.ok('mesh access ls')).includes('ci'),
          'people are known',
        );
        await office.letIn(server);
      }
    },
    [Symbol.asyncDispose]: () => stack.disposeAsync(),
  };
  return office;
}
