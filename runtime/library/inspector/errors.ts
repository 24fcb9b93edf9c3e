import { errorsOf } from '../../../machines/kernel/coded-error.ts';

/** The error codes of the inspector. */
export const INSPECT_ERRORS = {
  MESH_ERR_INSPECT_PORT: {
    hint: 'Choose another port, or 0 for any free port.',
    explain:
      'The inspector could not listen on the port. The port is in use, or this user may not bind it.',
  },
  MESH_ERR_INSPECT_FLOW_TIMED_OUT: {
    hint: 'Call `listFlows()` to see what was recorded, or raise `timeoutMs`.',
    explain:
      '`waitForFlow` found no matching flow before its timeout. It sees only the flows of its own process.',
  },
  MESH_ERR_INSPECT_PAGE: {
    hint: 'Reinstall the package. In a clone, check the cause of this error.',
    explain:
      'The web UI files are missing. The package includes them prebuilt. A clone builds them on first use, which requires the development dependencies.',
  },
  MESH_ERR_INSPECT_HOST: {
    hint: 'Use 127.0.0.1 or localhost in the URL, or add the hostname to allowed_hosts in mesh.toml (`allowedHosts` in a script).',
    explain:
      'The Host header is not an IP address, localhost or an allowed hostname. Such requests are refused to prevent DNS rebinding attacks.',
  },
  MESH_ERR_INSPECT_ORIGIN: {
    hint: 'Make the change in the dashboard itself.',
    explain:
      'A web page from another origin tried to make a change. Cross-origin changes are always refused.',
  },
  MESH_ERR_INSPECT_TOKEN: {
    hint: 'Open the one-time URL that your command or script printed.',
    explain:
      'The browser exchanges the one-time token in the URL for a session, which it stores in the tab. Run the command again to get a new URL.',
  },
  MESH_ERR_INSPECT_READ_ONLY: {
    hint: 'Start the mesh or the inspector with --allow-send (`allowSend: true` in a script).',
    explain: 'Sending events to actors is disabled by default.',
  },
  MESH_ERR_INSPECT_MESSAGE: {
    hint: 'Reload the page.',
    explain: 'The inspector received an invalid WebSocket message.',
  },
  MESH_ERR_INSPECT_REQUEST: {
    hint: 'Reload the page.',
    explain: 'The body of a request to the inspector is invalid or too large.',
  },
  MESH_ERR_INSPECT_RECORDING: {
    hint: 'Check the path. `mesh inspect open --help` says which files can be opened.',
    explain:
      'The file is not a recording, is too large, or is corrupt. A recording that is only truncated can still be opened.',
  },
  MESH_ERR_INSPECT_RECORDING_NEWER: {
    hint: 'Open the recording with the release that created it, or a newer one.',
    explain: 'The recording was created by a newer release, in a newer format.',
  },
  MESH_ERR_INSPECT_FAILED: {
    hint: 'Check the log of the mesh or script.',
    explain: 'A request failed with an unexpected error. The log has the details.',
  },
  MESH_ERR_INSPECT_BUSY: {
    retryable: true,
    hint: 'Try again in a moment.',
    explain:
      'The inspected process did not respond within 15 seconds, or too many requests are waiting. It is busy or blocked.',
  },
  MESH_ERR_INSPECT_UNKNOWN: {
    hint: 'List the actors with /api/tree and the state machines with /api/machines.',
    explain: 'The actor, state machine or URL does not exist.',
  },
} as const;

/** Creates an error with a code from `INSPECT_ERRORS`. */
export const inspectError = errorsOf(INSPECT_ERRORS);
