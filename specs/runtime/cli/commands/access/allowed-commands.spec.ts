/** All that a colleague may type over SSH, by mistake or from curiosity, and what comes of it. */
import { execFileSync } from 'node:child_process';
import { describe, expect, it } from 'vitest';
import { CodedError } from '../../../../../machines/kernel/coded-error.ts';
import {
  authorizeRequest,
  splitShellWords,
  ALLOWED,
} from '../../../../../runtime/cli/commands/access/allowed-commands.ts';
import { quoted } from '../../../../../runtime/library/commands/output/format.ts';
import { COMMANDS, GLOBAL_OPTIONS } from '../../../../../runtime/cli/command-table.ts';
import { CLI } from '../../../../../runtime/cli/program.ts';
import { parseCommandLine } from '../../../../../runtime/cli/remote/command-line.ts';
import { seeded } from '../../../../support/seeded.ts';

const ALICE = { name: 'alice', apps: ['site', 'blog'], may: 'deploy' } as const;
const BOB = { name: 'bob', apps: ['site'], may: 'look' } as const;
const EVE = { name: 'eve', apps: null, may: 'deploy' } as const;
const DIGEST = '3f2a91bc'.repeat(8);

/** What `mesh` is run with, or why it is not. */
function outcomeOf(user: Parameters<typeof authorizeRequest>[0], line: string): string {
  try {
    const request = authorizeRequest(user, splitShellWords(line), CLI);
    if (request.kind === 'git') return `${request.service} ${request.app}`;
    return request.kind === 'help' ? 'help' : request.argv.join(' ');
  } catch (error) {
    if (!(error instanceof CodedError)) throw error;
    if (error.message.includes('Shell syntax')) return 'no shell';
    if (error.message.includes('only `mesh`')) return 'not mesh';
    return `${error.code.replace(/^MESH_ERR_\w+?_/, '')}: ${error.message}`;
  }
}

const failure = (code: string, ...values: string[]) =>
  expect.stringMatching([`^${code}:`, ...values.map(RegExp.escape)].join('.*'));
const refused = (...values: string[]) => failure('REFUSED', 'alice', ...values);
const usage = (...values: string[]) => failure('USAGE', ...values);

