/** Forwards messages from keyed actors to durable children that are not keyed. Message IDs deduplicate them. */
import type { EventObject } from 'xstate';
import { codeOf, errorMessage } from '../../machines/kernel/coded-error.ts';
import { NO_SUCH_CHILD } from '../child-path.ts';
import { eventRefused } from '../durable/acknowledgements.ts';
import { refusalOf } from '../durable/outbox.ts';
import type { Recipient } from '../durable/recipient.ts';
import { SENDER, senderIn, type Relayed } from '../durable/stored-sender.ts';
import { traceIn } from '../durable/stored-trace.ts';
import type { Tracer } from '../ports.ts';
import type { TreeScope } from '../supervisor.ts';
import { Loop, type ClusterScope } from './loop.ts';
import { logDeadLetter, parseEvent, storedText } from './messages.ts';
import { LOCAL_SLOT, type StoredMessage } from './store.ts';

/** The delay before messages are offered again to a child that could not take them. */
const RETRY_MS = 100;

interface ForwarderHost {
  readonly tree: TreeScope;
  readonly tracer: Tracer | undefined;
  isRunning(): boolean;
  recipientAt(path: string): Recipient;
  send(path: string, event: EventObject, options: { id: string } & Relayed): Promise<unknown>;
}

const mayRunAgain = (recipient: Recipient): boolean =>
  typeof recipient === 'object' ? !recipient.registryEntry?.isFinished : recipient === 'later';

function isTemporary(error: unknown, recipient: Recipient): boolean {
  const refusal = refusalOf(error);
  if (refusal) return refusal !== 'dropped' && refusal !== NO_SUCH_CHILD && mayRunAgain(recipient);
  return /_(TIMED_OUT|UNAVAILABLE)$/.test(codeOf(error) ?? '');
}

export function startForwarder(scope: ClusterScope, host: ForwarderHost): Loop {
  const { store } = scope;
  const slots = Uint8Array.from({ length: LOCAL_SLOT + 1 }, (_, at) => Number(at === LOCAL_SLOT));
  /** The recipients that are skipped until all others have their messages. */
  const postponed = new Set<string>();

  function forward(message: StoredMessage): Promise<unknown> {
    const recipient = host.recipientAt(message.path);
    // The tree would count each attempt to reach a stopped child as a dead letter.
    if (typeof recipient === 'object' && recipient.status === 'stopped' && mayRunAgain(recipient))
      return Promise.reject(eventRefused(message.path, 'not_running'));

    const event = parseEvent(message, host.tree) ?? { type: '?' };
    const options = { id: `keyed#${message.seq}`, [SENDER]: senderIn(message.event) };
    const send = () => host.send(message.path, event, options);
    return host.tracer ? host.tracer.within(traceIn(message.event), send) : send();
  }

  async function turn(): Promise<number> {
    const selection = { slots, except: [...postponed], also: [] };
    const messages = await loop.retry('Reading messages', () => store.messages(selection));
    if (messages.length === 0) {
      postponed.clear();
      return selection.except.length === 0 ? Infinity : RETRY_MS;
    }

    const results = await Promise.allSettled(messages.map(forward));
    const applied: number[] = [];
    for (const [at, { seq, path, event }] of messages.entries()) {
      const result = results[at];
      if (result?.status !== 'rejected') applied.push(seq);
      else if (!host.isRunning() || isTemporary(result.reason, host.recipientAt(path)))
        postponed.add(path);
      else {
        const letter = { path, event, reason: storedText(errorMessage(result.reason)) };
        await loop.retry('Storing a dead letter', () => store.addDeadLetter(letter, seq));
        logDeadLetter(host.tree, letter);
      }
    }

    await loop.retry('Deleting messages', () => store.remove(applied));
    return 0;
  }

  const loop: Loop = new Loop(scope, 'forwarding', turn);
  return loop;
}
