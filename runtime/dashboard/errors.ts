import { errorsOf } from '../../machines/kernel/coded-error.ts';

/** The error codes of the team dashboard. */
export const DASHBOARD_ERRORS = {
  MESH_ERR_INSPECT_RIGHTS: {
    hint: 'Ask an administrator to grant you access with `mesh access`.',
    explain:
      'On the team dashboard, users can view and change only the apps that `mesh access` grants them. Actors, servers and environment variables are visible only to administrators.',
  },
  MESH_ERR_INSPECT_LOGIN: {
    hint: 'Ask an administrator to create a new link with `mesh access link NAME`.',
    explain:
      'The team dashboard requires a login. A login link works once, expires after 15 minutes, and requires that its user still has access. A passkey works on the hostname it was created for until it is removed. A session expires after seven days.',
  },
  MESH_ERR_INSPECT_NO_HOST: {
    hint: 'Set `page_host = "mesh.example.com"` in mesh.toml and run `mesh upgrade`. If you are the only user, use `mesh inspect` instead.',
    explain:
      'Login links point to the team dashboard, which the mesh serves over HTTPS on its own hostname. This mesh has no such hostname.',
  },
  MESH_ERR_INSPECT_HOST_TAKEN: {
    hint: 'Choose another hostname for the app, or change `page_host`.',
    explain:
      'The dashboard and an app cannot share a hostname, because the app could steal the sessions of dashboard users.',
  },
} as const;

export const dashboardError = errorsOf(DASHBOARD_ERRORS);
