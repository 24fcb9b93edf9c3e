import { useState } from 'preact/hooks';
import { Dialog } from '../../../library/inspector/ui/parts/panel.tsx';
import { Message, nameOf } from '../messages/message.tsx';
import { switchTheme } from '../../../library/inspector/ui/parts/theme.ts';
import {
  post,
  setRule,
  replyTarget,
  audience,
  draft,
  filter,
  found,
  search,
  isLive,
  isPosting,
  errorText,
  now,
  peer,
  shown,
} from './live.ts';
import type { FeedMessage } from './wire.types.ts';

const ID_SHOWN = 12;
const QUOTED_CHARS = 80;

/** The feed page: the peer's identity, a form for posting, and the messages. */
export function FeedPage() {
  return (
    <>
      <Header />
      <main class="feed">
        <h1>Messages</h1>
        <Composer />
        {errorText.value === null ? null : (
          <p class="notice" role="alert">
            {errorText.value}
          </p>
        )}
        <Filter />
        <ol class="posts" aria-label="Messages, newest first" aria-live="polite">
          {shown.value.map((message) => (
            <Message key={message.id} message={message} nowMs={now.value}>
              <button type="button" onClick={() => (replyTarget.value = message)}>
                Reply
              </button>
              {/* An unverified author id may be forged, so it cannot be muted or blocked. */}
              {!message.isOwn && message.isVerified && <AuthorMenu message={message} />}
            </Message>
          ))}
        </ol>
        {shown.value.length === 0 && (
          <p class="soft">{found.value ? 'No messages match.' : 'No messages yet.'}</p>
        )}
        <RuleList />
      </main>
    </>
  );
}

function Header() {
  const known = peer.value;
  const relay = known?.relay ?? null;
  return (
    <header class="top">
      <strong>mesh feed</strong>
      {known === null ? null : (
        <span class="soft">
          peer <span class="mono">{known.peerId.slice(0, ID_SHOWN)}</span> in mesh {known.meshId}
        </span>
      )}
      {relay === null ? null : <span class="soft">relay {relay.state}</span>}
      <span class={`live ${isLive.value ? 'on' : 'off'}`} role="status">
        {isLive.value ? 'live' : 'reconnecting'}
      </span>
      <button type="button" onClick={switchTheme}>
        Toggle theme
      </button>
    </header>
  );
}

function Composer() {
  return (
    <form
      onSubmit={(event) => {
        event.preventDefault();
        void post();
      }}
    >
      <label for="text">{labelOf()}</label>
      <Address />
      <textarea
        id="text"
        rows={2}
        value={draft.value}
        onInput={({ currentTarget }) => (draft.value = currentTarget.value)}
        onKeyDown={(event) => {
          if (event.key === 'Enter' && (event.ctrlKey || event.metaKey)) void post();
        }}
      />
      <button type="submit" disabled={draft.value.trim() === '' || isPosting.value}>
        Post
      </button>
    </form>
  );
}

function Filter() {
  const { search: words, from, kind } = filter.value;
  return (
    <div class="filter" role="search">
      <input
        type="search"
        aria-label="Search"
        placeholder="Search"
        value={words}
        onInput={({ currentTarget }) => void search({ search: currentTarget.value })}
      />
      <select
        aria-label="Author"
        value={from}
        onChange={({ currentTarget }) => void search({ from: currentTarget.value })}
      >
        <option value="">all authors</option>
        <option value="me">from this peer</option>
        {peer.value?.peers
          .filter(({ rule }) => rule === null)
          .map(({ peerId, name }) => (
            <option key={peerId} value={peerId}>
              from {name ?? peerId.slice(0, ID_SHOWN)}
            </option>
          ))}
      </select>
      <select
        aria-label="Kind"
        value={kind}
        onChange={({ currentTarget }) => void search({ kind: currentTarget.value })}
      >
        <option value="">all kinds</option>
        <option value="public">public</option>
        <option value="direct">direct</option>
        <option value="group">group</option>
      </select>
    </div>
  );
}

function labelOf(): string {
  if (replyTarget.value !== null) return `Reply to ${readersOf(replyTarget.value)}`;
  return audience.value === '' ? 'Post to everyone' : 'Send a message';
}

/** Who can read a reply to this message. It must agree with the peer's `reply`. */
function readersOf(target: FeedMessage): string {
  // The message is sent again when its group's key arrives.
  const message = shown.value.find(({ id }) => id === target.id) ?? target;
  const { kind, group, isOwn, author, recipient, recipientName } = message;
  if (kind === 'public') return 'everyone, in public';
  if (group !== null) return `the group ${group}`;
  if (!isOwn || recipient === author) return `${nameOf(message)} only`;
  return `${recipientName ?? recipient?.slice(0, ID_SHOWN) ?? 'its recipient'} only`;
}

/** Shows the recipient selector, or the message being replied to. */
function Address() {
  const reply = replyTarget.value;
  if (reply !== null)
    return (
      <p class="soft">
        <bdi>{nameOf(reply)}</bdi> wrote: <bdi>{(reply.text ?? '').slice(0, QUOTED_CHARS)}</bdi>{' '}
        <button type="button" onClick={() => (replyTarget.value = null)}>
          Cancel
        </button>
      </p>
    );
  return (
    <select
      aria-label="Recipient"
      value={audience.value}
      onChange={({ currentTarget }) => (audience.value = currentTarget.value)}
    >
      <option value="">everyone</option>
      {peer.value?.groups.map((name) => (
        <option key={name} value={`group:${name}`}>
          group {name}
        </option>
      ))}
      {peer.value?.peers
        .filter(({ rule }) => rule === null)
        .map(({ peerId, name }) => (
          <option key={peerId} value={`peer:${peerId}`}>
            {name ?? peerId.slice(0, ID_SHOWN)} only
          </option>
        ))}
    </select>
  );
}

/** Lists muted and blocked peers, each with a button to undo the rule. */
function RuleList() {
  const ruled = peer.value?.peers.filter(({ rule }) => rule !== null) ?? [];
  if (ruled.length === 0) return null;
  return (
    <section aria-label="Muted and blocked">
      {ruled.map(({ peerId, name, rule }) => (
        <p key={peerId} class="soft">
          <bdi title={peerId}>{name ?? peerId.slice(0, ID_SHOWN)}</bdi> is {rule}.{' '}
          <button type="button" onClick={() => void setRule(peerId, null)}>
            {rule === 'muted' ? 'Unmute' : 'Unblock'}
          </button>
        </p>
      ))}
    </section>
  );
}

/** The menu for muting or blocking an author. */
function AuthorMenu({ message }: { readonly message: FeedMessage }) {
  const [isConfirming, setConfirming] = useState(false);
  const name = nameOf(message);
  return (
    <details class="menu">
      <summary aria-label={`Actions for ${name}`}>…</summary>
      <div class="choices">
        <button type="button" onClick={() => void setRule(message.author, 'muted')}>
          Mute
        </button>
        <button type="button" onClick={() => setConfirming(true)}>
          Block…
        </button>
      </div>
      {isConfirming && (
        <Dialog name={`Block ${name}?`} onClose={() => setConfirming(false)}>
          <p>This deletes all of this author's messages from this peer and rejects new ones.</p>
          <form
            method="dialog"
            class="choices"
            onSubmit={() => void setRule(message.author, 'blocked')}
          >
            <button type="button" onClick={() => setConfirming(false)}>
              Cancel
            </button>
            <button type="submit" class="primary">
              Block
            </button>
          </form>
        </Dialog>
      )}
    </details>
  );
}