describe('the commands that a limited user may run over SSH', () => {
  it.each([
    // What most people need.
    [`mesh 'run' 'site' '${DIGEST}' '--detach'`, `run --detach -- site ${DIGEST}`],
    ['mesh receive site', 'receive -- site'],
    ['mesh restart site', 'restart -- site'],
    [`mesh deploy site ${DIGEST}`, `run -- site ${DIGEST}`],
    ['mesh help run', 'help -- run'],
    ['mesh --json server ls', 'node ls --json --'],
    ['mesh server rm beta', refused('mesh node rm')],
    ['mesh alerts ls', refused('mesh notify ls')],
    ['mesh dashboard', refused('mesh inspect')],
    ['mesh status', 'status --'],
    ['mesh status blog', 'status -- blog'],
    ['mesh logs site -f --lines 5', 'logs --follow --lines=5 -- site'],
    ['mesh logs -f -- site', 'logs --follow -- site'],
    ['mesh --json ps', 'ps --json --'],
    ['mesh --progress plain stop site', 'stop --progress=plain -- site'],
    [`mesh env set site 'A=it'\\''s $HOME' B=2`, `env set -- site A=it's $HOME B=2`],
    ['mesh exec site -- sh -c id', 'exec -- site sh -c id'],
    ['mesh scale site --min=2', 'scale --min=2 -- site'],
    ['mesh restart --help', 'restart --help'],
    ['', 'help'],
    ['mesh', 'help'],
    ['mesh help', 'help'],
    ['mesh --version', 'version'],
    // What git(1) asks for.
    [`git-receive-pack 'site'`, 'git-receive-pack site'],
    [`git-receive-pack '/blog.git'`, 'git-receive-pack blog'],
    [`git-upload-pack 'site.git'`, 'git-upload-pack site'],
    [`git-receive-pack '/srv/git/shop.git'`, refused('app shop')],
    [`git-upload-pack 'shop'`, refused('app shop')],
    [`git-upload-pack --strict 'site'`, usage('"--strict site"', 'name')],
    [`git-upload-pack '/etc/..'`, usage('"/etc/.."', 'name')],
    [`git-upload-archive 'site'`, 'not mesh'],
    // Another app, or one that is not there yet.
    ['mesh status shop', refused('app shop')],
    ['mesh restart shop', refused('app shop')],
    ['mesh restart -- shop', refused('app shop')],
    ['mesh logs --lines 5 shop', refused('app shop')],
    [`mesh run new ${DIGEST}`, refused('app new')],
    ['mesh deploy site /etc', refused('"/etc"')],
    ['mesh env ls shop', refused('app shop')],
    ['mesh logs ../access', usage('"../access"', 'name')],
    ['mesh logs site/../shop', usage('"site/../shop"', 'name')],
    ['mesh restart ""', 'no shell'],
    [`mesh restart ''`, usage('""', 'name')],
    ['mesh restart', usage('mesh restart APP')],
    // Files of the server.
    ['mesh run site /etc', refused('"/etc"')],
    ['mesh run site .', refused('"."')],
    ['mesh run site', refused('""')],
    ['mesh run -- site ./cafe', refused('"./cafe"')],
    ['mesh secret set site A --from-file /etc/shadow', refused('--from-file', '`mesh secret set`')],
    ['mesh secret set site --env-file=/srv/.env', refused('--env-file', '`mesh secret set`')],
    ['mesh data export site -o /etc/cron.d/x', refused('`mesh data export`')],
    // Another mesh, or other settings.
    ['mesh ps --home /srv/mine', refused('--home', '`mesh ps`')],
    ['mesh ps --home=/srv/mine', refused('--home', '`mesh ps`')],
    ['mesh --home=/srv/mine ps', refused('--home', '`mesh ps`')],
    ['mesh --home /srv/mine ps', usage('command', '"/srv/mine"')],
    ['mesh restart site --config x.toml', refused('--config', '`mesh restart`')],
    ['mesh --host root@other ps', usage('command', '"root@other"')],
    ['MESH_HOME=/srv/mine mesh ps', 'not mesh'],
    // More of the machine than the app was given.
    [`mesh run site ${DIGEST} --memory 9999`, refused('--memory', '`mesh run`')],
    [`mesh run site ${DIGEST} --max-instances 99`, refused('--max-instances', '`mesh run`')],
    [`mesh run site ${DIGEST} --any-name`, refused('--any-name', '`mesh run`')],
    // Abbreviations, aliases and options that are none.
    ['mesh restart site --det', usage("'--det'")],
    ['mesh restart site --detach=no', usage("'-d, --detach'")],
    ['mesh logs site --instance', usage("'--instance <value>'")],
    ['mesh restart site --__proto__', usage("'--__proto__'")],
    ['mesh constructor site', usage('command', '"constructor"')],
    ['mesh statu site', usage('"statu"', 'status')],
    ['mesh -- restart shop', refused('app shop')],
    // Commands about the whole mesh.
    ...[
      'up',
      'access ls',
      'access shell bob',
      'trust add x.pub',
      'node rm beta',
      'inspect',
      'rm site',
    ].map((command) => [
      `mesh ${command}`,
      refused(`\`mesh ${/^(?:access|trust|node) \w+|\w+/.exec(command)?.[0]}\``),
    ]),
    // No shell.
    ...[
      'mesh ps; id',
      'mesh ps && id',
      'mesh ps | sh',
      'mesh ps\nid',
      'mesh ps &',
      'mesh $(id)',
      'mesh `id`',
      'mesh $HOME',
      'mesh ps > /etc/passwd',
      'mesh ps < /etc/passwd',
      'mesh status *',
      'mesh status ~root',
      'mesh status s?te',
      'mesh status {site,shop}',
      'mesh status "site"',
      `mesh status 'site`,
      String.raw`mesh status si\te`,
      'mesh ps # all',
      '(mesh ps)',
      '!!',
    ].map((line) => [line, 'no shell']),
    ['id', 'not mesh'],
    ['/usr/lib/openssh/sftp-server', 'not mesh'],
    ['scp -f /etc/shadow', 'not mesh'],
    ['rsync --server . /', 'not mesh'],
    [`'mesh ps'`, 'not mesh'],
    ['./mesh ps', 'not mesh'],
  ])('%j', (line, outcome) => {
    expect(outcomeOf(ALICE, line)).toEqual(outcome);
  });

  it('do not let a viewer change anything', () => {
    expect(outcomeOf(BOB, 'mesh status site')).toBe('status -- site');
    expect(outcomeOf(BOB, 'mesh restart site')).toEqual(failure('REFUSED', 'bob', 'only', 'site'));
    expect(outcomeOf(BOB, `git-upload-pack 'site'`)).toContain('REFUSED');
    expect(outcomeOf(BOB, 'mesh env ls site')).toEqual(failure('REFUSED', 'bob', 'only', 'site'));
  });

  it('do not include `mesh access ls`, even for a deployer of all apps', () => {
    expect(outcomeOf(EVE, 'mesh restart anything')).toBe('restart -- anything');
    expect(outcomeOf(EVE, 'mesh access ls')).toEqual(failure('REFUSED', 'eve', '`mesh access ls`'));
  });
});

