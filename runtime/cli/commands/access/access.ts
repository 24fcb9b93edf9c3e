/**
 * `mesh access`: manages users and their roles. The user list is authoritative; authorized_keys
 * lines only refer to it.
 */
import { readFileSync, statSync } from 'node:fs';
import { basename } from 'node:path';
import { isDeepStrictEqual } from 'node:util';
import { shellWord } from '../../../../machines/kernel/shell-word.ts';
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { isName } from '../../../../machines/kernel/ids.ts';
import { accessError } from '../../../mesh/access/errors.ts';
import { changeUsers, findUser, readUsers, type UserRecord } from '../../../mesh/access/users.ts';
import { formatPermissions, type User } from '../../../mesh/access/permissions.ts';
import { distrustSigners, trustSigner } from '../../../mesh/access/signers.ts';
import { fingerprintOf, sshKeysIn } from '../../../mesh/access/ssh-keys.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import { ensureHome, homePaths } from '../../../system/home.ts';
import { savedText } from '../../../system/saved-text.ts';
import { readPublicKey } from '../../../workload/spore/keys.fs.ts';
import { createTrustStore } from '../../../workload/spore/trust.fs.ts';
import type { Invocation, Run } from '../../command.ts';
import { appsSignedBy } from '../package/trust.ts';
import { cliError } from '../../errors.ts';
import { text } from '../../../library/commands/option-values.ts';
import type { Output } from '../../../library/commands/output/output.ts';
import { readStdin } from '../../stdin.ts';
import {
  parseKeyLines,
  formatKeyLine,
  readAuthorizedKeys,
  replaceLines,
  type KeyLine,
} from './authorized-keys.ts';
import { assertIsolated, isLimitedDeployer, isolationOf } from './isolation.ts';
import { serverAddress, findLogin, findProgram, type Login } from './login.ts';
import { replicateAccess } from './replicate.ts';

/** Enough for fifty keys of the longest type. */
const KEYS_BYTES_MAX = 256 * 1024;
/** Default file names, such as those of `ssh-keygen`, which do not identify a user. */
const DEFAULT_NAMES = /^(?:id[_-].*|key|keys|authorized_keys)$/;

interface GivenKeys {
  readonly keys: readonly string[];
  /** A key from `mesh keygen`. It signs packages but cannot be used to log in. */
  readonly signing: Uint8Array | null;
  readonly names: readonly string[];
}

async function keysOf(file: string): Promise<GivenKeys> {
  const isStdin = file === '-';
  const bytes = isStdin ? await readStdin(KEYS_BYTES_MAX) : readKeys(file);
  const source = isStdin ? 'Standard input' : file;
  // Decode leniently: the key itself is ASCII, even if its comment is not.
  const content = savedText(bytes, source, { isLenient: true });
  if (!isStdin && /BEGIN\s+PUBLIC\s+KEY/.test(content)) {
    const { name, publicKey } = readPublicKey(file);
    return { keys: [], signing: publicKey, names: [name] };
  }
  const found = sshKeysIn(content, source);
  const names = [isStdin ? '' : basename(file).replace(/\.(?:pub|keys|txt)$/, '')];
  return {
    keys: found.map(({ key }) => key),
    signing: null,
    names: [
      ...names.filter((name) => !DEFAULT_NAMES.test(name)),
      found[0]?.comment.split('@')[0] ?? '',
    ],
  };
}

function readKeys(file: string): Buffer {
  try {
    const stats = statSync(file);
    if (stats.isFile() && stats.size <= KEYS_BYTES_MAX) return readFileSync(file);
  } catch (cause) {
    throw cliError('MESH_ERR_CLI_INPUT', `Could not read ${file}.`, { cause });
  }
  throw accessError('MESH_ERR_ACCESS_KEY', `${file} is not a public key file.`);
}

/**
 * Returns the explicit name, or else the first valid candidate (`Alice` becomes alice;
 * `Alice Smith` is invalid).
 */
