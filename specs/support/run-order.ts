/** What takes longest first, mostly waiting: a fresh clone has no times to sort by. */
import { BaseSequencer, type TestSpecification } from 'vitest/node';

const LONG =
  /readme|office|random-week|programs|machine-failures|machines|crashes|restarts|simulation\.spec|package|laptop|replaced|notices|state\.spec/;

export default class RunOrder extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const sorted = await super.sort(files);
    const isLong = ({ project, moduleId }: TestSpecification): boolean =>
      project.name !== 'core' && LONG.test(moduleId);
    return [...sorted.filter(isLong), ...sorted.filter((file) => !isLong(file))];
  }
}
