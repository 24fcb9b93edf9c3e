import type { Session } from '../server/session.ts';
import { account } from './api.ts';
import { useRoute, useSnapshot } from './hooks.ts';
import { NewRun } from './new-run.tsx';
import { Run } from './run.tsx';
import { Sidebar } from './sidebar.tsx';
import { SignIn } from './sign-in.tsx';

export function Workspace({ user, model, needsInvite }: Session & { user: string }) {
  const route = useRoute();
  const { connection } = useSnapshot(account);
  if (connection === 'refused') return <SignIn needsInvite={needsInvite} />;

  // A phone shows either the list or a run.
  const isList = route === 'runs';
  return (
    <div class="workspace" data-pane={isList ? 'list' : 'run'}>
      <Sidebar user={user} selected={route} />
      <main>
        <header class="banner">
          <a href="#runs">‹ Runs</a>
          <span role="status">
            {connection === 'offline'
              ? 'Reconnecting… Your runs are saved.'
              : (model ?? 'Simulator: scripted replies that sometimes fail on purpose')}
          </span>
        </header>
        {route && !isList ? <Run key={route} id={route} /> : <NewRun user={user} />}
      </main>
    </div>
  );
}
