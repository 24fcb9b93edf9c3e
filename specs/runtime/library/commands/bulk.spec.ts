/** Repeated options, and the confirmation of a bulk command, on the journal of a stopped program. */
import { afterEach, beforeEach, describe, expect, it, vi } from 'vitest';
import { assign, createMachine } from 'xstate';
import { keyed, startTree } from '../../../../runtime/actors.ts';
import { CLI, runCli } from '../../../../runtime/cli/program.ts';
import { ACTORS_PROGRAM } from '../../../../runtime/library/commands/actors-program.ts';
import { buildParser, runProgram } from '../../../../runtime/library/commands/program.ts';
import { scratch } from '../../../support/scratch.ts';

const USAGE = { code: 'MESH_ERR_CLI_USAGE' };
const logic = createMachine({
  type: 'parallel',
  context: {},
  on: { place: { actions: assign(({ event }) => event.at) } },
  states: {
    link: { initial: 'offline', states: { offline: { on: { connect: 'online' } }, online: {} } },
    slot: { initial: 'free', states: { free: { on: { plug: 'busy' } }, busy: {} } },
  },
});
const fields = { city: ({ context }) => context.city, owner: ({ context }) => context.owner };

let folder;
beforeEach(() => void (folder = scratch()));
afterEach(() => folder[Symbol.dispose]());

/** Runs the program, which applies the queued commands and these events. Resolves with the stored keys. */
async function run(events: Record<string, object> = {}) {
  const options = { journal: folder.file('journal'), logger: () => {} };
  const tree = await startTree(keyed({ id: 'charger', logic, fields }), options);
  await using _ = { [Symbol.asyncDispose]: () => tree.stop() };
  for (const [key, event] of Object.entries({ busy: { type: 'plug' }, ...events }))
    await tree.sendDurably(`charger/${key}`, event, { until: 'applied' });
  const stored = await tree.cluster.list('charger');
  await tree.cluster.list('charger', { where: { city: '' } });
  return stored.map(({ path }) => path.split('/')[1]);
}

async function printedBy(program: (argv: string[]) => Promise<unknown>, argv: string[]) {
  let printed = '';
  using _ = vi.spyOn(process.stderr, 'write').mockReturnValue(true);
  using __ = vi
    .spyOn(process.stdout, 'write')
    .mockImplementation((text) => Boolean((printed += text)));
  await program(argv);
  return JSON.parse(printed);
}

describe.each([
  ['mesh', runCli, CLI.parser],
  [
    'mycelium-actors',
    (argv) => runProgram(ACTORS_PROGRAM, argv),
    () => buildParser(ACTORS_PROGRAM),
  ],
])('%s', (_, program, parserOf) => {
  const cluster = (line: string) =>
    printedBy(program, ['cluster', ...line.split(' '), folder.file('journal'), '--json']);
  const listed = async (line: string) =>
    (await cluster(`ls ${line}`)).map(({ path }) => path.split('/')[1]);

  it('selects the actors that match each use of a filter', async () => {
    await run({
      a: { type: 'place', at: { city: 'ulm', owner: 'ann' } },
      b: { type: 'place', at: { city: 'ulm', owner: 'bob' } },
      c: { type: 'place', at: { city: 'rom', owner: 'bob' } },
      online: { type: 'connect' },
    });
    expect(await listed('--where city=ulm --where owner=bob')).toEqual(['b']);
    expect(await listed('--older-than 1d --older-than 1ms')).toEqual([]);
    expect(await cluster('ls --where city=ulm --where city=rom')).toMatchObject({ error: USAGE });

    await cluster('delete charger --state link.offline --state slot.free --yes');
    expect(await run()).toEqual(['busy', 'online']);
  });

  it('refuses a second value for every option that is not a list', () => {
    const commandsIn = (command) => [command, ...command.commands.flatMap(commandsIn)];
    const options = commandsIn(parserOf()).flatMap((command) =>
      command.options
        .filter((option) => !option.isBoolean() && (option.argChoices || !option.parseArg))
        .map((option) => [command, option]),
    );
    expect(options.length).toBeGreaterThan(20);

    for (const [command, { long, argChoices: [first, second] = ['a', 'b'] }] of options) {
      command.parseOptions([`${long}=${first}`, `${long}=${first}`]);
      expect(() => command.parseOptions([`${long}=${second}`]), long).toThrow(
        expect.objectContaining(USAGE),
      );
    }
  });

  it('applies a confirmation only to the actors that it has counted', async () => {
    const DELETE = 'delete charger --state link.online';
    const confirmation = async () => /--confirm \w+/.exec((await cluster(DELETE)).error.hint)[0];
    await run({ first: { type: 'connect' } });
    const outdated = await confirmation();
    await run({ second: { type: 'connect' } });

    for (const line of [outdated, `${outdated} --yes`])
      expect(await cluster(`${DELETE} ${line}`)).toMatchObject({ error: USAGE });
    expect(await cluster(`${DELETE} ${await confirmation()}`)).toMatchObject({ queued: 2 });
    expect(await run()).toEqual(['busy']);
  });
});

it('mesh refuses a second server', async () => {
  const argv = ['--host', 'a.invalid', '--host', 'b.invalid', 'ps', '--json'];
  vi.stubEnv('PATH', '');
  const printed = await printedBy(runCli, argv).finally(() => vi.unstubAllEnvs());
  expect(printed).toMatchObject({ error: { ...USAGE, message: expect.stringContaining('twice') } });
});
