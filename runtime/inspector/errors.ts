import { errorsOf } from '../../machines/kernel/coded-error.ts';

/** The error codes of the inspector and the dashboard. */
export const INSPECT_ERRORS = {
  MESH_ERR_INSPECT_PORT: {
    hint: 'Choose another port, or 0 for any free port.',
    explain:
      'The inspector could not listen on the port: it is in use, or not allowed for this ' +
      'user.',
  },
  MESH_ERR_INSPECT_FLOW_TIMED_OUT: {
    hint: 'Call `listFlows()` to see what was recorded, or raise `timeoutMs`.',
    explain:
      '`waitForFlow` found no matching flow before its timeout. It sees only the flows of its own process.',
  },
  MESH_ERR_INSPECT_PAGE: {
    hint: 'Install the package again; in a clone, look at the cause.',
    explain:
      'The page of the inspector is not there. The package has it built; in a clone it is built at ' +
      'the first use, which needs the development packages.',
  },
  MESH_ERR_INSPECT_HOST: {
    hint: 'Open it as 127.0.0.1 or localhost, or add the name to allowed_hosts in mesh.toml.',
    explain:
      'The Host of the request is neither an IP address nor localhost nor an allowed name. A website ' +
      'whose name was made to resolve to this machine (DNS rebinding) looks like this.',
  },
  MESH_ERR_INSPECT_ORIGIN: {
    hint: 'Do it on the page of the inspector.',
    explain:
      'A page of another origin tried to change something, which is refused whatever it knows.',
  },
  MESH_ERR_INSPECT_TOKEN: {
    hint: 'Open the address that `mesh inspect` printed; it works once.',
    explain:
      'The page exchanges the token of the printed address for a session, once, and keeps it in its ' +
      'tab. Run the command again for another address.',
  },
  MESH_ERR_INSPECT_READ_ONLY: {
    hint: 'Start the mesh or the inspector with --allow-send.',
    explain: 'Sending events to actors is disabled by default.',
  },
  MESH_ERR_INSPECT_RIGHTS: {
    hint: 'Ask whoever runs the server for the right: `mesh access` gives it.',
    explain:
      'On the page that a team opens by HTTPS everybody sees and changes only the apps that ' +
      '`mesh access` allows them. Actors, machines and settings are for those who may do everything.',
  },
  MESH_ERR_INSPECT_LOGIN: {
    hint: 'Ask for another link: `mesh access link NAME` prints one on the server.',
    explain:
      'The page at a host of its own is for those who logged in. A login link works once, for 15 minutes, and only ' +
      'while the person it is for has access. A passkey works on the host that it was made for, until it is removed. ' +
      'A login ends after seven days.',
  },
  MESH_ERR_INSPECT_NO_HOST: {
    hint: 'Set `page_host = "mesh.example.com"` in mesh.toml and run `mesh upgrade`; alone, use `mesh inspect`.',
    explain:
      'Login links lead to the page that the mesh serves by HTTPS at a host of its own, and this mesh has none.',
  },
  MESH_ERR_INSPECT_HOST_TAKEN: {
    hint: 'Choose another host for the app, or another `page_host`.',
    explain:
      'The page of the mesh and an app cannot have the same host: an app there could take the logins of whoever ' +
      'opens the page.',
  },
  MESH_ERR_INSPECT_MESSAGE: {
    hint: 'Reload the page.',
    explain: 'A message on the WebSocket of the inspector is none that its page sends.',
  },
  MESH_ERR_INSPECT_REQUEST: {
    hint: 'Reload the page.',
    explain: 'The body of a request to the inspector is too large, or not what it takes.',
  },
  MESH_ERR_INSPECT_RECORDING: {
    hint: 'Create one with `mesh inspect record`.',
    explain:
      'The file is not a recording, is too large, or is damaged. A recording whose end is ' +
      'missing can be opened.',
  },
  MESH_ERR_INSPECT_RECORDING_NEWER: {
    hint: 'Open it with the version of `mesh` that made it, or a later one.',
    explain: 'The recording was made by a later version of `mesh`.',
  },
  MESH_ERR_INSPECT_FAILED: {
    hint: 'Look at the log of the mesh.',
    explain:
      'A request of the page failed with an unexpected error. The log of the mesh has the ' +
      'details.',
  },
  MESH_ERR_INSPECT_BUSY: {
    retryable: true,
    hint: 'Try again in a moment.',
    explain:
      'The mesh did not answer within 15 seconds, or too many requests are waiting. It is ' +
      'busy or blocked.',
  },
  MESH_ERR_INSPECT_UNKNOWN: {
    hint: 'Look at /api/tree and /api/machines for what there is.',
    explain: 'There is no such actor, machine or address.',
  },
} as const;

/** Creates an error with a code from `INSPECT_ERRORS`. */
export const inspectError = errorsOf(INSPECT_ERRORS);
