/** Loads the machines and test models that a command line names. */
import { existsSync } from 'node:fs';
import { inspect } from 'node:util';
import type { AnyStateMachine } from 'xstate';
import { plainText } from '../../../../machines/kernel/terminal-text.ts';
import { chartError } from '../../charts/errors.ts';
import { loadModule, machinesOfModule } from '../../charts/load-module.ts';
import { placeholdersOf } from '../../charts/loading/created-machines.ts';
import type { ModelOptions } from '../../testing/model-paths.ts';
import type { Invocation } from '../command.ts';
import { EXIT } from '../exit-code.ts';

/** Whether `name` is a module path rather than the name of a built-in machine. */
export const looksLikePath = (name: string): boolean =>
  /\/|\.[cm]?[jt]sx?(#|$)/.test(name) ||
  (name.includes('.') && existsSync(name.replace(/#.*/, '')));

/** A result that depends on a placeholder proves nothing. Throws MESH_ERR_CHART_MODULE. */
export function assertNoPlaceholders(
  machine: AnyStateMachine,
  what: string,
  cause?: unknown,
): void {
  const names = [...(placeholdersOf.get(machine) ?? [])];
  if (names.length === 0) return;
  throw chartError(
    'MESH_ERR_CHART_MODULE',
    `${machine.id} cannot be ${what} with placeholders for ${names.join(', ')}.`,
    {
      cause,
      hint: 'Create the machine with real values in a new file, as in `export const machine = yourFactory(…)`, and use that file.',
    },
  );
}

/** Does what Node does if a user's module throws in the background, but escapes control characters. */
function exitAsNode(error: unknown): void {
  if (process.listenerCount('uncaughtException') > 1) return;
  process.stderr.write(`${plainText(inspect(error))}\n`);
  process.exit(EXIT.failed);
}

/** Throws MESH_ERR_CHART_UNKNOWN or MESH_ERR_CHART_MODULE. */
export async function loadMachine(
  { catalog }: Invocation,
  name: string,
  isForChart = false,
): Promise<AnyStateMachine> {
  process.off('uncaughtException', exitAsNode).on('uncaughtException', exitAsNode);
  if (!looksLikePath(name)) {
    if (catalog) return catalog.findMachine(name);
    throw chartError(
      'MESH_ERR_CHART_UNKNOWN',
      `Cannot find the machine ${name}: it is not a path.`,
    );
  }

  const { machines } = await machinesOfModule(name, { isForChart });
  const [first, ...others] = machines.values();
  if (first !== undefined && others.length === 0) return first;
  const names = [...machines.keys()].join(', ');
  throw chartError('MESH_ERR_CHART_MODULE', `${name} has several machines: ${names}.`);
}

/** Returns a module's exports. Its code runs, but its trees do not start. Throws MESH_ERR_CHART_MODULE. */
export const moduleOf = async (name: string, path: string): Promise<Record<string, unknown>> =>
  (await loadModule(name, path)).exports;

/**
 * Loads a test model from `MODULE#EXPORT`, or from the module's default or only export. Throws
 * MESH_ERR_CHART_MODULE.
 */
export async function modelOf(name: string): Promise<Partial<ModelOptions<AnyStateMachine>>> {
  const [path = '', wanted] = name.split('#');
  const exports = await moduleOf(name, path);
  const [only, ...others] = Object.values(exports);
  const model = exports[wanted ?? 'default'] ?? (wanted || others.length > 0 ? undefined : only);
  if (typeof model === 'object' && model !== null) return model;
  throw chartError(
    'MESH_ERR_CHART_MODULE',
    `Cannot find a model in ${name}: there is no ${wanted ?? 'default export'}.`,
    { hint: 'Export the model and specify it, as in `--model ./door.model.ts#doorModel`.' },
  );
}
