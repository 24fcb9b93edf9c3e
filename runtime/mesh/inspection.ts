/**
 * Inspection of a running mesh: inspectors, the team dashboard, recordings, and sending events to
 * actors.
 */
import { inspectError } from '../library/inspector/errors.ts';
import type { Inspector, InspectorOptions } from '../library/inspector/inspector.types.ts';
import { Inspectors, type SendRequest } from '../library/inspector/inspectors.ts';
import { recordFor } from '../library/inspector/recording/record-tree.ts';
import type { MeshSource } from '../dashboard/views/mesh-source.types.ts';
import type { MeshOptions, MeshParts } from './compose.ts';
import type { MeshControl } from './control/mesh-control.ts';
import { sendElsewhere } from './server-api/server-control.ts';
import { ServerInspectors } from './server-api/server-inspectors.ts';
import type { PageControl } from './login/dashboard-control.ts';
import { openDashboard, type Dashboard } from './login/dashboard.ts';
import '../dashboard/register.ts';

export type InspectionControl = Pick<MeshControl, 'inspect' | 'record' | 'send'> & PageControl;

export type OpenInspector = (options: InspectorOptions) => Promise<Inspector>;

/** `source` provides the dashboard's data. Registers the clean-up on `stack`. */
export function openInspection(
  parts: MeshParts,
  { allowSend = false, allowedHosts = [], logger }: MeshOptions,
  source: MeshSource,
  stack: AsyncDisposableStack,
): Readonly<{ control: InspectionControl; dashboard: Dashboard; open: OpenInspector }> {
  const title = parts.servers && { title: `mesh on ${parts.server}` };
  const onAudit = (path: string, text: string): void =>
    logger?.({ level: 'warn', message: `audit: ${path}: ${text}` });
  // The tree does not exist yet, because the team dashboard is one of its children.
  let opened: Inspectors | undefined;
  const inspectors = (): Inspectors => (opened ??= new Inspectors(parts.tree, sources));
  stack.defer(() => opened?.close());
  const others = stack.adopt(new ServerInspectors(parts), (one) => one.close());
  const mesh = { ...source, inspectorOf: others.urlOf };
  const sources = { mesh, coverageDir: parts.paths.coverage, onAudit };
  const dashboard = stack.adopt(
    openDashboard(parts, sources, () => source.info()),
    (one) => one.close(),
  );
  const control: InspectionControl = {
    pageLink: (request) => dashboard.pageLink(request),
    pageLogOut: (request) => dashboard.pageLogOut(request),
    inspect: async ({ machines: allServers = false, ...options } = {}) => {
      const own = await inspectors().invite({ allowedHosts, ...title, ...options });
      return allServers ? others.invite(own) : own;
    },
    record: ({ forMs } = {}, signal) => recordFor(parts.tree, forMs, signal),
    send: async (request) => {
      if (await sendElsewhere(parts, request)) return;
      if (!allowSend && !inspectors().isSending) throw readOnly(request);
      onAudit(request.path, `${request.event.type} was sent from the command line`);
      await inspectors().send(request);
    },
  };
  const open: OpenInspector = (options) =>
    inspectors().open({ allowedHosts, ...title, ...options });
  return { control, dashboard, open };
}

const readOnly = ({ path, event }: SendRequest) =>
  inspectError(
    'MESH_ERR_INSPECT_READ_ONLY',
    `Cannot send ${event.type} to ${path}: this mesh is read-only.`,
  );
