import { command, connectRun } from './api.ts';
import { Composer } from './composer.tsx';
import { Approval, Draft, ToolCard, Transcript } from './entries.tsx';
import { useSnapshot } from './hooks.ts';
import { Presence, Sharing } from './people.tsx';

export function Run({ id }: { id: string }) {
  const run = connectRun(id);
  const { connection, context, isSuspended, matches, hasTag } = useSnapshot(run);

  if (connection === 'refused') return <p class="centered">You have no access to this run.</p>;
  if (!context) return <p class="centered muted">Loading…</p>;

  const { title, owner, isOwner, guests, online, transcript, draft, call } = context;
  const isBusy = matches('busy');
  const needsDecision = hasTag('needsDecision') && !isSuspended;
  const callStatus = needsDecision ? 'waiting' : 'working';

  const prompt = (text: string) => command(run, { type: 'prompt', text });
  const cancel = () => command(run, { type: 'cancel' });
  const decide = (isApproved: boolean) =>
    command(run, { type: 'decide', position: transcript.length, isApproved });

  return (
    <>
      <header class="row run-header">
        <h1 class="clipped">{title}</h1>
        <Presence online={online} />
        {isOwner && <Sharing run={run} guests={guests} />}
      </header>

      <div class="scroller" tabindex={0}>
        <div class="transcript" role="log">
          <Transcript entries={transcript} />
          {call && (
            <ToolCard
              key={transcript.length}
              call={call}
              status={isSuspended ? 'suspended' : callStatus}
            >
              {needsDecision && isOwner && <Approval onDecide={decide} />}
            </ToolCard>
          )}
          {isBusy && !call && !isSuspended && <Draft {...draft} />}
        </div>
      </div>

      <footer>
        {isSuspended ? (
          <p class="notice" role="alert">
            This run is suspended because of a problem on the server. It is saved, and continues
            when the problem is fixed.
          </p>
        ) : isOwner ? (
          <Composer onSend={prompt} onStop={isBusy ? cancel : undefined} />
        ) : (
          <p class="muted">You are watching {owner}'s run.</p>
        )}
      </footer>
    </>
  );
}
