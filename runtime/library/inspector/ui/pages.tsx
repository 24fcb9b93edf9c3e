/** The inspector's pages. They have the same shortcuts in every UI that lists them. */
import { FlowsPage } from './flows/flows-page.tsx';
import { ActorView } from './parts/actor-view.tsx';
import { EventLog } from './parts/event-log.tsx';
import { ClusterPage } from './parts/pages/cluster-page.tsx';
import { MachineList } from './parts/pages/machine-list.tsx';
import { Divider } from './parts/panes.tsx';
import { Tree } from './parts/tree.tsx';
import { hasCluster, hasFlows, hasMesh, lowerTab, recording } from './store.ts';
import type { PageDefinition } from './ui.types.ts';

export const INSPECTOR_PAGES: readonly PageDefinition[] = [
  {
    name: 'actors',
    title: 'Actors',
    shortcut: '4',
    isListed: () => true,
    content: () => (
      <>
        <Tree />
        <ActorView />
        <EventLog isWhole={false} />
        <Divider pane="side" />
        <Divider pane="tree" />
        <Divider pane={lowerTab.value} />
      </>
    ),
  },
  {
    name: 'machines',
    title: 'Machines',
    shortcut: '5',
    isListed: () => true,
    content: () => <MachineList />,
  },
  {
    name: 'events',
    title: 'Events',
    shortcut: '6',
    isListed: () => true,
    content: () => <EventLog isWhole={true} />,
  },
  {
    name: 'cluster',
    title: 'Cluster',
    shortcut: '7',
    isListed: () => hasCluster.value,
    content: () => <ClusterPage />,
  },
  {
    name: 'flows',
    title: 'Flows',
    shortcut: '8',
    isListed: () => recording.value === null && (hasMesh.value || hasFlows.value),
    content: () => <FlowsPage />,
    actorGroups: () => [],
  },
];
