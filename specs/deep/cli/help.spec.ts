import { describe, expect, it } from 'vitest';
import { COMMANDS, TOPICS } from '../../../runtime/cli/command-table.ts';
import { ALIASES } from '../../../runtime/cli/aliases.ts';
import { mesh } from '../../support/mesh/command.ts';
import { scratch } from '../../support/scratch.ts';

const screenOf = (text) => text.trimEnd().split('\n');

describe('mesh', () => {
  it('fits a screen of 80 columns and 24 lines, and names every command that is not hidden', async () => {
    using dir = scratch();
    const { exitCode, stdout, stderr } = await mesh(['help'], { cwd: dir.path });
    expect([exitCode, stderr]).toEqual([0, '']);
    const lines = screenOf(stdout);
    expect(lines.length).toBeLessThan(24);
    expect(lines.filter((line) => line.length > 80)).toEqual([]);
    const listed = stdout.split('All commands:')[1]?.split('\n\n')[1];
    for (const { name, isHidden } of COMMANDS) {
      const [word = ''] = name.split(' ');
      const isShown = new RegExp(`  .*\\b${word}(?:[,|]|$)`, 'm').test(listed);
      const isGroupShown = COMMANDS.some((one) => one.name.startsWith(word) && !one.isHidden);
      expect([name, isShown]).toEqual([name, !isHidden || isGroupShown]);
    }
  });

  it('without a command prints the overview on stderr, and exits with the usage error code', async () => {
    using dir = scratch();
    const [alone, help] = await Promise.all([
      mesh([], { cwd: dir.path }),
      mesh(['help'], { cwd: dir.path }),
    ]);
    expect([alone.exitCode, alone.stdout]).toEqual([2, '']);
    expect(alone.stderr).toContain(help.stdout);
  });

  it.each(['help', '--help'])(
    'introduces an actor runtime and lists actors first in %s',
    async (word) => {
      using dir = scratch();
      const { stdout } = await mesh([word], { cwd: dir.path });
      expect(stdout).toMatch(/^(?:Usage: .*\n\n)?An actor runtime\b/);
      const [before, actors] = stdout.split(/^ *(?:Actors|Apps)\b/m);
      expect(before).not.toMatch(new RegExp(`^ *(?:${Object.keys(TOPICS).join('|')})\\b`, 'm'));
      for (const name of ['inspect', 'machine', 'tour', 'tree']) expect(actors).toContain(name);
    },
  );

  it('has a topic for every command', () => {
    const known = Object.values(TOPICS).flat();
    const words = COMMANDS.filter(({ isHidden }) => !isHidden).map(
      ({ name }) => name.split(' ')[0],
    );
    expect(words.filter((word) => !known.includes(word))).toEqual([]);
  });
});

describe('synonyms', () => {
  it.each([
    ['alerts ls --json', 'notify ls --json'],
    ['--json server ls', '--json node ls'],
    ['dashboard --json', 'inspect --json'],
    ['help server drain', 'node drain --help'],
  ])('`mesh %s` does what `mesh %s` does', async (synonym, command) => {
    using dir = scratch();
    const [given, wanted] = await Promise.all(
      [synonym, command].map(async (line) => {
        const run = await mesh(line.split(' '), { cwd: dir.path });
        // The hint lists whichever other meshes are running at that moment.
        return { ...run, stdout: run.stdout.replace(/"hint":"[^"]*"/, '') };
      }),
    );
    expect(given).toEqual(wanted);
    expect(given?.exitCode).not.toBe(2);
  });

  it.each(['alerts rm', 'alerts rm --help'])(
    'appear in the usage line of `mesh %s`',
    async (line) => {
      using dir = scratch();
      const { stdout, stderr } = await mesh(line.split(' '), { cwd: dir.path });
      expect(stdout + stderr).toContain('Usage: mesh alerts rm ');
    },
  );

  it.each(['help', '--help'])('are listed by `mesh %s`', async (word) => {
    using dir = scratch();
    const { stdout } = await mesh([word], { cwd: dir.path });
    for (const names of ['notify|alerts', 'node|server', 'inspect|dashboard'])
      expect(stdout).toContain(names);
  });
});

describe('commands known from other tools', () => {
  it.each(Object.entries(ALIASES))('%s does what %s does', (_, command) => {
    expect(COMMANDS.map(({ name }) => name)).toContain(command);
  });

  it.each([
    [['ssh', '-t', 'shop'], 'mesh exec APP -- bash'],
    [['up', '-d'], 'mesh service install'],
    [['domains:add', 'shop'], '--host shop.example.com'],
    [['http-auth:enable', 'shop'], 'edge.basicAuth'],
    [['apps:list'], 'mesh status'],
    [['help', 'secrets'], 'mesh secret set'],
    [['start'], 'mesh up'],
    [['run', './Shop'], 'mesh run shop ./Shop'],
  ])('%j fails and suggests %s', async (args, command) => {
    using dir = scratch();
    const { exitCode, stderr } = await mesh(args, { cwd: dir.path });
    expect(exitCode).toBe(2);
    expect(stderr).toContain(command);
  });

  it('`mesh version` prints the version', async () => {
    using dir = scratch();
    const [word, flag] = await Promise.all([
      mesh(['version'], { cwd: dir.path }),
      mesh(['--version'], { cwd: dir.path }),
    ]);
    expect(word).toEqual(flag);
  });
});

describe('mesh --help', () => {
  it('lists the commands on stdout, with a line each', async () => {
    using dir = scratch();
    const { exitCode, stdout, stderr } = await mesh(['--help'], { cwd: dir.path });
    expect([exitCode, stderr]).toEqual([0, '']);
    expect(stdout).toMatch(/^Usage: mesh \[options\] \[command\]\n/);
    const missing = COMMANDS.filter(({ isHidden }) => !isHidden).filter(
      ({ name }) => !new RegExp(`^  ${name.split(' ')[0]}[ |]`, 'm').test(stdout),
    );
    expect(missing).toEqual([]);
    expect(stdout).not.toMatch(/^ {2}(?:deploy|version) /m);
  });

  it('shows the arguments and options of one command', async () => {
    using dir = scratch();
    const { stdout } = await mesh(['restart', '--help'], { cwd: dir.path });
    expect(stdout).toBe(`Usage: mesh restart [options] <app>

replace all instances with new ones of the same version

Arguments:
  app                  name of the app

Options:
  -d, --detach         do not wait for the deployment to finish
  --timeout <seconds>  maximum time to wait (default 600)
  -h, --help           display help for command
`);
  });

  it('is what `mesh help COMMAND` prints', async () => {
    using dir = scratch();
    const [flag, command] = await Promise.all([
      mesh(['trust', 'add', '--help'], { cwd: dir.path }),
      mesh(['help', 'trust', 'add'], { cwd: dir.path }),
    ]);
    expect(command).toEqual(flag);
    const unknown = await mesh(['help', 'trust', 'ad'], { cwd: dir.path });
    expect(unknown.exitCode).toBe(2);
    expect(unknown.stderr).toMatch(/trust ad\b.*\badd\b/);
  });

  it('suggests the closest command for a mistyped one', async () => {
    using dir = scratch();
    const { exitCode, stderr } = await mesh(['histroy'], { cwd: dir.path });
    expect(exitCode).toBe(2);
    expect(stderr).toMatch(/histroy.*history/);
  });
});

describe('COMMANDS', () => {
  it.each(COMMANDS.map((spec) => [spec.name, spec] as const))('can load %s', async (_, spec) => {
    expect(typeof (await spec.load())).toBe('function');
    expect(spec.summary).toMatch(/^[a-z].*[^.]$/);
  });
});