describe('splitShellWords', () => {
  const next = seeded(27);
  const randomText = (signs: readonly string[], length: number): string =>
    Array.from({ length }, () => signs[Math.floor(next() * signs.length)]).join('');
  const SIGNS = [...`ab'"\\ \t\n$\`*?~!#&;|<>(){}[]=-/.,:%ü€`.split(''), `'\\''`, `''`, 'mesh'];

  it('recovers any arguments that `mesh --host` has quoted', () => {
    for (let round = 0; round < 2_000; round++) {
      const words = Array.from({ length: Math.floor(next() * 4) }, () =>
        randomText(SIGNS, Math.floor(next() * 12)),
      );
      expect(splitShellWords(words.map(quoted).join(' '))).toEqual(words);
    }
  });

  it('splits every accepted line exactly as a POSIX shell does', () => {
    const lines = Array.from({ length: 60_000 }, () =>
      randomText(SIGNS, 1 + Math.floor(next() * 7)),
    );
    const taken = [...new Set(lines)].filter((line) => (splitShellWords(line) ?? []).length > 0);
    expect(taken.length).toBeGreaterThan(500);
    const script = taken.map((line) => `printf '%s\\0' ${line}\nprintf '@\\0'`).join('\n');
    const output = execFileSync('sh', ['-s'], { input: script, encoding: 'utf8' });
    const split = output.split('@\0').slice(0, -1);
    expect(split).toEqual(taken.map((line) => `${splitShellWords(line)?.join('\0')}\0`));
  });
});

describe('authorizeRequest with random arguments', { tags: ['slow'] }, () => {
  const alice = { name: 'alice', apps: ['site'], may: 'deploy' } as const;

  it('authorizes the same arguments that `mesh` later parses, in any order', () => {
    const next = seeded(28);
    const pick = (list: readonly string[]): string => list[Math.floor(next() * list.length)] ?? '';
    const names = [...ALLOWED.keys(), 'rm', 'data export'].flatMap((name) => name.split(' '));
    const options = [...COMMANDS.flatMap((command) => command.options ?? []), ...GLOBAL_OPTIONS]
      .flatMap(({ flags }) => flags.split(/[ ,]+/))
      .filter((flag) => flag.startsWith('-'));
    const others = [
      'site',
      'site',
      'site',
      'shop',
      DIGEST,
      '--',
      '-',
      '2',
      'A=B',
      '--home=/srv',
      '-fshop',
    ];
    let taken = 0;
    for (let round = 0; round < 800; round++) {
      const words = Array.from({ length: Math.floor(next() * 4) }, () =>
        pick(next() < 0.2 ? options : others),
      );
      words.splice(next() < 0.8 ? 0 : 1, 0, pick(names));
      let request;
      try {
        request = authorizeRequest(alice, ['mesh', ...words], CLI);
      } catch (error) {
        expect(error, words.join(' ')).toBeInstanceOf(CodedError);
        continue;
      }
      const line = request.kind === 'mesh' ? parseCommandLine(request.argv, CLI) : undefined;
      if (line === undefined) continue;
      taken += 1;
      const allowed = ALLOWED.get(line.name);
      expect(allowed, words.join(' ')).toBeDefined();
      expect(line.options, words.join(' ')).not.toHaveProperty('home');
      if (allowed?.needs) expect(['site', undefined], words.join(' ')).toContain(line.operands[0]);
    }
    expect(taken).toBeGreaterThan(40);
  });
});
