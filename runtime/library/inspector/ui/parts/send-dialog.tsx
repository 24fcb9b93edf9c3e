import { useState } from 'preact/hooks';
import { typedJson } from '../../../../../machines/kernel/json.ts';
import { send } from '../live.ts';
import { endedTree, isLive, sending, type Sending } from '../store.ts';
import type { Json } from '../wire.types.ts';
import { Icon } from './icon.tsx';
import { Dialog } from './panel.tsx';

/** Parses the payload, or returns an error message. */
function dataOf(text: string): { readonly [key: string]: Json } | string {
  try {
    const value = typedJson(text === '' ? '{}' : text) as Json;
    if (value !== null && typeof value === 'object' && !Array.isArray(value))
      return value as { readonly [key: string]: Json };
    return 'The payload must be a JSON object.';
  } catch (error) {
    return error instanceof Error ? error.message : String(error);
  }
}

const PROBLEMS = {
  pending: '',
  undelivered: 'The event could not be delivered.',
  unknown: 'The connection was lost.',
};

const onClose = (): void => void (sending.value = null);

/** It stays open until the event has been delivered, whatever becomes of the actor. */
export function SendDialog({ path, event, guard, outcome }: Sending) {
  const [text, setText] = useState('{}');
  const fields = dataOf(text.trim());
  const isWrong = typeof fields === 'string';
  const hasEnded = endedTree.value?.path === path.split('/')[0];
  const obstacle = hasEnded
    ? 'The tree has ended.'
    : !isLive.value && 'The inspector is not connected.';
  const problem = obstacle || (outcome && PROBLEMS[outcome]);
  return (
    <Dialog name={`Send ${event}`} onClose={onClose}>
      <p>
        The event is sent to <code>{path}</code>. It is handled like any other event and recorded in
        the audit log.
      </p>
      {guard !== undefined && (
        <p class="warned">
          <Icon name="warning" /> <code>{guard}</code> is false if the event has no payload.
        </p>
      )}
      {problem && (
        <p class="warned" role="alert">
          <Icon name="warning" /> {problem}{' '}
          {outcome && outcome !== 'undelivered'
            ? 'The event may have arrived.'
            : 'Nothing was sent.'}
        </p>
      )}
      <form
        onSubmit={(submission) => {
          submission.preventDefault();
          if (isWrong) return;
          sending.value = { path, event, guard, outcome: 'pending' };
          send(path, { ...fields, type: event });
        }}
      >
        <label for="payload">Payload (JSON object)</label>
        <textarea
          id="payload"
          rows={6}
          spellcheck={false}
          value={text}
          aria-invalid={isWrong}
          aria-describedby="payload-fault"
          onInput={({ currentTarget }) => setText(currentTarget.value)}
        />
        <p id="payload-fault" class="fault" role="status">
          {isWrong ? fields : ''}
        </p>
        <div class="choices">
          <button type="button" onClick={onClose}>
            Cancel
          </button>
          <button
            type="submit"
            class="primary"
            disabled={isWrong || obstacle !== false || outcome === 'pending'}
          >
            <Icon name="send" />
            Send {event}
          </button>
        </div>
      </form>
    </Dialog>
  );
}
