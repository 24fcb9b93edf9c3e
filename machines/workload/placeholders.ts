/** The placeholders in a manifest. They are apart from its schema, so that worker threads need not load zod. */

/** Placeholder for the extracted binary's path in `runtime.command`, `args` and `env` values. */
export const BINARY_PLACEHOLDER = '{binary}';

/** Placeholder for the spore's unpacked directory, in the same fields. */
export const FOLDER_PLACEHOLDER = '{dir}';

/** Placeholder for the instance's port in `runtime.args` and `env` values. */
export const PORT_PLACEHOLDER = '{port}';

/**
 * Placeholder for a Unix socket path, in the same fields. The instance listens there instead of on
 * a port.
 */
export const SOCKET_PLACEHOLDER = '{socket}';

/** Placeholder for the volume of an app with `"data": true`, in the same fields as `{dir}`. */
export const DATA_PLACEHOLDER = '{data}';

/** Placeholder for the built-in static file server, which takes a directory as its argument. */
export const SITE_PLACEHOLDER = '{static_site}';
