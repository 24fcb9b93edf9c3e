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
import { text as readText } from 'node:stream/consumers';
import { pipeline } from 'node:stream/promises';
import { shellWord } from '../../../../machines/kernel/shell-word.ts';
import { VERSION } from '../../../system/version.ts';
import type { Invocation, Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { text } from '../../../library/commands/option-values.ts';
import { quoted } from '../../../library/commands/output/format.ts';
import type { Output } from '../../../library/commands/output/output.ts';
import { createByteProgress } from '../../output/progress.ts';
import { fetchPinned, writeRelease, type Platform } from '../../release/archive.ts';
import { flagOf, keyOf, SETTING_OPTIONS } from '../../serving-options.ts';
import { FACTS_SCRIPT, parseFacts, type ServerFacts } from './facts.ts';
import { applyScript, planSetup, type Sent, type SetupPlan, type SetupOptions } from './plan.ts';
import { checkFlags, type SettingValue } from './settings.ts';
import { PINNED_NPM, isDefault, isFromDistribution, parseTools, type Tool } from './tools.ts';
import { sshSettings, startSsh, type SshOptions } from '../../remote/ssh.ts';

/** The upload directory, relative to the login user's home directory. */
const UPLOAD_FOLDER = '.cache/mycelium-mesh';
/** A firewall that drops packets never responds, so the port check needs a timeout. */
const CONNECT_MS = 5_000;

export const run: Run = async (invocation) => {
  const { options, out } = invocation;
  const host = text(options['host']);
  if (host === undefined)
    throw cliError('MESH_ERR_CLI_USAGE', 'Specify the server: mesh --host USER@SERVER setup.', {
      hint: 'Or run this on the server itself: sudo mesh service install --listen :80 --listen :443 --email YOU@EXAMPLE.COM',
    });
  const setup = setupOptionsOf(invocation, host);
  out.note(`Inspecting ${host}.`);
  const facts = await gatherFacts(host);
  const isPlan = options['plan'] === true;
  let plan = planSetup(facts, setup);
  const canOffer = !isPlan && !out.json && setup.canPrompt && plan.changes.length > 0;
  if (canOffer && plan.offered.length > 0 && (await confirmInstall(host, plan.offered)))
    plan = planSetup(facts, { ...setup, tools: plan.offered });
  const { changes, notes } = plan;
  const result = { host, version: VERSION, changes: changes.map(([what, how]) => ({ what, how })) };
  if (changes.length > 0) {
    out.note(`${host}: ${facts.name}. ${isPlan ? 'Setup would make' : 'Making'} these changes:`);
    const width = Math.max(...changes.map(([what]) => what.length));
    for (const [what, how] of changes) out.note(`  ${what.padEnd(width)}  ${how}`);
  }
  if (changes.length > 0 || setup.tools !== undefined) for (const note of notes) out.note(note);
  if (plan.offered.length > 0 && !canOffer)
    out.note(`${formatOffer(host, plan.offered)}To install them, add: --install all`);
  if (isPlan || changes.length === 0) {
    out.data(result, () =>
      changes.length === 0 ? `${host} has mesh ${VERSION}, set up as it should be.` : '',
    );
    if (changes.length === 0) await printNextSteps(host, plan, setup, out);
    return;
  }
  await apply(host, plan, facts, out);
  await checkTools(host, plan.tools, out);
  out.data(result, () => `${host} has mesh ${VERSION} now.`);
  await printNextSteps(host, plan, setup, out);
};

const formatOffer = (host: string, tools: readonly Tool[]): string =>
  `These optional tools are missing on ${host}:\n${tools.map(({ name, purpose }) => `  ${name} ${purpose}\n`).join('')}`;

/** Asks whether to install the tools. The end of input means no. */
async function confirmInstall(host: string, tools: readonly Tool[]): Promise<boolean> {
  process.stderr.write(`${formatOffer(host, tools)}Install them? [Y/n] `);
  const lines = createInterface({ input: process.stdin, terminal: false });
  const { value = 'no' } = (await lines[Symbol.asyncIterator]().next()) as { value?: string };
  lines.close();
  return /^\s*(?:y|yes)?\s*$/i.test(value);
}

/** Throws MESH_ERR_CLI_SETUP if a tool is still missing. The mesh itself refuses what needs a default one. */
async function checkTools(host: string, tools: readonly Tool[], out: Output): Promise<void> {
  if (tools.length === 0) return;
  const { missingTools } = await gatherFacts(host);
  const missing = tools.filter((tool) => missingTools.includes(tool));
  for (const { name, purpose } of missing.filter(isDefault))
    out.warn(`Could not install ${name} on ${host}, so install it yourself. It ${purpose}.`);
  const names = missing.filter((tool) => !isDefault(tool)).map(({ name }) => name);
  if (names.length === 0) return;
  throw cliError(
    'MESH_ERR_CLI_SETUP',
    `The mesh is set up on ${host}, but these optional tools could not be installed: ${names.join(', ')}.`,
    {
      hint: 'See the output above. If you need them, install them on the server yourself, or fix its package sources and run setup again.',
    },
  );
}

function setupOptionsOf({ options }: Invocation, host: string): SetupOptions {
  const values: Record<string, SettingValue> = {};
  for (const { flags, isList } of SETTING_OPTIONS) {
    const name = flagOf(flags);
    const value = options[keyOf(name)];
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
    ...(install !== undefined && { tools: parseTools(install) }),
    host,
    version: VERSION,
    values,
    isBehindProxy,
    isReplaced: options['replace'] === true,
    hasService: options['withoutService'] !== true,
    canPrompt: options['plan'] === true || (process.stdin.isTTY && process.stderr.isTTY),
  };
}

/**
 * Runs a remote command with `input` as its stdin and returns its stdout. Throws MESH_ERR_CLI_SETUP
 * if it fails.
 */
async function runRemote(
  host: string,
  command: string,
  input: string | Buffer = '',
): Promise<string> {
  const { child, ended } = await startSsh(host, `sh -c ${quoted(command)}`, {
    stdio: ['pipe', 'pipe'],
  });
  // The command may exit without reading all of its input.
  child.stdin?.on('error', () => undefined).end(input);
  const given = child.stdout === null ? '' : await readText(child.stdout);
  const status = await ended;
  if (status === 0) return given;
  throw cliError('MESH_ERR_CLI_SETUP', `A command on ${host} failed with exit code ${status}.`, {
    hint: 'See the output above. Completed steps are kept, so run setup again to finish.',
  });
}

/** Returns the one line that a remote command prints, without the output of the login shell. */
async function readRemoteLine(host: string, command: string): Promise<string> {
  const given = await runRemote(host, `value=$(${command}) && echo && echo "mesh-value=$value"`);
  return /^mesh-value=(.*)$/m.exec(given)?.[1] ?? '';
}

/**
 * Gathers facts about the server. Uses passwordless sudo if available, because root can see more.
 */
async function gatherFacts(host: string): Promise<ServerFacts> {
  const nowS = Date.now() / 1_000;
  const output = await runRemote(
    host,
    'if [ "$(id -u)" != 0 ] && sudo -n true 2>/dev/null; then exec sudo -n sh -s; else exec sh -s; fi',
    FACTS_SCRIPT,
  );
  return parseFacts(output, host, nowS);
}

async function apply(
  host: string,
  plan: SetupPlan,
  facts: ServerFacts,
  out: Output,
): Promise<void> {
  const home = await readRemoteLine(
    host,
    `umask 077; mkdir -p ${UPLOAD_FOLDER} && cd ${UPLOAD_FOLDER} && pwd -P`,
  );
  const sent = plan.platform === null ? null : await sendRelease(host, home, plan.platform, out);
  const npm = plan.tools.every(isFromDistribution) ? null : await sendNpm(host, home, out);
  const isQuiet = out.progress === 'quiet';
  const script = join(home, 'setup.sh');
  await runRemote(
    host,
    `cat > ${quoted(script)}`,
    applyScript(plan, facts, { sent, npm, isQuiet }),
  );
  if (facts.root === 'password') {
    out.note(`sudo on ${host} needs your password for that server.`);
    await runInTerminal(host, `sudo sh ${quoted(script)}`);
  } else await runRemote(host, `${facts.root === 'is' ? '' : 'sudo -n '}sh ${quoted(script)}`);
}

async function runInTerminal(host: string, command: string): Promise<void> {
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
  const temp = mkdtempSync(join(tmpdir(), 'mesh-npm-'));
  try {
    out.note(`Sending ${PINNED_NPM.name} to ${host}.`);
    const tarball = readFileSync(await fetchPinned(PINNED_NPM, PINNED_NPM.name, temp));
    const file = join(folder, 'npm.tar.gz');
    await runRemote(host, `cat > ${quoted(file)}`, tarball);
    return file;
  } finally {
    rmSync(temp, { recursive: true, force: true });
  }
}

/** Uploads the release, resuming the upload of an interrupted setup. */
async function sendRelease(
  host: string,
  folder: string,
  platform: Platform,
  out: Output,
): Promise<Sent> {
  const temp = mkdtempSync(join(tmpdir(), 'mesh-release-'));
  try {
    const archive = join(temp, 'release.tar.gz');
    out.note(`Packaging mesh ${VERSION} for ${platform}.`);
    const { digest, bytes: total } = await writeRelease({ platform, to: archive });
    const release = `mycelium-mesh-${VERSION}-${digest.slice(0, 8)}`;
    const file = join(folder, `${release}.tar.gz`);
    const uploadedBytes = Number(
      await readRemoteLine(host, `cat ${quoted(file)} 2>/dev/null | wc -c`),
    );
    const start = uploadedBytes <= total ? uploadedBytes : 0;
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
    rmSync(temp, { recursive: true, force: true });
  }
}

/** The address that ssh resolves the host to. */
const addressOf = async (host: string): Promise<string> =>
  (await sshSettings(host)).get('hostname') ?? host;

const isPortOpen = (host: string, port: number): Promise<boolean> =>
  new Promise((resolve) => {
    const socket = connect({ host, port, timeout: CONNECT_MS });
    const end = (isPortOpen: boolean) => () => (socket.destroy(), resolve(isPortOpen));
    socket.on('connect', end(true)).on('timeout', end(false)).on('error', end(false));
  });

async function printNextSteps(
  host: string,
  { result, service }: SetupPlan,
  setup: SetupOptions,
  out: Output,
): Promise<void> {
  if (!setup.hasService && service === null) {
    out.note(
      'Run this on the server as root, now and at each boot: mesh up --config /etc/mycelium-mesh/mesh.toml',
    );
    return;
  }
  const address = await addressOf(host);
  const ports = (result.edge.listen ?? []).map(({ port }) => port);
  const closed: number[] = [];
  for (const port of ports) if (!(await isPortOpen(address, port))) closed.push(port);
  if (closed.length > 0)
    out.note(
      `Port ${closed.join(' and ')} of ${address} cannot be reached from here. Check the server's firewall (for example, \`ufw allow ${closed.join(',')}/tcp\`) and your hosting provider's firewall.`,
    );
  if (setup.isBehindProxy) out.note(nginxConfig(result.port));
  out.note(
    `Point your app's DNS record to ${address}, then deploy a local directory:\n  mesh --host ${shellWord(host)} run shop ./shop --host shop.example.com`,
  );
}

export const nginxConfig = (port: number): string =>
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
      proxy_set_header X-Forwarded-Prefix "";
      proxy_set_header Upgrade $http_upgrade;
      proxy_set_header Connection upgrade;
    }
  }`;
