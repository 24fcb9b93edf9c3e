/** Decides what each user may follow and see, and sends the app list as diffs. */
import type { AuthenticatedUser } from '../../library/inspector/server/user.ts';
import {
  Viewers,
  type ViewersOptions,
  type ViewEncoder,
} from '../../library/inspector/server/viewers.ts';
import type { ClientMessage } from '../../library/inspector/ui/wire.types.ts';
import { changesBetween, type AppsMessage } from '../ui/app-changes.ts';
import { appOfSlot } from '../ui/app-names.ts';
import type { AppView, ViewName, Views, WorkloadLine, WorkloadsView } from '../ui/views.types.ts';

const VIEW_NAME = /^(?:workloads|mesh|messages|app\/[a-z0-9-]{1,63})$/;

const FORBIDDEN = {
  code: 'MESH_ERR_INSPECT_RIGHTS',
  message: 'You do not have permission to view this.',
};

export class DashboardViewers extends Viewers {
  constructor(options: ViewersOptions) {
    super(options, {
      hasView: (name) => VIEW_NAME.test(name),
      groupOf: appOfSlot,
      refusal: (user, message) => (mayAsk(user, message) ? undefined : FORBIDDEN),
      createEncoder,
    });
  }
}

function createEncoder(user: AuthenticatedUser, takesChanges: boolean): ViewEncoder {
  let lastSent: string | undefined;
  /** The app list that the browser has, if it accepts diffs. */
  let apps: WorkloadsView | undefined;

  return (message, text) => {
    const shown = shownTo(user, message.view as ViewName, message.body as Views[ViewName]);
    const whole = shown === message.body ? text : JSON.stringify({ ...message, body: shown });
    // The change may be limited to data that this user cannot see.
    if (whole === lastSent) return undefined;
    lastSent = whole;

    const before = apps;
    if (takesChanges && message.view === 'workloads') apps = shown as WorkloadsView;
    if (before?.available !== true || apps?.available !== true) return whole;
    return JSON.stringify({
      type: 'apps',
      changes: changesBetween(before, apps),
    } satisfies AppsMessage);
  };
}

/** Only administrators can watch actors. Other users can follow only their own apps. */
const mayAsk = (user: AuthenticatedUser, message: ClientMessage): boolean =>
  user.seesAll ||
  (message.type === 'watch' && message.path === null) ||
  (message.type === 'follow' && (message.view === null || mayFollow(user, message.view)));

const appOf = (view: string): string | undefined => /^app\/(.+)$/.exec(view)?.[1];

/** Returns whether the user may request this view. */
function mayFollow(user: AuthenticatedUser, view: string): boolean {
  const app = appOf(view);
  return user.seesAll || view === 'workloads' || (app !== undefined && user.mayView(app));
}

/** Removes the data that the user may not see from a view. */
export function shownTo<Name extends ViewName>(
  user: AuthenticatedUser,
  view: Name,
  body: Views[Name],
): Views[Name] {
  if (user.seesAll || !body.available) return body;
  const shown =
    view === 'workloads'
      ? appsOf(user, body as Extract<WorkloadsView, { available: true }>)
      : appOnly(body as Extract<AppView, { available: true }>);
  return shown as Views[Name];
}

/** Keeps only the user's apps and the agents that run them. */
function appsOf(
  { mayView }: AuthenticatedUser,
  { apps, nodes: agents, troubles: problems }: Extract<WorkloadsView, { available: true }>,
): WorkloadsView {
  const own = apps.filter(({ app }) => mayView(app)).map(withoutActors);
  const used = new Set(own.flatMap(({ instances }) => instances.map(({ node: agent }) => agent)));
  return {
    available: true,
    troubles: problems.filter(({ app }) => app !== null && mayView(app)),
    apps: own,
    nodes: agents.filter((agent) => used.has(agent)),
    unreachable: [],
  };
}

const appOnly = (view: Extract<AppView, { available: true }>): AppView => ({
  ...view,
  app: withoutActors(view.app),
  environment: null,
});

const withoutActors = (line: WorkloadLine): WorkloadLine => ({
  ...line,
  instances: line.instances.map((one) => ({ ...one, path: '' })),
});
