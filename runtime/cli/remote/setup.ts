/**
 * `mesh --host USER@SERVER setup`: installs this release on a server and starts it. It is safe to
 * rerun, even after an interruption.
 */
import { createReadStream, mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { connect } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { Transform } from 'node:stream';
import { text as textOf } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { shellWord } from '../../../machines/kernel/shell-word.ts';
import { VERSION } from '../../system/version.ts';
import type { Invocation, Run } from '../command.ts';
import { cliError } from '../errors.ts';
import { text } from '../option-values.ts';
import { quoted } from '../output/format.ts';
import type { Output } from '../output/output.ts';
import { createByteProgress } from '../output/progress.ts';
import { fetchPinned, writeRelease, type Platform } from '../release/archive.ts';
import { SETTING_OPTIONS } from '../serving-options.ts';
import { LOOK, factsIn, type ServerFacts } from './setup-look.ts';
import {
  applyScript,
  planSetup,
  type Sent,
  type SetupPlan,
  type SetupOptions,
} from './setup-plan.ts';
import { checkFlags, type SettingValue } from './setup-settings.ts';
import { PINNED_NPM, isFromDistribution, toolsIn, type Tool } from './setup-tools.ts';
import { sshSettings, startSsh, type SshOptions } from './ssh.ts';

/** The upload directory, relative to the login user's home directory. */
const INBOX = '.cache/mycelium-mesh';
/** A firewall that drops packets never responds, so the port check needs a timeout. */
const CONNECT_MS = 5_000;

export const run: Run = async (invocation) => {
  const { options, out } = invocation;
  const host = text(options['host']);
  if (host === undefined)
    throw cliError('MESH_ERR_CLI_USAGE', 'Specify the server: mesh --host USER@SERVER setup.', {
      hint: 'Or run this on the server itself: sudo mesh service install --listen :80 --listen :443 --email YOU@EXAMPLE.COM',
    });
  const wish = wishOf(invocation, host);
  out.note(`Inspecting ${host}.`);
  const facts = await look(host);
  const isPlan = options['plan'] === true;
  let plan = planSetup(facts, wish);
  const canOffer = !isPlan && !out.json && wish.canAsk && plan.changes.length > 0;
  if (canOffer && plan.offered.length > 0 && (await accepts(host, plan.offered)))
    plan = planSetup(facts, { ...wish, tools: plan.offered });
  const { changes, notes } = plan;
  const result = { host, version: VERSION, changes: changes.map(([what, how]) => ({ what, how })) };
  if (changes.length > 0) {
    out.note(`${host}: ${facts.name}. ${isPlan ? 'Setup would make' : 'Making'} these changes:`);
    const width = Math.max(...changes.map(([what]) => what.length));
    for (const [what, how] of changes) out.note(`  ${what.padEnd(width)}  ${how}`);
  }
  if (changes.length > 0 || wish.tools !== undefined) for (const note of notes) out.note(note);
  if (plan.offered.length > 0 && !canOffer)
    out.note(`${offerText(host, plan.offered)}To install them, add: --install all`);
  if (isPlan || changes.length === 0) {
    out.data(result, () =>
      changes.length === 0 ? `${host} has mesh ${VERSION}, set up as it should be.` : '',
    );
    if (changes.length === 0) await sayNext(host, plan, wish, out);
    return;
  }
  await apply(host, plan, facts, out);
  await checkTools(host, plan.tools);
  out.data(result, () => `${host} has mesh ${VERSION} now.`);
  await sayNext(host, plan, wish, out);
};

const offerText = (host: string, tools: readonly Tool[]): string =>
  `These optional tools are missing on ${host}:\n${tools.map(({ name, purpose }) => `  ${name} ${purpose}\n`).join('')}`;

/** Asks whether to install the tools. The end of input means no. */
async function accepts(host: string, tools: readonly Tool[]): Promise<boolean> {
  process.stderr.write(`${offerText(host, tools)}Install them? [Y/n] `);
  const lines = createInterface({ input: process.stdin, terminal: false });
  const { value = 'no' } = (await lines[Symbol.asyncIterator]().next()) as { value?: string };
  lines.close();
  return /^\s*(?:y|yes)?\s*$/i.test(value);
}

/** Throws MESH_ERR_CLI_SETUP if one of the tools is still missing. */
async function checkTools(host: string, tools: readonly Tool[]): Promise<void> {
  if (tools.length === 0) return;
  const { missingTools } = await look(host);
  const names = tools.filter((tool) => missingTools.includes(tool)).map(({ name }) => name);
  if (names.length === 0) return;
  throw cliError(
    'MESH_ERR_CLI_SETUP',
    `The mesh is set up on ${host}, but these optional tools could not be installed: ${names.join(', ')}.`,
    {
      hint: 'See the output above. If you need them, install them on the server yourself, or fix its package sources and run setup again.',
    },
  );
}

function wishOf({ options }: Invocation, host: string): SetupOptions {
  const values: Record<string, SettingValue> = {};
  for (const { flags, isList } of SETTING_OPTIONS) {
    const [, name = ''] = /--([\w-]+)/.exec(flags) ?? [];
    const value = options[name.replace(/-(\w)/g, (_, letter: string) => letter.toUpperCase())];
    if (typeof value !== 'string') continue;
    const key = name === 'email' ? 'acme_email' : name.replaceAll('-', '_');
    values[key] =
      isList === true ? value.split(',') : /^\d{1,15}$/.test(value) ? Number(value) : value;
  }
  // Validate the flags first, so that errors name the option instead of the configuration key.
  checkFlags(options);
  const isBehindProxy = options['behindProxy'] === true;
  if (isBehindProxy && ('listen' in values || 'acme_email' in values))
    throw cliError(
      'MESH_ERR_CLI_USAGE',
      'You cannot combine --behind-proxy with --listen or --email. Behind another web server, the mesh has no public ports or certificates.',
    );
  const install = text(options['install']);
  return {
    ...(install !== undefined && { tools: toolsIn(install) }),
    host,
    version: VERSION,
    values,
    isBehindProxy,
    isReplaced: options['replace'] === true,
    hasService: options['withoutService'] !== true,
    canAsk: options['plan'] === true || (process.stdin.isTTY && process.stderr.isTTY),
  };
}

/**
 * Runs a remote command with `input` as its stdin and returns its stdout. Throws MESH_ERR_CLI_SETUP
 * if it fails.
 */
async function ask(host: string, command: string, input: string | Buffer = ''): Promise<string> {
  const { child, ended } = await startSsh(host, `sh -c ${quoted(command)}`, {
    stdio: ['pipe', 'pipe'],
  });
  // The command may exit without reading all of its input.
  child.stdin?.on('error', () => undefined).end(input);
  const given = child.stdout === null ? '' : await textOf(child.stdout);
  const status = await ended;
  if (status === 0) return given;
  throw cliError('MESH_ERR_CLI_SETUP', `A command on ${host} failed with exit code ${status}.`, {
    hint: 'See the output above. Completed steps are kept, so run setup again to finish.',
  });
}

/** Returns the one line that a remote command prints, without the output of the login shell. */
async function valueOf(host: string, command: string): Promise<string> {
  const given = await ask(host, `value=$(${command}) && echo && echo "mesh-value=$value"`);
  return /^mesh-value=(.*)$/m.exec(given)?.[1] ?? '';
}

/**
 * Gathers facts about the server. Uses passwordless sudo if available, because root can see more.
 */
async function look(host: string): Promise<ServerFacts> {
  const nowS = Date.now() / 1_000;
  const answer = await ask(
    host,
    'if [ "$(id -u)" != 0 ] && sudo -n true 2>/dev/null; then exec sudo -n sh -s; else exec sh -s; fi',
    LOOK,
  );
  return factsIn(answer, host, nowS);
}

async function apply(
  host: string,
  plan: SetupPlan,
  facts: ServerFacts,
  out: Output,
): Promise<void> {
  const home = await valueOf(host, `umask 077; mkdir -p ${INBOX} && cd ${INBOX} && pwd -P`);
  const sent = plan.platform === null ? null : await sendRelease(host, home, plan.platform, out);
  const npm = plan.tools.every(isFromDistribution) ? null : await sendNpm(host, home, out);
  const isQuiet = out.progress === 'quiet';
  const script = join(home, 'setup.sh');
  await ask(host, `cat > ${quoted(script)}`, applyScript(plan, facts, { sent, npm, isQuiet }));
  if (facts.root === 'password') {
    out.note(`sudo on ${host} needs your password for that server.`);
    await inTerminal(host, `sudo sh ${quoted(script)}`);
  } else await ask(host, `${facts.root === 'is' ? '' : 'sudo -n '}sh ${quoted(script)}`);
}

async function inTerminal(host: string, command: string): Promise<void> {
  const options: SshOptions = { isTerminal: true };
  const { ended } = await startSsh(host, command, options);
  const status = await ended;
  if (status !== 0)
    throw cliError('MESH_ERR_CLI_SETUP', `Setting up ${host} failed with exit code ${status}.`, {
      hint: 'See the output above. Completed steps are kept, so run setup again to finish.',
    });
}

/** Downloads npm here, where a registry is known to be reachable, and returns its remote path. */
async function sendNpm(host: string, folder: string, out: Output): Promise<string> {
  const here = mkdtempSync(join(tmpdir(), 'mesh-npm-'));
  try {
    out.note(`Sending ${PINNED_NPM.name} to ${host}.`);
    const tarball = readFileSync(await fetchPinned(PINNED_NPM, PINNED_NPM.name, here));
    const file = join(folder, 'npm.tar.gz');
    await ask(host, `cat > ${quoted(file)}`, tarball);
    return file;
  } finally {
    rmSync(here, { recursive: true, force: true });
  }
}

/** Uploads the release, resuming the upload of an interrupted setup. */
async function sendRelease(
  host: string,
  folder: string,
  platform: Platform,
  out: Output,
): Promise<Sent> {
  const here = mkdtempSync(join(tmpdir(), 'mesh-release-'));
  try {
    const archive = join(here, 'release.tar.gz');
    out.note(`Packaging mesh ${VERSION} for ${platform}.`);
    const { digest, bytes: total } = await writeRelease({ platform, to: archive });
    const release = `mycelium-mesh-${VERSION}-${digest.slice(0, 8)}`;
    const file = join(folder, `${release}.tar.gz`);
    const there = Number(await valueOf(host, `cat ${quoted(file)} 2>/dev/null | wc -c`));
    const start = there <= total ? there : 0;
    if (start === total) return { file, sha256: digest, release };
    const progress = createByteProgress(out, `Sending the release to ${host}`);
    let done = start;
    const count = new Transform({
      transform(bytes: Buffer, _, next) {
        progress.onProgress((done += bytes.length), total);
        next(null, bytes);
      },
    });
    const command = `cat ${start === 0 ? '>' : '>>'} ${quoted(file)}`;
    const { child, ended } = await startSsh(host, `sh -c ${quoted(command)}`, {
      stdio: ['pipe', 'pipe'],
    });
    // Discard any banner from the login shell.
    child.stdout?.resume();
    if (child.stdin !== null)
      await pipeline(createReadStream(archive, { start }), count, child.stdin).catch(() => {
        // ssh reports why the connection closed.
      });
    progress.end();
    const status = await ended;
    if (status !== 0 || done !== total)
      throw cliError(
        'MESH_ERR_CLI_SETUP',
        `Sending the release to ${host} failed after ${done} bytes.`,
        {
          hint: 'Run setup again to resume the upload.',
        },
      );
    return { file, sha256: digest, release };
  } finally {
    rmSync(here, { recursive: true, force: true });
  }
}

/** The address that ssh resolves the host to. */
const addressOf = async (host: string): Promise<string> =>
  (await sshSettings(host)).get('hostname') ?? host;

const isOpen = (host: string, port: number): Promise<boolean> =>
  new Promise((resolve) => {
    const socket = connect({ host, port, timeout: CONNECT_MS });
    const end = (isOpen: boolean) => () => (socket.destroy(), resolve(isOpen));
    socket.on('connect', end(true)).on('timeout', end(false)).on('error', end(false));
  });

async function sayNext(
  host: string,
  { result, service }: SetupPlan,
  wish: SetupOptions,
  out: Output,
): Promise<void> {
  if (!wish.hasService && service === null) {
    out.note(
      'Run this on the server as root, now and at each boot: mesh up --config /etc/mycelium-mesh/mesh.toml',
    );
    return;
  }
  const address = await addressOf(host);
  const ports = (result.edge.listen ?? []).map(({ port }) => port);
  const closed: number[] = [];
  for (const port of ports) if (!(await isOpen(address, port))) closed.push(port);
  if (closed.length > 0)
    out.note(
      `Port ${closed.join(' and ')} of ${address} cannot be reached from here. Check the server's firewall (for example, \`ufw allow ${closed.join(',')}/tcp\`) and your hosting provider's firewall.`,
    );
  if (wish.isBehindProxy) out.note(nginxText(result.port));
  out.note(
    `Point your app's DNS record to ${address}, then deploy a local directory:\n  mesh --host ${shellWord(host)} run shop ./shop --host shop.example.com`,
  );
}

export const nginxText = (port: number): string =>
  `For nginx, add this to a file such as /etc/nginx/conf.d/shop.conf:
  server {
    listen 80;
    server_name shop.example.com;
    client_max_body_size 0;
    location / {
      proxy_pass http://127.0.0.1:${port};
      proxy_http_version 1.1;
      proxy_request_buffering off;
      proxy_buffering off;
      proxy_read_timeout 1h;
      proxy_set_header Host $http_host;
      proxy_set_header X-Forwarded-For $remote_addr;
      proxy_set_header X-Forwarded-Proto $scheme;
      proxy_set_header Upgrade $http_upgrade;
      proxy_set_header Connection upgrade;
    }
  }`;
