/** The rule that text from a user is decoded in one place. */
import type { SourceFile } from './project.ts';
import { isSourceIn, perFile, type Rule } from './rule.ts';
import { memberText, nameOf, nodeIn, nodesIn, walk, type SyntaxNode } from './syntax.ts';

/** By reason: the files of runtime/ with other reads, and the number of those reads. */
const OTHER_READS: Readonly<Record<string, Readonly<Record<string, number>>>> = {
  'the bytes go to savedText in a later step': {
    'cli/commands/access/access.ts': 2,
    'cli/commands/app/backup.ts': 3,
    'cli/commands/app/env.ts': 5,
    'cli/commands/coordinator/cert-show.ts': 2,
    'cli/commands/gossip/msg.ts': 1,
    'cli/commands/notify/notify.ts': 2,
    'cli/commands/project/project.ts': 2,
    'cli/remote/over-ssh.ts': 1,
    'deploy/apps-file.ts': 3,
    'deploy/spores.ts': 1,
    'workload/spore/keys.fs.ts': 2,
    'workload/spore/list-folder.ts': 1,
  },
  'the callers of this reader are checked': {
    'cli/stdin.ts': 1,
    'deploy/coordinator/connection.ts': 1,
  },
  'a secret, a key or signed data, whose bytes must not change': {
    'cli/commands/access/authorized-keys.ts': 1,
    'coordinator/attest/collateral.ts': 1,
    'coordinator/client/identity-files.ts': 1,
    'coordinator/client/workload-tls.ts': 1,
    'coordinator/home-owner.ts': 2,
    'deploy/coordinator/owner-files.ts': 4,
    'deploy/coordinator/owner-manifest.ts': 1,
    'deploy/coordinator/recover.ts': 1,
    'deploy/coordinator/set-manifest.ts': 6,
    'edge/tls/acme-client.ts': 1,
    'edge/tls/acme.ts': 1,
    'library/storage/postgres/tls.postgres.ts': 2,
    'mesh/data/backup-format.ts': 1,
    'mesh/servers/membership.ts': 1,
    'mesh/servers/server-identity.ts': 3,
    'mesh/servers/servers.ts': 2,
    'workload/secrets.fs.ts': 2,
  },
  'an archive, a package, an image, or a file that is only copied or hashed': {
    'cli/commands/setup/setup.ts': 3,
    'cli/release/archive.ts': 5,
    'cli/remote/transfer.ts': 1,
    'coordinator/coordinator-identity.ts': 1,
    'deploy/compose/secret-files.ts': 1,
    'deploy/image-size.ts': 1,
    'deploy/image-source.ts': 1,
    'library/commands/journal/backup.ts': 1,
    'deploy/layer-cache.ts': 1,
    'deploy/volume-import.ts': 1,
    'library/inspector/server/app.ts': 1,
    'workload/data/copy.worker.ts': 3,
    'workload/inspection/image-contents.ts': 1,
    'workload/spore/spore-files.fs.ts': 2,
    'workload/spore/unpacked.fs.ts': 3,
  },
  'a file that must be read as Node, Git or the kernel reads it': {
    'library/charts/load-module.ts': 1,
    'library/charts/loading/bundler.ts': 2,
    'library/charts/loading/created-machines.ts': 1,
    'library/commands/machine/test.ts': 1,
    'library/inspector/stepper/machine-file.worker.ts': 1,
    'workload/spore/checkout.ts': 1,
    'workload/start-line.ts': 1,
  },
  'a file of the operating system, or the output of a program': {
    'cli/commands/inspect/cluster-reader.ts': 1,
    'cli/remote/receive.ts': 1,
    'cli/safe-folder.ts': 1,
    'coordinator/attest/tsm-report.ts': 1,
    'coordinator/attested-tls/exchange.ts': 2,
    'library/storage/keyed/announce.ts': 1,
    'workload/hosts-file.fs.ts': 2,
    'workload/image/users.ts': 1,
    'workload/process/control-groups.ts': 1,
    'workload/process/own-network.ts': 1,
    'workload/process/self-test.ts': 1,
    'workload/process/tcp-listeners.ts': 1,
  },
  'a file that the product wrote for itself': {
    'cli/commands/node/remembered-options.ts': 2,
    'cli/commands/service/upgrade-steps.ts': 1,
    'cli/remote/pending-deployments.ts': 1,
    'cli/remote/ssh.ts': 1,
    'cli/service/successor.ts': 1,
    'cli/service/systemctl.ts': 2,
    'coordinator/built-in/roots.fs.ts': 1,
    'coordinator/client/issued.fs.ts': 1,
    'coordinator/history/history.sqlite.ts': 2,
    'coordinator/history/minimum-generation.fs.ts': 1,
    'dashboard/feed/feed.ts': 1,
    'deploy/git/push.ts': 1,
    'gossip/peer/invitations.ts': 3,
    'library/inspector/follow.ts': 1,
    'library/storage/keyed/admission.ts': 1,
    'library/storage/keyed/announce.ts': 1,
    'library/storage/keyed/file-requests.ts': 1,
    'mesh/access/users.ts': 1,
    'mesh/alerts/alert-file.ts': 1,
    'mesh/control/client.ts': 1,
    'mesh/data/backup-settings.ts': 2,
    'mesh/data/carry-over.ts': 1,
    'mesh/data/stray-databases.ts': 1,
    'mesh/jobs/job-history.ts': 1,
    'mesh/login/logins.ts': 1,
    'mesh/migration/old-values.ts': 1,
    'mesh/servers/etcd-process.ts': 2,
    'mesh/servers/shared-list.ts': 3,
    'mesh/services/given-addresses.ts': 1,
    'system/home-lock.ts': 1,
    'system/home-record.ts': 1,
    'system/version.ts': 1,
    'workload/data/records.ts': 1,
    'workload/data/replaced.ts': 1,
    'workload/dependencies.fs.ts': 1,
    'workload/hidden-keys.fs.ts': 1,
    'workload/image/runc-config.ts': 1,
    'workload/launch-settings.fs.ts': 1,
    'workload/logs/log-secrets.fs.ts': 1,
    'workload/logs/log-times.ts': 2,
    'workload/logs/log-writer.ts': 2,
    'workload/process/own-ports.ts': 1,
    'workload/services.fs.ts': 1,
    'workload/spore/trust.fs.ts': 1,
  },
};

