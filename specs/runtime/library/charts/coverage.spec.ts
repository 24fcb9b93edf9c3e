import { mkdtemp, rm, writeFile } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createMachine, stateIn } from 'xstate';
import { describe, expect, it } from 'vitest';
import { detailedChartOf } from '../../../../runtime/library/charts/action-text.ts';
import { chartOf } from '../../../../runtime/library/charts/chart.ts';
import {
  chartHash,
  coverageIn,
  coverageOf,
  readCoverage,
  writeCoverage,
} from '../../../../runtime/library/charts/coverage.ts';
import { coverageView } from '../../../../runtime/library/inspector/views/coverage-view.ts';
import { scratch } from '../../../support/scratch.ts';

const door = (description: string, target: string) =>
  chartOf(
    createMachine({
      id: 'door',
      description,
      initial: 'closed',
      states: { closed: { on: { open: target } }, open: {}, ajar: {} },
    }),
  );

describe('chartHash', () => {
  it('changes with a transition, and not with a description', () => {
    expect(chartHash(door('one', 'open'))).toBe(chartHash(door('other', 'open')));
    expect(chartHash(door('one', 'open'))).not.toBe(chartHash(door('one', 'ajar')));
  });
});

describe('coverage files', () => {
  it('are read back unchanged, and other files are rejected', async () => {
    const folder = await mkdtemp(join(tmpdir(), 'coverage-'));
    try {
      const coverage = coverageOf(door('', 'open'), new Map([['closed|open|0', 3]]));
      const path = join(folder, 'deeper', 'door.json');
      await writeCoverage(path, coverage, createMachine({}));
      expect(await readCoverage(path)).toMatchObject(coverage);
      expect(coverage.transitions).toEqual([
        { source: 'closed', event: 'open', index: 0, count: 3 },
      ]);
      for (const text of ['{', '{"machine":"door"}', '[]']) {
        await writeFile(join(folder, 'broken.json'), text);
        await expect(readCoverage(join(folder, 'broken.json'))).rejects.toMatchObject({
          code: 'MESH_ERR_CHART_COVERAGE',
        });
      }
      expect(await coverageIn(folder, 'door')).toEqual([]);
      expect(await coverageIn(join(folder, 'deeper'), 'door')).toMatchObject([coverage]);
      expect(await coverageIn(join(folder, 'nowhere'), 'door')).toEqual([]);
      await expect(
        writeCoverage(join(path, 'below'), coverage, createMachine({})),
      ).rejects.toMatchObject({
        code: 'MESH_ERR_CHART_COVERAGE',
      });
    } finally {
      await rm(folder, { recursive: true });
    }
  });
});

describe('coverageView', () => {
  const machineOf = (go = {}, root = {}) =>
    createMachine({
      initial: 'a',
      states: { a: { on: { go: { target: 'b', guard: stateIn('a'), ...go } } }, b: {} },
      ...root,
    });
  const counted = (machine) => coverageOf(chartOf(machine), new Map([['a|go|0', 2]]));
  const viewOf = (machine, folder) => coverageView(detailedChartOf(machine), folder.path);
  const shown = { covered: 1, total: 1, transitions: [{ id: 'a|go|0', count: 2 }] };

  it('shows no coverage of another definition with the same id', async () => {
    using folder = scratch();
    await writeCoverage(folder.file('a.json'), counted(machineOf()), machineOf());
    expect(await viewOf(machineOf({}, { description: 'new' }), folder)).toMatchObject(shown);
    for (const other of [
      machineOf({ target: 'a' }),
      machineOf({ guard: stateIn('b') }),
      machineOf({ actions: 'save' }),
      machineOf({ reenter: true }),
      machineOf({}, { initial: 'b' }),
      machineOf({}, { invoke: { src: 'load' } }),
    ])
      expect(await viewOf(other, folder)).toMatchObject({ available: false });
  });

  it('recognizes a machine whose code another compiler has printed', async () => {
    using folder = scratch();
    const [one, other] = [
      machineOf({
        guard: (a) => a.n === undefined,
        actions: (a) => a.self.send({ type: 'a sentence that is too long' }),
      }),
      machineOf({ guard: (e) => e.n === void 0, actions: (e) => e.n }),
    ];
    await writeCoverage(folder.file('a.json'), counted(one), one);
    expect(await viewOf(other, folder)).toMatchObject(shown);
  });

  it('reads a file without a definition by its transitions, until a new run supersedes it', async () => {
    using folder = scratch();
    await writeFile(folder.file('old.json'), JSON.stringify(counted(machineOf())));
    expect(await viewOf(machineOf(), folder)).toMatchObject(shown);
    expect(await viewOf(machineOf({ target: 'a' }), folder)).toMatchObject({ available: false });
    await writeCoverage(folder.file('new.json'), counted(machineOf()), machineOf());
    expect(await viewOf(machineOf(), folder)).toMatchObject(shown);
  });
});
