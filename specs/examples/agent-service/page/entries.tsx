import type { ComponentChildren } from 'preact';
import { useMemo } from 'preact/hooks';
import type { Entry, ToolCall } from '../actors/transcript.ts';
import { Form } from './form.tsx';

const LABELS = {
  waiting: 'Needs approval',
  working: 'Running',
  suspended: 'Suspended',
  done: 'Done',
  skipped: 'Not run',
  unconfirmed: 'Not confirmed',
};

interface ToolCardProps {
  call: ToolCall;
  status: keyof typeof LABELS;
  children: ComponentChildren;
}

export const ToolCard = ({ call, status, children }: ToolCardProps) => (
  <article class="card tool" data-status={status}>
    <div class="row">
      <code>
        <b>{call.name}</b> {call.arguments}
      </code>
      <span class={`badge ${status}`}>{LABELS[status]}</span>
    </div>
    {children}
  </article>
);

export const Approval = ({ onDecide }: { onDecide: (isApproved: boolean) => Promise<void> }) => (
  <Form class="row" action={({ answer }) => onDecide(answer === 'yes')}>
    <button class="primary" name="answer" value="yes">
      Approve
    </button>
    <button>Reject</button>
    <small>The agent waits for up to a day.</small>
  </Form>
);

export const Draft = ({ text = '', attempt = 1, problem = '' }) => (
  <div class="assistant" aria-busy>
    <p class="draft">{text}</p>
    {attempt > 1 && <span class="badge waiting">Retrying the model: attempt {attempt}</span>}
    {problem && <p class="muted">{problem}</p>}
  </div>
);

function renderEntry(entry: Entry, position: number) {
  const text = <p class="text">{entry.text}</p>;
  return entry.kind === 'tool' ? (
    <ToolCard key={position} call={entry.call} status={entry.outcome}>
      {text}
    </ToolCard>
  ) : (
    <article key={position} class={entry.kind}>
      {text}
    </article>
  );
}

/** Unchanged parts of a view keep their identity, so a streamed word renders only the draft. */
export const Transcript = ({ entries }: { entries: Entry[] }) =>
  useMemo(() => <>{entries.map(renderEntry)}</>, [entries]);
