/** The directories of the built UIs. A clone builds each one on first use. */
import { fileURLToPath } from 'node:url';
import { pageBuilder, pageDir } from '../library/inspector/page-dir.ts';

const builtPage = (): string => fileURLToPath(new URL('dist/', import.meta.url));

export const dashboardPageDir = (): Promise<string> =>
  pageDir(builtPage(), pageBuilder(), 'buildDashboard');

export const feedPageDir = (): Promise<string> =>
  pageDir(`${builtPage()}feed/`, pageBuilder(), 'buildFeed');
