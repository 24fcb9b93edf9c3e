import { now } from '../../../library/inspector/ui/store.ts';
import { views } from '../store.ts';
import { Empty } from '../../../library/inspector/ui/parts/panel.tsx';
import { Message } from './message.tsx';
import { Unavailable } from '../unavailable.tsx';

/** The messages that `mesh msg ls` lists, newest first. Unverified messages are marked. */
export function MessagesPage() {
  const view = views.value.messages;
  if (!view?.available)
    return (
      <section class="panel" aria-label="Messages">
        <Unavailable what="messages" availability={view} />
      </section>
    );
  const rows = [...view.rows, ...view.privateRows].toSorted(
    (a, b) => b.createdAt.localeCompare(a.createdAt) || b.row - a.row,
  );
  return (
    <section class="panel" aria-label="Messages">
      <div class="bar">
        <h2>Messages</h2>
        <span class="soft tally">{rows.length} shown, newest first</span>
      </div>
      {rows.length === 0 ? (
        <Empty title="No messages yet" command="mesh msg post 'hello, mesh'">
          Messages are signed and reach every peer, including those that are offline now.
        </Empty>
      ) : (
        <ol class="posts scrolled" tabIndex={0} aria-label="Feed">
          {rows.map((message) => (
            <Message key={message.id} message={message} nowMs={now.value} />
          ))}
        </ol>
      )}
    </section>
  );
}
