/** Formats gossip messages for the terminal. */
import { progressOf, type MessageView } from '../../../gossip/message-view.ts';
import { duration } from '../../../library/commands/output/format.ts';
import { paint } from '../../../library/commands/output/output.ts';

/** Number of id digits shown; enough for a user to tell peers apart. */
const ID_SHOWN = 8;

export const peerName = (peerId: string, name: string | null): string =>
  name ?? peerId.slice(0, ID_SHOWN);

/**
 * Formats the time, id, author, recipient and text. An asterisk marks an unread message, and
 * continuation lines are indented.
 */
export function formatMessage(message: MessageView): string {
  const { id, createdAt, author, authorName, text, isVerified, isOwn, isUnread, bytes } = message;
  const at = paint(process.stdout, 'dim', createdAt.slice(0, 19).replace('T', ' '));
  const mark = paint(process.stdout, 'dim', `${isUnread ? '*' : ' '}${id.slice(0, ID_SHOWN)}`);
  const name = isOwn ? 'me' : peerName(author, authorName);
  const sender = paint(
    process.stdout,
    isVerified ? 'cyan' : 'yellow',
    isVerified ? name : `${name}?`,
  );
  const progress = formatProgress(message);
  const body = text === null ? `(${String(bytes)} bytes, not readable here)` : text;
  const lines = body.trimEnd().replaceAll('\n', '\n    ');
  return `${at} ${mark}  ${sender}${formatDetails(message)}  ${lines}${progress}`;
}

/**
 * Describes the recipient of a private message, the message it replies to, its delay, and whether
 * it is kept.
 */
function formatDetails(message: MessageView): string {
  const { kind, group, isOwn, recipient, recipientName, replyTo, replyToText } = message;
  const quote = replyToText === null ? '' : `: ${replyToText.split('\n', 1)[0] ?? ''}`;
  const delayMs = Date.parse(message.storedAt) - Date.parse(message.createdAt);
  const facts = [
    kind === 'direct' && !isOwn ? 'direct' : null,
    kind === 'group' ? `group ${group ?? '?'}` : null,
    isOwn && recipient !== null && recipient !== message.author
      ? `to ${peerName(recipient, recipientName)}`
      : null,
    replyTo === null ? null : `re ${replyTo.slice(0, ID_SHOWN)}${quote}`,
    message.missed > 0 ? `${message.missed} missed before it` : null,
    message.isLate ? `arrived ${duration(delayMs)} late` : null,
    message.isKept ? 'kept' : null,
  ].filter((fact) => fact !== null);
  return facts.length === 0 ? '' : ` (${facts.join(', ')})`;
}

function formatProgress(message: MessageView): string {
  const progress = progressOf(message);
  const color = message.deliveries.every(({ state }) => state === 'sent') ? 'dim' : 'yellow';
  return progress === '' ? '' : paint(process.stdout, color, `  [${progress}]`);
}
