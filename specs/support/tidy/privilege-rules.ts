/** Rules that keep root from following an app's paths, and users' text out of pasted commands. */
import type { SourceFile } from './project.ts';
import { isSourceIn, perFile, type Rule } from './rule.ts';
import { importsOf, memberText, nameOf, nodeIn, nodesIn, walk } from './syntax.ts';

const isInRuntime = (except: Readonly<Record<string, string>>) => (file: SourceFile) =>
  isSourceIn('runtime/')(file) && !(file.path.slice('runtime/'.length) in except);

const OWN_STATE = 'opens a file of the state directory';
const LIBRARY = "runs in the user's own program";

/** The files that may open a SQLite database by its path, and why no app controls that path. */
const OPENS_DATABASES: Readonly<Record<string, string>> = {
  'library/commands/journal/backup.ts': 'opens only its own copy, under actAsOwner',
  'library/commands/journal/journal-file.ts': 'acts as the owner',
  'workload/data/copy.worker.ts': "runs as the app's user",
  'system/sqlite/database.ts': 'is checked at its callers',
  'library/storage/journal/journal.sqlite.ts': 'is checked at its callers',
  'library/storage/sqlite/store.sqlite.ts': 'opens only :memory:',
  'library/storage/keyed/stored-records.ts': LIBRARY,
  'library/start-tree.ts': LIBRARY,
  'library/testing/restore-run.ts': 'opens only :memory:',
  'library/testing/test-tree.ts': 'opens only :memory:',
  'system/sqlite/file-lock.sqlite.ts': OWN_STATE,
  'coordinator/history/history.sqlite.ts': OWN_STATE,
  'coordinator/start-coordinator.ts': OWN_STATE,
  'gossip/peer/peer-host.ts': OWN_STATE,
  'mesh/compose.ts': OWN_STATE,
  'mesh/data/backup-format.ts': OWN_STATE,
  'mesh/servers/rename-server.ts': OWN_STATE,
  'mesh/usage/tallies.sqlite.ts': OWN_STATE,
  'workload/fabric/app-names.sqlite.ts': OWN_STATE,
  'workload/fabric/database.ts': OWN_STATE,
  'workload/fabric/fabric.sqlite.ts': OWN_STATE,
};

const TOP_ONLY = "uses only a volume's own entry, in a directory that no app can change";
const BY_COPIER = "leaves the contents to a process with the app's rights";
const MOUNTS = 'mounts directories whose parents no app can change';

/** The files that may both know a directory that an app can change and use node:fs, and why that is safe. */
const USES_APP_FOLDERS: Readonly<Record<string, string>> = {
  'cli/commands/app/app.ts': TOP_ONLY,
  'deploy/app-data.ts': BY_COPIER,
  'mesh/actors/app-actors.ts': BY_COPIER,
  'mesh/apps/remove-app.ts': TOP_ONLY,
  'mesh/data/app-data.ts': BY_COPIER,
  'mesh/data/backup-format.ts': TOP_ONLY,
  'mesh/data/carry-over.ts': BY_COPIER,
  'mesh/data/data-moves.ts': TOP_ONLY,
  'mesh/data/restore.ts': TOP_ONLY,
  'workload/inspection/exec-programs.ts': 'writes to a new directory before the app runs in it',
  'mesh/usage/disk.ts': "runs du as the app's user",
  'system/home-record.ts': TOP_ONLY,
  'workload/actor-files.fs.ts': 'lets the app write to one file, but not to its directory',
  'workload/data-folder.fs.ts': TOP_ONLY,
  'workload/data/mount.ts': TOP_ONLY,
  'workload/data/records.ts': TOP_ONLY,
  'workload/image/owners.ts': BY_COPIER,
  'workload/image/prepare.ts':
    'refuses a volume that is not a directory, and follows no link in it',
  'workload/image/runc.ts': 'enters each volume before it checks and mounts it',
  'workload/process/app-user.ts': 'creates one file, with O_EXCL',
  'workload/process/processes.execa.ts': MOUNTS,
  'workload/process/sandbox.ts': MOUNTS,
  'workload/process/visible-programs.ts': 'only compares the paths',
};

/** Expressions for a volume, or for a directory that an instance can write to. */
const APP_FOLDER = /(?:^|\.)(?:paths\.data|data\.from|confinement\.(?:temp|writable))$/;
const OPENERS = new Set(['openJournal', 'Database', 'DatabaseSync']);
const MECHANISMS =
  'Use withJournalFile or actAsOwner in a command, and workload/data/app-permissions.ts in the mesh.';

