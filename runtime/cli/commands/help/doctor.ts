import type { Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { checkAll, type Finding } from './doctor-checks.ts';
import { paint } from '../../../library/commands/output/output.ts';

const MARKS: Readonly<Record<Finding['verdict'], readonly ['green' | 'yellow' | 'red', string]>> = {
  ok: ['green', 'ok  '],
  notice: ['yellow', 'note'],
  failed: ['red', 'FAIL'],
};

/** Prints each finding with advice. Fails if anything would prevent a mesh from running. */
export const run: Run = async (invocation) => {
  const { out } = invocation;
  const findings = await checkAll(await invocation.settings());
  const failed = findings.filter(({ verdict }) => verdict === 'failed');
  if (failed.length === 0 || !out.json)
    out.data(findings, (findings) =>
      findings
        .map(({ verdict, check, found, advice: hint }) => {
          const [colour, mark] = MARKS[verdict];
          const line = `${paint(process.stdout, colour, mark)}  ${check}: ${found}`;
          return hint === null ? line : `${line}\n      ${hint}`;
        })
        .join('\n'),
    );
  if (failed.length > 0)
    throw cliError(
      'MESH_ERR_CLI_UNHEALTHY',
      `Problems found: ${failed.map(({ check }) => check).join(', ')}.`,
      { details: { findings } },
    );
};
