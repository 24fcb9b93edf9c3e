import type { ComponentChildren } from 'preact';
import { progressOf } from '../../../gossip/message-view.ts';
import type { FeedMessage } from '../feed/wire.types.ts';
import { ago } from '../../../library/inspector/ui/names.ts';

const ID_SHOWN = 12;
/** The prefix that `mesh msg ls` prints and `mesh msg reply` accepts. */
const MESSAGE_ID_SHOWN = 8;

interface MessageProps {
  readonly message: FeedMessage;
  readonly nowMs: number;
  /** Action buttons. */
  readonly children?: ComponentChildren;
}

/** A gossip message, as shown in the feed and on the dashboard. */
export function Message({ message, nowMs, children }: MessageProps) {
  const { author, authorName, createdAt, isOwn, isVerified, kind, text, bytes, id } = message;
  const { isUnread, isLate, replyTo, replyToText } = message;
  const progress = progressOf(message);
  return (
    <li data-id={id} class={isVerified ? 'post' : 'post unverified'}>
      <div class="about">
        {/* <bdi> keeps right-to-left text from another peer from reordering the line. */}
        <bdi class={authorName === null && !isOwn ? 'author mono' : 'author'} title={author}>
          {nameOf(message)}
        </bdi>
        <code class="soft" title={id}>
          {id.slice(0, MESSAGE_ID_SHOWN)}
        </code>
        {isUnread ? <span class="badge plain">new</span> : null}
        {isVerified ? null : (
          <span class="badge" title="This peer does not have the author's public key yet.">
            unverified
          </span>
        )}
        {kind === 'public' ? null : <span class="badge plain">{audienceOf(message)}</span>}
        {progress === '' ? null : <span class="soft">{progress}</span>}
        <time class="soft push" datetime={createdAt} title={createdAt}>
          {ago(Date.parse(createdAt), nowMs)}
          {isLate ? ', arrived late' : ''}
        </time>
        {children}
      </div>
      {replyTo === null ? null : (
        <p class="soft">
          in reply to <bdi>{replyToText ?? replyTo.slice(0, ID_SHOWN)}</bdi>
        </p>
      )}
      {text === null ? (
        <p class="soft">{bytes} bytes that this peer cannot read</p>
      ) : (
        <p class="text">
          <bdi>{text}</bdi>
        </p>
      )}
    </li>
  );
}

export const nameOf = ({ isOwn, author, authorName }: FeedMessage): string =>
  isOwn ? 'this peer' : (authorName ?? author.slice(0, ID_SHOWN));

/** Describes the recipients of a private message. */
function audienceOf({ kind, group, isOwn, author, recipient, recipientName }: FeedMessage): string {
  if (recipient === author) return 'local only';
  if (kind === 'group') return `group ${group ?? '?'}`;
  return isOwn ? `to ${recipientName ?? recipient?.slice(0, ID_SHOWN) ?? '?'}` : 'to you only';
}
