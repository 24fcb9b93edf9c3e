/** Each limit is far above what one server runs, yet low enough to be harmless when reached. */
export const APPS_MAX = 1_000;
export const AGENTS_MAX = 1_000;
export const SLOTS_PER_APP_MAX = 1_000;
/** The total across all apps. */
export const SLOTS_MAX = 10_000;
export const INSTANCES_MAX = 20_000;
export const ENDPOINTS_MAX = 20_000;
export const WATCHES_MAX = 10_000;
/** The number of deployments kept per app. The latest successful one is always kept. */
export const HISTORY_PER_APP_MAX = 100;
/** How often to poll for commits by other processes. */
export const POLL_INTERVAL_MS = 250;
/** How long a write waits for another process's write. The event loop is blocked meanwhile. */
export const BUSY_TIMEOUT_MS = 2_000;
/** The commands that can be in progress for one app. */
export const REQUESTS_PER_APP_MAX = 256;
