/** Starts the longest files first, so that no core is idle at the end. A fresh clone has no recorded times to sort by. */
import { BaseSequencer, type TestSpecification } from 'vitest/node';

/** Roughly by duration. Files that mostly wait alternate with files that keep a core busy. */
const LONGEST = [
  'scenarios/month.',
  'scenarios/package-install.',
  'scenarios/server-failures.',
  'scenarios/replaced-runtime.',
  'scenarios/alerts.',
  'scenarios/live-actors.',
  'scenarios/laptop.',
  'cli/app-output.',
  'scenarios/apps/images.',
  'scenarios/servers-resilience.',
  'scenarios/apps/databases.',
  'scenarios/lost-server.',
  'scenarios/servers.',
  'compat/state.',
  '.long.',
  'scenarios/office.',
  'scenarios/serving.',
  'scenarios/apps/commands.',
  'scenarios/remote-deploy.',
  'scenarios/keyed-on-servers.',
  'scenarios/ticket-shop.',
  'scenarios/chaos.',
  'scenarios/random-week.',
  'gossip/simulation.',
  'scenarios/package',
  'scenarios/manual.',
  'servers',
  'programs.',
  'crashes.',
  'restarts.',
  '-kills.',
  'simulation',
  'at-scale.',
  'random-trees.',
  'specs/readme/',
];

export default class RunOrder extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rankOf = ({ project, moduleId }: TestSpecification): number => {
      const path = moduleId.slice(moduleId.lastIndexOf('/specs/'));
      const rank = LONGEST.findIndex((part) => path.includes(part));
      return rank === -1 || project.name === 'core' ? LONGEST.length : rank;
    };
    return (await super.sort(files)).toSorted((a, b) => rankOf(a) - rankOf(b));
  }
}
