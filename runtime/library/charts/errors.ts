import { errorsOf } from '../../../machines/kernel/coded-error.ts';

/** Errors from drawing, testing and checking machines. */
export const CHART_ERRORS = {
  MESH_ERR_CHART_UNKNOWN: {
    hint: 'Give the path of a module, such as `src/door.machine.ts`.',
    explain:
      'The name is neither a built-in machine nor a path. A path contains a slash or ends in a ' +
      'JavaScript or TypeScript file extension.',
  },
  MESH_ERR_CHART_MODULE: {
    hint: 'Select a machine by its export or its child id, as in `./door.machine.ts#doorMachine`.',
    explain:
      'The module could not be loaded, exports no machine, or exports several and you did not ' +
      'specify one. Loading a module runs its top-level code, except that no tree starts, so load only modules that you trust.',
  },
  MESH_ERR_CHART_MODEL: {
    hint: 'Provide input, sample events and `serialize` with --model MODULE#EXPORT.',
    explain:
      'The machine could not be tested: it cannot start, it gives no test case, or it has more states than its ' +
      "model's `statesMax`. A model provides the `input`, sample events (`samples`), " +
      'results of invoked actors by name (`outputs`, `errors`) and the part of the context ' +
      'that distinguishes two states (`serialize: (context) => …`).',
  },
  MESH_ERR_CHART_TEST_FAILED: {
    hint: 'Fix the error. If an event lacks data, use --guess, or provide samples with --model MODULE#EXPORT.',
    explain:
      'A guard or an action of the machine threw, a step never ended, or an invariant was false. ' +
      'The message shows the shortest path to the failure. Without a model or `--guess`, events ' +
      'have only a type, so a machine that reads their data throws.',
  },
  MESH_ERR_CHART_BEHAVIOUR_CHANGED: {
    hint: 'Fix the machine, or update the behaviour file and review its diff.',
    explain:
      'A stored step of the behaviour file now has other results, or the machine has a transition ' +
      'or a guard that no stored step tests. Lines with `-` are from the file, and lines with `+` ' +
      'from the machine.',
  },
  MESH_ERR_CHART_BEHAVIOUR_FILE: {
    hint: 'Restore the file from version control, or delete it and run the test outside CI.',
    explain:
      'The behaviour file is damaged, has a merge conflict, cannot be read or written, or is ' +
      'missing while `CI` is set. A file that cannot be read is never overwritten.',
  },
  MESH_ERR_CHART_EXPLORE: {
    hint: 'Correct the machine or the option of `exploreTree` that the message names.',
    explain:
      '`exploreTree` never runs real promises. Each needs a name in `setup({ actors })` and its ' +
      'possible outcomes under `effects`. Events, results and the world must be plain data, and ' +
      'each event must be addressed to a machine of the tree.',
  },
  MESH_ERR_CHART_OLD: {
    hint: 'Save the chart of the old release: `mesh machine graph MODULE --format json -o FILE`.',
    explain: 'The file cannot be read, or does not contain a chart in JSON format.',
  },
  MESH_ERR_CHART_STRANDED: {
    hint: 'Declare renames in `meta.renamed`, or write a `migrate` and check it with --migrate MODULE#EXPORT.',
    explain:
      'Some actors stored by the old release could not continue under the new one. `held`: their ' +
      'records are incompatible with the new machine, so they would be suspended until a compatible release. ' +
      '`misread`: they would continue with wrong data, for example after a context field was renamed. ' +
      '`stranded`: they would run, but could no longer reach a final state. Declare renames in ' +
      "the machine's `meta.renamed`, convert other changes in `resume.migrate`, or keep the old " +
      'states until no actor is in them.',
  },
  MESH_ERR_CHART_WAITS_CHANGED: {
    hint: 'If this is intended, raise the version of the machine and pass --accept, such as --accept begins,ends.',
    explain:
      'All stored actors are compatible with the new release, but it changes what some of them are waiting for. ' +
      '`ends`: a running timer or invocation is cancelled. `begins`: a new one starts immediately, even ' +
      'for actors that entered their state long ago. `shifts`: a running timer gets a different due ' +
      'time, which may be in the past.',
  },
  MESH_ERR_CHART_COVERAGE_LOW: {
    hint: 'Use --guess, provide sample events with --model MODULE#EXPORT, or lower --min.',
    explain:
      'Transition coverage is below `--min`. A guarded transition is only taken if a sample event ' +
      'has data that the guard accepts.',
  },
  MESH_ERR_CHART_COVERAGE: {
    hint: 'Regenerate the file with `mesh machine test NAME --coverage FILE`.',
    explain: 'A coverage file cannot be read or written, or has the wrong format.',
  },
} as const;

/** Creates an error with a code from CHART_ERRORS. */
export const chartError = errorsOf(CHART_ERRORS);