const ALLOWED = new Map<string, number>();
for (const [path, count] of Object.values(OTHER_READS).flatMap(Object.entries))
  ALLOWED.set(`runtime/${path}`, count + (ALLOWED.get(`runtime/${path}`) ?? 0));

/** Node's functions that read a whole file, and our own that return its bytes. */
const READERS = /\b(read(File(Sync)?|Lines|Stdin|Hidden|SmallFile|Bytes)|createReadStream)\b/;
const SYSTEM_PATH = /^.\/(proc|sys|etc)\//;

function isRead(node: SyntaxNode, parent: SyntaxNode | undefined): boolean {
  if (memberText(node) === 'process.stdin') return memberText(parent!) !== 'process.stdin.isTTY';
  const name = node.type === 'Identifier' ? nameOf(node) : undefined;
  if (name === undefined || READERS.exec(name)?.[0] !== name) return false;
  // An import counts only if it hides the name.
  if (parent?.type === 'ImportSpecifier') return nameOf(nodeIn(parent, 'local')) !== name;
  return parent?.type !== 'FunctionDeclaration';
}

function uncheckedReads(file: SourceFile): number[] {
  if (!READERS.test(file.text) && !file.text.includes('process.stdin')) return [];
  const lines: number[] = [];
  walk(file.program, (node, ancestors) => {
    if (!isRead(node, ancestors.at(-1))) return;
    const calls = ancestors.filter(({ type }) => type === 'CallExpression');
    const [path] = calls.length > 0 ? nodesIn(calls.at(-1)!, 'arguments') : [];
    const isDecoded = calls.some((call) => nameOf(nodeIn(call, 'callee')) === 'savedText');
    const isSystem = path && SYSTEM_PATH.test(file.text.slice(path.start, path.end));
    if (!isDecoded && !isSystem) lines.push(file.lineAt(node.start));
  });
  return lines;
}

const planted = (text: string, path = 'runtime/cli/a.ts') => ({
  files: { [path]: `${text}\n` },
  at: `${path}:1`,
});

const decodedText: Rule = {
  name: 'text from a user is read through savedText',
  reason:
    'Editors and shells save byte order marks, UTF-16 and Windows-1252, which a plain read rejects or garbles.',
  check: perFile(isSourceIn('runtime/'), (file, report) => {
    const [lines, allowed] = [uncheckedReads(file), ALLOWED.get(file.path) ?? 0];
    if (lines.length < allowed) report(0, `Lower its number in OTHER_READS to ${lines.length}.`);
    if (lines.length > allowed)
      for (const line of lines)
        report(line, `Use readSavedText, or count it in OTHER_READS, which allows ${allowed}.`);
  }),
  planted: [
    planted("JSON.parse(await readFile(file, 'utf8'));"),
    planted('String(fs.readFileSync(file));'),
    planted("import { readFile as load } from 'node:fs/promises';"),
    planted('await text(createReadStream(file));'),
    planted('String(await readStdin(BYTES_MAX));'),
    planted('await text(process.stdin);'),
    { files: { 'runtime/system/version.ts': '\n' }, at: 'runtime/system/version.ts' },
  ],
  clean: {
    'runtime/cli/a.ts': [
      "import { readFileSync } from 'node:fs';",
      "savedText(await readStdin(BYTES_MAX), 'stdin');",
      "readFileSync(`/proc/${pid}/stat`, 'utf8');",
      'process.stdin.isTTY && readSavedText(file);',
    ].join('\n'),
    'runtime/system/version.ts': "readFileSync(path, 'utf8');\n",
  },
};

export const TEXT_RULES: readonly Rule[] = [decodedText];
