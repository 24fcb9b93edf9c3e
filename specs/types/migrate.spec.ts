/** @module-tag slow */
import { expect, it } from 'vitest';
import { compile } from '../support/types/compile.ts';

const MACHINE = `
import { keyed } from 'mycelium-mesh';
import { checkRelease, savedRelease } from 'mycelium-mesh/testing';
import { createMachine, type Snapshot, type SnapshotFrom } from 'xstate';

const logic = createMachine({ id: 'order', version: '2', context: { total: 0 } });
`;

const INFERRED = `${MACHINE}
keyed({ id: 'a', logic, resume: { from: 'snapshot', migrate: (old) => ({ ...old, context: { total: old.context.total * 100 } }) } });
await checkRelease(savedRelease(logic), logic, { migrate: (old) => ({ ...old, value: 'paid' }) });
// @ts-expect-error The name is misspelt.
keyed({ id: 'a', logic, resume: { from: 'snapshot', migrate: (old) => old.contxt } });
`;

const ANNOTATED = `${MACHINE}
interface Old { context: { total: number }; value: 'new' | 'paid'; note: string }
const migrations = [
  (old: unknown) => old,
  (old: object) => old,
  (old: Old) => old,
  (old: SnapshotFrom<typeof logic>) => old,
  (old: Snapshot<unknown>) => old,
  (old: Record<string, unknown>, version?: string) => ({ ...old, version }),
] as const;
for (const migrate of migrations) keyed({ id: 'a', logic, resume: { from: 'snapshot', migrate } });
keyed({ id: 'a', logic, resume: { from: 'snapshot', migrate: (old) => old as Old } });
keyed({ id: 'a', logic, resume: { from: 'snapshot', migrate: (old) => old as SnapshotFrom<typeof logic> } });
`;

it('types the snapshot in migrate, and accepts the annotations and casts of existing programs', async () => {
  expect(await compile({ inferred: INFERRED, annotated: ANNOTATED })).toEqual({
    inferred: '',
    annotated: '',
  });
});
