/** The worker thread of a dashboard on 127.0.0.1. */
import { serveOnLoopback } from '../../library/inspector/server/loopback.ts';
import { dashboardServer } from './dashboard-server.ts';

await serveOnLoopback(dashboardServer);
