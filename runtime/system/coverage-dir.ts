import { join, resolve } from 'node:path';

/** The state directory of a program that has no settings. */
export const defaultHome = (): string => resolve(process.env['MESH_HOME'] || '.mesh');

/** Where `mesh machine test` saves coverage, and where the inspector finds it. */
export const coverageDir = (home = defaultHome()): string => join(home, 'coverage');