function nameFor(given: string | undefined, found: readonly string[]): string {
  const name = given ?? found.map((one) => one.toLowerCase().replaceAll(/[_.]/g, '-')).find(isName);
  if (name !== undefined && isName(name)) return name;
  throw cliError(
    'MESH_ERR_CLI_USAGE',
    given === undefined
      ? 'Could not derive a user name from the file name or the key. Add --name NAME.'
      : `"${given}" is not a valid name. Use lower-case letters, digits and inner hyphens.`,
  );
}

const listOf = (value: unknown): readonly string[] | undefined =>
  typeof value === 'string' ? [...new Set(value.split(','))] : undefined;

function appsOf({ options }: Invocation): readonly string[] | undefined {
  const apps = listOf(options['app']);
  const wrong = apps?.find((app) => !isName(app));
  if (wrong === undefined) return apps;
  throw cliError('MESH_ERR_CLI_USAGE', `--app "${wrong}" is not a valid app name.`);
}

/** Normalizes hosts the same way as `mesh run --host`, so that they can be compared. */
async function hostsOf(invocation: Invocation): Promise<readonly string[] | undefined> {
  if (invocation.options['host'] === undefined) return undefined;
  const { hostsOf: claimsOf } = await import('../app/run.ts');
  return (await claimsOf(invocation))?.map(({ host }) => host);
}

/** The mesh runs as the owner of its state directory, so sshd must run commands as that user. */
function assertOwnsHome(home: string): void {
  const { uid } = statSync(ensureHome(home).home);
  if (uid === process.geteuid?.()) return;
  throw accessError(
    'MESH_ERR_ACCESS_FILE',
    `This mesh runs as uid ${uid}, so only that user can manage its SSH keys.`,
    {
      hint: `Run the command as that user, either without sudo or with: sudo -u '#${uid}' mesh access …`,
    },
  );
}

/**
 * Rejects keys that are already in use. A key identifies one user, and sshd uses the first line
 * that matches it.
 */
function assertKeysUnused(
  { name, keys }: UserRecord,
  users: readonly UserRecord[],
  { user, file }: Login,
  home: string,
): void {
  const refusal = (key: string, why: string): Error =>
    accessError('MESH_ERR_ACCESS_KEY_TAKEN', `The key ${fingerprintOf(key)} ${why}.`);
  for (const other of users)
    for (const key of other.keys)
      if (other.name !== name && keys.includes(key)) throw refusal(key, `belongs to ${other.name}`);
  for (const { key, managed, line } of parseKeyLines(readAuthorizedKeys(file))) {
    if (!keys.includes(key) || (managed?.home === home && managed.name === name)) continue;
    const usage =
      managed === null
        ? `already logs in as ${user}`
        : `belongs to ${managed.name} in the mesh at ${managed.home}`;
    throw refusal(key, `${usage}: line ${line} of ${file}`);
  }
}

/** Replacing a deployer's key or taking an app away must always be possible. */
const isNewLimit = (known: User | undefined, updated: User): boolean =>
  isLimitedDeployer(updated) &&
  (known?.may !== 'deploy' || updated.apps?.some((app) => !known.apps?.includes(app)) === true);

/**
 * Stores the user record that `decide` returns, and writes an authorized_keys line for each of its
 * keys.
 */
async function saveUser(
  { home, out }: Invocation,
  name: string,
  decide: (known: UserRecord | undefined) => UserRecord,
): Promise<UserRecord> {
  assertOwnsHome(home);
  const [login, program, isolation] = await Promise.all([
    findLogin(),
    findProgram(),
    isolationOf(home),
  ]);
  let record: UserRecord | undefined;
  await changeUsers(
    home,
    (users) => {
      const known = users.find((one) => one.name === name);
      const updated = (record = decide(known));
      if (isNewLimit(known, updated)) assertIsolated(updated, isolation);
      assertKeysUnused(updated, users, login, home);
      return known === undefined
        ? [...users, updated]
        : users.map((one) => (one === known ? updated : one));
    },
    async () => {
      const lines = (record?.keys ?? []).map((key) => formatKeyLine(program, { home, name, key }));
      await replaceLines(login.file, { home, name }, lines);
    },
  );
  for (const problem of login.problems) out.warn(problem);
  return record as UserRecord;
}

