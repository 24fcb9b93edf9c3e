import { existsSync } from 'node:fs';
import { join } from 'node:path';

/**
 * Whether `mesh coordinator init` has created a Coordinator in the state directory. Its owner
 * decides who gets certificates, so the built-in Coordinator must not replace it if `--coordinator`
 * is forgotten.
 */
export const hasOwnCoordinator = (home: string): boolean =>
  existsSync(join(home, 'coordinator', 'coordinator.json'));
