import type { InspectorExtension } from '../library/inspector/extension.ts';
import { dashboardPageDir } from './page-dir.ts';
import { DashboardSession } from './session.ts';

/** The dashboard, as an extension of the inspector. */
export const DASHBOARD: InspectorExtension = {
  // A bundle may have no `import.meta.url`, so loading this module must not need it.
  get worker() {
    return new URL('./server/local.worker.ts', import.meta.url);
  },
  pageDir: dashboardPageDir,
  extendSession: (host) => new DashboardSession(host),
};
