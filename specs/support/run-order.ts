/** Starts the longest files first, so that no core is idle at the end. `specs/durations.tsv` has their times. */
import { relative } from 'node:path';
import { BaseSequencer, type TestSpecification } from 'vitest/node';
import { readDurations } from '../../.ci/durations.ts';

export default class RunOrder extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const { root } = this.ctx.config;
    const durations = readDurations(root);
    const seconds = ({ moduleId }: TestSpecification): number =>
      durations.get(relative(root, moduleId)) ?? 0;

    return (await super.sort(files)).toSorted((a, b) => seconds(b) - seconds(a));
  }
}