const userView = ({ name, apps, may, hosts = [], since, keys }: UserRecord) => ({
  name,
  apps,
  may,
  hosts,
  since,
  keys: keys.map(fingerprintOf),
});

/** If two servers change the same user at once, the change that reaches the quorum first wins. */
async function replicateUser(invocation: Invocation, record: UserRecord): Promise<void> {
  await replicateAccess(invocation);
  const now = (await readUsers(invocation.home)).find(({ name }) => name === record.name);
  if (now !== undefined && isDeepStrictEqual(userView(now), userView(record))) return;
  throw accessError(
    'MESH_ERR_ACCESS_NOT_SHARED',
    `The change was not kept, because ${record.name} was changed elsewhere at the same time.`,
    { hint: 'Check the user with `mesh access ls`, and run the command again.' },
  );
}

export const add: Run = async (invocation) => {
  const { args, options, home, out } = invocation;
  const { keys, signing, names } = await keysOf(args['file'] ?? '');
  const name = nameFor(text(options['name']), names);
  const [apps, hosts] = [appsOf(invocation), await hostsOf(invocation)];
  if ((apps === undefined) !== (options['allApps'] === true))
    throw cliError('MESH_ERR_CLI_USAGE', 'Specify either --app APP or --all-apps.');
  const permissions: User = {
    name,
    apps: apps ?? null,
    may: options['look'] === true ? 'look' : 'deploy',
    ...(hosts && { hosts }),
  };
  const record = await saveUser(invocation, name, (known) => {
    const created = { ...permissions, since: new Date().toISOString(), keys, signers: [] };
    if (known === undefined) return created;
    const facts = (one: UserRecord): string =>
      JSON.stringify([one.apps, one.may, one.hosts ?? [], one.keys]);
    if (facts(known) === facts(created)) return known;
    throw accessError(
      'MESH_ERR_ACCESS_KNOWN',
      `User ${name} already exists and may ${formatPermissions(known)}${facts({ ...created, keys: known.keys }) === facts(known) ? ' with a different key' : ''}.`,
    );
  });
  if (signing !== null && record.may === 'deploy')
    for (const app of record.apps ?? [null]) await trustSigner(home, name, signing, app);
  await replicateUser(invocation, record);
  out.data(userView(record), () => name);
  out.note(`Added user ${name}, who may ${formatPermissions(record)}, and nothing else.`);
  if (signing !== null && record.may !== 'deploy')
    out.warn('Ignored the signing key, because a viewer cannot deploy packages.');
  else if (signing !== null)
    out.note('This key only signs packages. To log in, the user also needs an SSH key.');
  else if (record.may === 'deploy')
    out.note(
      `They can deploy from their computer with: mesh --host ${shellWord(await loginAddress())} run ${record.apps?.[0] ?? 'APP'} FOLDER`,
    );
  if ((await invocation.settings()).edge.pageHost !== undefined)
    out.note(`To create a dashboard login link, run: mesh access link ${name}`);
};

const loginAddress = async (): Promise<string> => `${(await findLogin()).user}@${serverAddress()}`;

