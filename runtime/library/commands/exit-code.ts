/** Exit codes: whether the command succeeded and, if not, what kind of failure occurred. */
import { codeOf } from '../../../machines/kernel/coded-error.ts';

export const EXIT = {
  ok: 0,
  failed: 1,
  usage: 2,
  notFound: 3,
  verification: 4,
  unreachable: 5,
  conflict: 6,
  timedOut: 7,
  hungUp: 129,
  interrupted: 130,
  terminated: 143,
} as const;

export type ExitCode = (typeof EXIT)[keyof typeof EXIT];

/**
 * Maps error codes to exit codes. The first match wins, and the default is `failed`. A key that
 * ends in an underscore matches as a prefix.
 */
export type ExitCodeRows = readonly (readonly [string, ExitCode])[];

const LIBRARY_ROWS: ExitCodeRows = [
  ['MESH_ERR_CLI_USAGE', EXIT.usage],
  ['MESH_ERR_CHART_UNKNOWN', EXIT.notFound],
  ['MESH_ERR_CLI_UNKNOWN_CODE', EXIT.notFound],
  ['MESH_ERR_INSPECT_UNKNOWN', EXIT.notFound],
  ['MESH_ERR_INSPECT_PORT', EXIT.conflict],
  ['MESH_ERR_DATABASE_LOCKED', EXIT.conflict],
];

export function findExitCode(thrown: unknown, moreRows: ExitCodeRows = []): ExitCode {
  const code = codeOf(thrown) ?? '';
  const row = [...LIBRARY_ROWS, ...moreRows].find(([key]) =>
    key.endsWith('_') ? code.startsWith(key) : code === key,
  );
  return row?.[1] ?? EXIT.failed;
}
