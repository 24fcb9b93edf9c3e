/** An actor that resumes with a value that cannot be stored would crash on every event. */
import type { CodedError } from '../../../../machines/kernel/coded-error.ts';
import { escaped, type Replacer } from '../../../../supervisor/durable/placeholders.ts';
import { toPlainJson } from '../../../../supervisor/durable/plain-json.ts';
import { logicOf } from '../../../../supervisor/durable/releases/chart.ts';
import type { SavedMachine } from '../../../../supervisor/durable/releases/fit.ts';
import { kindOf } from '../../../../supervisor/durable/stored-errors.ts';
import { isUsualMachine } from '../../../../supervisor/durable/stored-refs.ts';
import { PathRef, isMachine } from '../../../../supervisor/xstate/shape.ts';

/** Only a running tree can tell whether it can store a ref. */
const WITHOUT_REFS: Replacer = {
  replace: (value) => (value instanceof PathRef || 'getSnapshot' in value ? null : undefined),
};

/** These values may only show that the check lacks the real input. */
const INCONCLUSIVE = new Set([Number.NaN, Infinity, -Infinity, undefined].map(kindOf));

/** Throws if the context of the machine, or of a machine below it, is not plain data. */
export function assertStorable(logic: unknown, saved: SavedMachine): void {
  if (!isMachine(logic) || !isUsualMachine(logic as never)) return;

  for (const [field, value] of Object.entries<unknown>({ ...saved.context }))
    try {
      toPlainJson(logic.id, { [field]: escaped(value, 'other', WITHOUT_REFS) });
    } catch (cause) {
      const { at, found } = (cause as CodedError).details as { at: string; found: string };
      const problem = `the context field ${at} is ${found}, which cannot be stored`;
      if (!INCONCLUSIVE.has(found)) throw new Error(`machine ${logic.id}: ${problem}`, { cause });
    }

  for (const { src, snapshot } of Object.values(saved.children ?? {}))
    if (snapshot) assertStorable(logicOf(logic, src), snapshot);
}