const opensDatabase = perFile(isInRuntime(OPENS_DATABASES), (file, report) => {
  if (!/openJournal|Database/.test(file.text)) return;
  walk(file.program, (node) => {
    const isCall = nodesIn(node, 'arguments').length > 0;
    if (isCall && OPENERS.has(nameOf(nodeIn(node, 'callee')) ?? ''))
      report(file.lineAt(node.start), MECHANISMS);
  });
});

const usesAppFolder = perFile(isInRuntime(USES_APP_FOLDERS), (file, report) => {
  if (!importsOf(file).some(({ specifier }) => /^node:fs\b/.test(specifier))) return;
  const lines = new Set<number>();
  walk(file.program, (node) => {
    const isVolume =
      node.type === 'MemberExpression' &&
      /^homePaths\(.*\)\.data$/s.test(file.text.slice(node.start, node.end));
    if (isVolume || APP_FOLDER.test(memberText(node) ?? '')) lines.add(file.lineAt(node.start));
  });
  for (const line of lines) report(line, MECHANISMS);
});

const noRootInAppFolders: Rule = {
  name: "root uses an app's files only with the app's permissions",
  reason: "An app can replace any of its files with a symlink, for example to another app's data.",
  check: (project) => [...opensDatabase(project), ...usesAppFolder(project)],
  planted: [
    'openJournal({ path });',
    'new DatabaseSync(path);',
    "import { readFile } from 'node:fs/promises'; readFile(join(mesh.paths.data, app, 'x'));",
    "import { rmSync } from 'node:fs'; rmSync(join(homePaths(home).data, app, 'x'));",
    "import * as fs from 'node:fs'; fs.chmodSync(`${spec.confinement.temp}/x`, 0o600);",
  ].map((use) => ({ files: { 'runtime/cli/a.ts': `${use}\n` }, at: 'runtime/cli/a.ts:1' })),
  clean: {
    'runtime/cli/a.ts': "withJournalFile(path, 'read', use);\ntoolIn(rights, paths.data, line);\n",
    'runtime/library/commands/journal/journal-file.ts': 'openJournal({ path });\n',
  },
};

/** Text that ends inside a command for the user to paste: the program, and then only its words. */
const IN_COMMAND =
  /(?:`|: |^|sudo )(?:mesh|rm|chmod|chown|cp|mv|cd|git|ssh|curl|export)(?: [\w@%+=:./\0-]+)*[ =]$|(?:add|with|pass) --[a-z-]+ $/;
/** Values with these names are not validated like the names of apps and servers. */
const FREE_TEXT = /(?:path|file|folder|dir|home|data|closed|key|url|host|schedule|branch)$/i;

const quotedHints: Rule = {
  name: 'a path, key or host in a printed command is quoted',
  reason: 'Users paste these commands, and a shell would split or run the text.',
  check: perFile(isSourceIn('runtime/', 'machines/', 'actors/', 'supervisor/'), (file, report) => {
    walk(file.program, (node) => {
      if (node.type !== 'TemplateLiteral') return;
      const texts = nodesIn(node, 'quasis').map(
        (one) => (one['value'] as { cooked: string }).cooked,
      );
      for (const [at, value] of nodesIn(node, 'expressions').entries()) {
        const name = file.text.slice(value.start, value.end).replace(/ \?\? .*/, '');
        const isSafe =
          /^[A-Z_]+$|publicKey$|^shellWord\(/.test(name) || texts[at + 1]?.startsWith('=');
        if (FREE_TEXT.test(name) && !isSafe && IN_COMMAND.test(texts.slice(0, at + 1).join('\0')))
          report(file.lineAt(value.start), `Write \${shellWord(${name})}.`);
      }
    });
  }),
  planted: [
    '`Run \\`chmod o+x ${folder}\\`.`',
    '`To see it: mesh cluster show ${app} ${row.path}`',
    '`For the next page, add --after ${key}`',
  ].map((hint) => ({ files: { 'runtime/a.ts': `const a = ${hint};\n` }, at: 'runtime/a.ts:1' })),
  clean: {
    'runtime/a.ts':
      'const a = [`Run: rm ${shellWord(path)}`, `The mesh in ${home}`, `Run: mesh rm ${app}`];\n',
  },
};

export const PRIVILEGE_RULES: readonly Rule[] = [noRootInAppFolders, quotedHints];
