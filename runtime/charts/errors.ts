import { errorsOf } from '../../machines/kernel/coded-error.ts';

/** What can be wrong about a machine that is to be drawn. */
export const CHART_ERRORS = {
  MESH_ERR_CHART_UNKNOWN: {
    hint: 'List the machines with `mesh machine ls`, or give the path of a module.',
    explain:
      'This package has no machine of that name, and it is not a path: a path has a slash or ' +
      'the extension of a JavaScript or TypeScript file.',
  },
  MESH_ERR_CHART_MODULE: {
    hint: 'Export the machine, and name it as in `./door.machine.ts#doorMachine`.',
    explain:
      'The module could not be loaded, exports no machine, or exports several and none was ' +
      'named. Loading a module runs its code, so load only modules that you trust.',
  },
  MESH_ERR_CHART_MODEL: {
    hint: 'Provide input, sample events and `serialize` with --model MODULE#EXPORT.',
    explain:
      'The machine could not be tested: it needs an input, or it has more states than the ' +
      '`statesMax` of its model. A model provides the `input`, sample events (`samples`), ' +
      'results of effects by their names (`outputs`, `errors`) and the part of the context ' +
      'that distinguishes two states (`serialize: (context) => …`).',
  },
  MESH_ERR_CHART_TEST_FAILED: {
    hint: 'Fix the error, or provide sample events with --model MODULE#EXPORT.',
    explain:
      'A guard or an action of the machine threw during the test. The message shows the ' +
      'shortest way there as a Mermaid diagram. Without a model, events have only a type, so ' +
      'a machine that reads their data throws.',
  },
  MESH_ERR_CHART_OLD: {
    hint: 'Save the chart of the old release: `mesh machine graph MODULE --format json -o FILE`.',
    explain: 'The file cannot be read, or is not the chart of a machine as JSON.',
  },
  MESH_ERR_CHART_STRANDED: {
    hint: 'Declare renames in `meta.renamed`, or write a `migrate` and check it with --migrate MODULE#EXPORT.',
    explain:
      'Some actors that the old release stored could not go on with the new one. `held`: their ' +
      'records do not fit the new machine, so they would not run until a later release fits. ' +
      '`stranded`: they would run, but could no longer reach a final state. Declare renames in ' +
      '`meta.renamed` of the machine, convert other changes in `resume.migrate`, or keep the old ' +
      'states until no actor is in them.',
  },
  MESH_ERR_CHART_WAITS_CHANGED: {
    hint: 'If this is intended, raise the version of the machine and pass --accept, such as --accept begins,ends.',
    explain:
      'All stored actors fit the new release, but it changes what some of them are waiting for. ' +
      '`ends`: a running timer or invocation is cancelled. `begins`: a new one starts at once, also ' +
      'for actors that entered their state long ago. `shifts`: a running timer gets another due ' +
      'time, which may be in the past.',
  },
  MESH_ERR_CHART_COVERAGE_LOW: {
    hint: 'Provide sample events with --model MODULE#EXPORT, or lower --min.',
    explain:
      'Fewer transitions of the machine were taken than `--min` asks for. A transition with a guard ' +
      'is only taken by an event whose data the guard accepts.',
  },
  MESH_ERR_CHART_COVERAGE: {
    hint: 'Create it again with `mesh machine test NAME --coverage FILE`.',
    explain: 'A coverage file cannot be read or written, or has another format.',
  },
} as const;

/** Throws with a row of CHART_ERRORS. */
export const chartError = errorsOf(CHART_ERRORS);