/** Without options, this only rewrites the user's authorized_keys lines. */
export const set: Run = async (invocation) => {
  const { args, options, home, out } = invocation;
  const name = args['name'] ?? '';
  const [apps, hosts] = [appsOf(invocation), await hostsOf(invocation)];
  const isAll = options['allApps'] === true;
  const isViewer = options['look'] === true;
  const isDeployer = options['deploy'] === true;
  if ((isAll && apps !== undefined) || (isViewer && isDeployer))
    throw cliError(
      'MESH_ERR_CLI_USAGE',
      'You cannot combine --app with --all-apps, or --look with --deploy.',
    );
  const file = text(options['key']);
  const given = file === undefined ? undefined : await keysOf(file);
  let isReplaced = false;
  const record = await saveUser(invocation, name, (known) => {
    const before = findUser(known === undefined ? [] : [known], name);
    isReplaced =
      given !== undefined &&
      (given.signing !== null || before.keys.some((key) => !given.keys.includes(key)));
    return {
      ...before,
      ...(isAll ? { apps: null } : apps && { apps }),
      ...(isViewer && { may: 'look' }),
      ...(isDeployer && { may: 'deploy' }),
      ...(hosts && { hosts }),
      ...(given && { keys: given.keys }),
      // The old key may be stolen. A new `since` ends every session and login that it started.
      ...(isReplaced && { since: new Date().toISOString() }),
    };
  });
  const { removed, apps: signed } = await revokeTrust(
    home,
    record.signers,
    isReplaced ? null : record,
  );
  if (given?.signing && record.may === 'deploy')
    for (const app of record.apps ?? [null]) await trustSigner(home, name, given.signing, app);
  noteSigned(out, signed);
  await replicateUser(invocation, record);
  out.data(userView(record), () => name);
  out.note(`Updated user ${name}, who may ${formatPermissions(record)}, and nothing else.`);
  if (isReplaced)
    out.note(`Revoked the sessions, dashboard logins, passkeys and signing keys of ${name}.`);
  else if (removed.length > 0 && record.may === 'look')
    out.note(`Revoked the signing keys of ${name}.`);
  if (isReplaced) noteDeployed(out, name, await appsDeployedBy(home, name));
};

/** The apps whose history has a change by the user, or null if the mesh is not running. */
async function appsDeployedBy(home: string, name: string): Promise<readonly string[] | null> {
  try {
    return (await connectControl(home).apps())
      .filter(({ deployments }) => deployments.some(({ origin }) => origin?.by === name))
      .map(({ app }) => app);
  } catch (error) {
    if (codeOf(error) === 'MESH_ERR_CONTROL_UNREACHABLE') return null;
    throw error;
  }
}

function noteDeployed(out: Output, name: string, apps: readonly string[] | null): void {
  if (apps === null)
    out.note(
      `The mesh is not running, so the apps that ${name} deployed cannot be listed. After you start it, check: mesh history APP`,
    );
  else if (apps.length > 0)
    out.note(
      `${name} deployed or changed these apps, which may still run their code or use their variables. Review them, and rotate their secrets:\n` +
        apps.map((app) => `  mesh history ${app}`).join('\n'),
    );
}

/**
 * Stops trusting a user's signing keys. Returns the removed keys and the apps that run packages
 * signed with them.
 */
async function revokeTrust(home: string, signers: readonly string[], user: User | null) {
  const removed = await distrustSigners(home, signers, user);
  const left = await createTrustStore(homePaths(home).trust).list();
  const apps = removed.length === 0 ? [] : await appsSignedBy(removed, left, connectControl(home));
  return { removed, apps };
}

function noteSigned(out: Output, apps: readonly string[]): void {
  if (apps.length === 0) return;
  out.note(
    'These apps run packages that the user signed. They keep running, but cannot start again after they exit. Redeploy them, or ' +
      `stop them:\n${apps.map((app) => `  mesh stop ${app}`).join('\n')}`,
  );
}

type LoginState = 'ok' | 'missing' | 'edited' | 'open' | '-';

/** Checks that the user's keys can log in only through the lines that `mesh` wrote. */
function loginStateOf(
  { keys, name }: UserRecord,
  lines: readonly KeyLine[],
  home: string,
  program: readonly string[],
): LoginState {
  const states = keys.map((key): LoginState => {
    // sshd uses the first matching line.
    const first = lines.find((one) => one.key === key);
    if (first === undefined) return 'missing';
    if (first.managed?.home !== home || first.managed.name !== name) return 'open';
    return first.text === formatKeyLine(program, { home, name, key }) ? 'ok' : 'edited';
  });
  const worst = (['open', 'edited', 'missing', 'ok'] as const).find((one) => states.includes(one));
  return worst ?? '-';
}

