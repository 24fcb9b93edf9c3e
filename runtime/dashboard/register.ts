/** Importing this module adds the dashboard to the inspectors of this process. Its code loads on first use. */
import { registerExtension } from '../library/inspector/extension.ts';

registerExtension(async () => (await import('./dashboard.ts')).DASHBOARD);
