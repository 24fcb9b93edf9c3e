import type { ComponentChild } from 'preact';
import { useEffect, useState } from 'preact/hooks';
import { FlowsPage } from '../flows/flows-page.tsx';
import { hasLogins } from '../../../../dashboard/ui/login/login.ts';
import { lastSeenMs, isHelpOpen, isLive, serverList, toast, route, title } from '../store.ts';
import { timeOfDay } from '../names.ts';
import type { PageName } from '../route.ts';
import { PasskeyOffer } from '../../../../dashboard/ui/login/account.tsx';
import { ActorView } from './actor-view.tsx';
import { EventLog } from './event-log.tsx';
import { Header } from './header.tsx';
import { AppsPage } from '../../../../dashboard/ui/apps/apps-page.tsx';
import { Icon, IconButton } from './icon.tsx';
import { KeyHelp, useKeys } from './keys.tsx';
import { ClusterPage } from './pages/cluster-page.tsx';
import { MachineList } from './pages/machine-list.tsx';
import { MessagesPage } from '../../../../dashboard/ui/messages/messages-page.tsx';
import { ServersPage } from '../../../../dashboard/ui/servers/servers-page.tsx';
import { Divider } from './panes.tsx';
import { Tree } from './tree.tsx';

function Toast() {
  const current = toast.value;
  return (
    <output class="notices" role="status">
      {current && (
        <div class={current.isBad ? 'notice bad' : 'notice'}>
          <Icon name={current.isBad ? 'warning' : 'check'} />
          <span>{current.text}</span>
          <IconButton
            icon="cross"
            class="bare"
            onClick={() => (toast.value = null)}
            name="Dismiss"
          />
        </div>
      )}
    </output>
  );
}

const CONTENTS: Readonly<Record<PageName, () => ComponentChild>> = {
  apps: () => <AppsPage />,
  nodes: () => <ServersPage />,
  actors: () => (
    <>
      <Tree />
      <ActorView />
      <EventLog isWhole={false} />
      <Divider pane="side" />
      <Divider pane="tree" />
      <Divider pane="log" />
    </>
  ),
  machines: () => <MachineList />,
  cluster: () => <ClusterPage />,
  flows: () => <FlowsPage />,
  messages: () => <MessagesPage />,
  events: () => <EventLog isWhole={true} />,
};

/** The warning is delayed because most dropped connections recover quickly. */
const WARNING_DELAY_MS = 2_500;

/** The banner shown when the connection is lost. */
function ConnectionLost() {
  const [isLate, setLate] = useState(false);
  useEffect(() => {
    const timer = setTimeout(() => setLate(true), WARNING_DELAY_MS);
    return () => clearTimeout(timer);
  }, []);
  return isLate ? (
    <p class="offer bad" role="alert">
      <Icon name="warning" />
      <span>
        {route.value.server ?? title.value} is not responding. Showing data from{' '}
        {timeOfDay(lastSeenMs.value)}. Retrying every second.
      </span>
    </p>
  ) : null;
}

/** The root component. */
export function Page() {
  useKeys();
  const { page, subject } = route.value;
  return (
    <>
      <Header />
      {isLive.value ? hasLogins && <PasskeyOffer /> : <ConnectionLost />}
      {serverList.value?.notes.map((text) => (
        <p key={text} class="offer bad" role="status">
          <Icon name="warning" />
          <span>{text}</span>
        </p>
      ))}
      <main
        class={`${page === 'apps' && subject !== null ? 'app' : page} ${isLive.value ? '' : 'stale'}`}
      >
        {CONTENTS[page]()}
      </main>
      <Toast />
      {isHelpOpen.value && <KeyHelp />}
    </>
  );
}
