/** The entry of the UI in `mycelium-mesh`: the dashboard's pages, followed by the inspector's. */
import { INSPECTOR_PAGES } from '../../library/inspector/ui/pages.tsx';
import { startUi } from '../../library/inspector/ui/start-ui.tsx';
import { hasMesh } from '../../library/inspector/ui/store.ts';
import type { PageDefinition } from '../../library/inspector/ui/ui.types.ts';
import { Crumbs, StoredChart } from './apps/app-actors.tsx';
import { AppsPage } from './apps/apps-page.tsx';
import { AccountTools, Banners, ServerSelect } from './frame.tsx';
import { applyMessage, forgetViews, loadServersOnConnect, pollServers } from './live.ts';
import { hasLogins } from './login/login.ts';
import { TEAM_LOGIN } from './login/team-login.tsx';
import { MessagesPage } from './messages/messages-page.tsx';
import { ServersPage } from './servers/servers-page.tsx';
// These come after the inspector's stylesheets, which `start-ui.tsx` imports.
import './style/details.css';
import './style/posts.css';
import './style/apps.css';
import './style/team.css';

const isListed = (): boolean => hasMesh.value;

const DASHBOARD_PAGES: readonly PageDefinition[] = [
  {
    name: 'apps',
    title: 'Apps',
    shortcut: '1',
    isListed,
    content: () => <AppsPage />,
    className: (app) => (app === null ? 'apps' : 'app'),
    view: (app) => (app === null ? 'workloads' : `app/${app}`),
    actorGroups: (app) => (app === null ? [] : [app]),
  },
  {
    name: 'nodes',
    aliases: ['mesh', 'servers'],
    title: 'Servers',
    shortcut: '2',
    isListed,
    content: () => <ServersPage />,
    view: () => 'mesh',
    actorGroups: () => [],
  },
  {
    name: 'messages',
    title: 'Messages',
    shortcut: '3',
    isListed,
    content: () => <MessagesPage />,
    view: () => 'messages',
    actorGroups: () => [],
  },
];

startUi(
  {
    pages: [...DASHBOARD_PAGES, ...INSPECTOR_PAGES],
    linkCommand: 'mesh inspect',
    allowSendCommand: 'mesh inspect --allow-send',

    banners: () => <Banners />,
    tools: () => <ServerSelect />,
    ...(hasLogins && { account: () => <AccountTools /> }),
    clusterTitle: (app) => (
      <div class="title wide">
        <Crumbs name={app} tab="actors" />
      </div>
    ),
    clusterPanels: ({ charts }) =>
      charts?.map((chart) => <StoredChart key={chart.path} {...chart} />),

    onMessage: applyMessage,
    onPoll: pollServers,
    onForget: forgetViews,
  },
  hasLogins ? TEAM_LOGIN : undefined,
);
loadServersOnConnect();
