import type { CreateServerParts } from '../../library/inspector/server/inspector-server.ts';
import { createDashboardApp } from './app.ts';
import { RemoteInspectors } from './remote-inspectors.ts';
import type { DashboardRequest } from './requests.types.ts';
import { DashboardViewers } from './viewers.ts';

/** The dashboard's parts of the server thread, both on loopback and for a team. */
export const dashboardServer: CreateServerParts<DashboardRequest> = (options) => {
  const remotes = new RemoteInspectors(options.ask);
  return {
    app: createDashboardApp({ ...options, remotes }),
    viewers: new DashboardViewers(options),
    joinRemote: (server, socket) => remotes.join(server, socket),
  };
};
