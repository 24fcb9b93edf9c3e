/** The commands that draw, check and test state machines. */
import type { CommandSpec, OptionSpec } from '../command.ts';

const RESUME_VERSION: OptionSpec = {
  flags: '--resume-version <version>',
  summary: "`resume.version` of the child (default: the machine's `version`)",
};

const MACHINE = { name: '<machine>', summary: 'machine as MODULE or MODULE#EXPORT' };

export const GRAPH_COMMAND = {
  name: 'machine graph',
  summary: 'draw a statechart',
  args: [MACHINE],
  options: [
    {
      flags: '--format <format>',
      summary: 'output format (default: based on the file extension, otherwise mermaid)',
      choices: ['svg', 'mermaid', 'json'],
    },
    { flags: '-o, --out <file>', summary: 'output file (default stdout)' },
    {
      flags: '--model <module>',
      summary: 'test model as MODULE#EXPORT, used for the sample records under `saved` in JSON',
    },
    RESUME_VERSION,
  ],
  examples: ['mesh machine graph ./door.machine.ts#doorMachine --format mermaid'],
  load: async () => (await import('./charts.ts')).graph,
} satisfies CommandSpec;

export const CHECK_COMMAND = {
  name: 'machine check',
  summary: 'check that saved actors can resume with a new release of their machine',
  args: [
    {
      name: '<old>',
      summary: 'statechart of the old release, from `mesh machine graph --format json`',
    },
    { name: '<new>', summary: 'the new machine, as MODULE#EXPORT' },
  ],
  options: [
    {
      flags: '--migrate <module>',
      summary: 'migration for older snapshots, as MODULE#EXPORT (default export name: migrate)',
    },
    {
      flags: '--journal <journal>',
      summary:
        'also check the actors stored in this SQLite file or postgres://… database (read-only)',
    },
    { flags: '--schema <name>', summary: 'PostgreSQL schema (default mesh)' },
    { flags: '--path <path>', summary: 'check only the stored actors at or below this path' },
    {
      flags: '--accept <findings>',
      summary: 'intended changes: ends, begins, shifts, misread, stranded',
      isList: true,
    },
    {
      flags: '--model <module>',
      summary: 'test model as MODULE#EXPORT; its input fills new fields of the context',
    },
    RESUME_VERSION,
  ],
  examples: [
    'mesh machine graph ./order.machine.ts --format json -o order.json',
    'mesh machine check order.json ./order.machine.ts',
    'mesh machine check order.json ./order.machine.ts --migrate ./order.machine.ts',
    'mesh machine check order.json ./order.machine.ts --journal shop.sqlite --accept begins',
  ],
  load: async () => (await import('./charts.ts')).check,
} satisfies CommandSpec;

export const TEST_COMMAND = {
  name: 'machine test',
  summary: 'run model-based tests on a state machine',
  args: [MACHINE],
  options: [
    {
      flags: '--model <module>',
      summary: 'test model as MODULE#EXPORT: input, sample events, outputs of effects',
    },
    {
      flags: '--coverage [file]',
      summary:
        'save transition coverage (default: in .mesh/coverage); a .info file is written as lcov',
    },
    { flags: '--guess', summary: 'guess the input, events and outputs that the model lacks' },
    {
      flags: '--snapshot <file>',
      summary: 'compare with this behaviour file, or write it if it is missing',
    },
    { flags: '-u, --update', summary: 'update the behaviour file if the machine has changed' },
    { flags: '--min <percent>', summary: 'fail if transition coverage is below this percentage' },
  ],
  examples: [
    'mesh machine test ./door.machine.ts --guess',
    'mesh machine test ./door.machine.ts --snapshot door.behaviour',
    'mesh machine test ./door.machine.ts --model ./door.model.ts#doorModel --coverage',
    'mesh machine test ./door.machine.ts --coverage door.info && genhtml door.info -o html',
  ],
  load: async () => (await import('./test.ts')).run,
} satisfies CommandSpec;