const LOGIN_HINTS: { readonly [State in LoginState]?: string } = {
  missing: 'has no entry',
  edited: 'has an entry that differs from what this version of `mesh` writes',
  open: 'has an earlier entry that gives the key UNRESTRICTED access',
};

/** Names of removed users who still have lines in authorized_keys. */
const staleUserNames = (text: string, home: string, users: readonly UserRecord[]): string[] =>
  parseKeyLines(text).flatMap(({ managed }) =>
    managed?.home === home && !users.some(({ name }) => name === managed.name)
      ? [managed.name]
      : [],
  );

export const ls: Run = async ({ home, out }) => {
  const users = await readUsers(home);
  if (users.length === 0)
    out.note('There are no users yet. To grant access, run: mesh access add KEY.pub --app APP');
  const [login, program] = await Promise.all([findLogin(), findProgram()]);
  const text = readAuthorizedKeys(login.file);
  for (const name of new Set(staleUserNames(text, home, users)))
    out.note(
      `${login.file} still has an entry for the removed user ${name}. To remove it, run: mesh access rm ${name}`,
    );
  if (users.length === 0 && !out.json) return;
  const lines = parseKeyLines(text);
  const rows = users.map((one) => ({
    ...userView(one),
    login: loginStateOf(one, lines, home, program),
  }));
  const { table } = await import('../../../library/commands/output/table.ts');
  out.data(rows, (rows) =>
    table(
      ['name', 'may', 'apps', 'hosts', 'keys', 'login'],
      rows.map(({ name, may, apps, hosts, keys, login: state }) => [
        name,
        may,
        apps?.join(', ') ?? '(all)',
        hosts.join(', ') || '-',
        keys.length,
        state,
      ]),
    ),
  );
  for (const { name, login: state } of rows)
    if (LOGIN_HINTS[state] !== undefined)
      out.warn(
        `${name} ${LOGIN_HINTS[state]} in ${login.file}. Review the file, then run: mesh access set ${name}`,
      );
  for (const problem of login.problems) out.warn(problem);
};

export const rm: Run = async (invocation) => {
  const { args, home, out } = invocation;
  const name = args['name'] ?? '';
  assertOwnsHome(home);
  const login = await findLogin();
  let record: UserRecord | undefined;
  let failure: unknown;
  await changeUsers(
    home,
    (users) => {
      // The user may have been removed on another server, which cannot edit this server's
      // authorized_keys.
      const hasStaleLines = staleUserNames(readAuthorizedKeys(login.file), home, users).includes(
        name,
      );
      record = hasStaleLines ? undefined : findUser(users, name);
      return users.filter((one) => one !== record);
    },
    // Access is revoked at this point, even if the line cannot be removed.
    () =>
      replaceLines(login.file, { home, name }, []).catch((error: unknown) => {
        failure = error;
      }),
  );
  const { keys = [], signers = [] } = record ?? {};
  const { removed, apps } = await revokeTrust(home, signers, null);
  const deployed = await appsDeployedBy(home, name);
  const unsigned = deployed?.filter((app) => !apps.includes(app)) ?? [];
  out.data({ name, signers: removed.map(({ id }) => id), apps, deployed }, () =>
    [
      name,
      ...apps.map((app) => `${app}: still running, signed by ${name}`),
      ...unsigned.map((app) => `${app}: deployed by ${name}`),
    ].join('\n'),
  );
  for (const { key, line } of parseKeyLines(readAuthorizedKeys(login.file)))
    if (keys.includes(key))
      out.warn(`The key can still log in as ${login.user}. See line ${line} of ${login.file}.`);
  try {
    await replicateAccess(invocation);
    if (failure !== undefined) throw failure;
    out.note(`Removed user ${name}.`);
  } finally {
    noteSigned(out, apps);
    noteDeployed(out, name, deployed);
  }
};
