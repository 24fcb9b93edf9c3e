/** The clients that follow one actor through this process. They share one subscription. */
import type { UnderlyingSource } from 'node:stream/web';
import type { AnyMachineSnapshot, Subscription } from 'xstate';
import { errorMessage } from '../../machines/kernel/coded-error.ts';
import type { Tree } from '../../supervisor/index.ts';
import { processLogger } from '../system/process-logger.ts';
import { liveError } from './errors.ts';
import type { Frame } from './live.types.ts';
import { changeAlike, diff, reusing } from './patch.ts';

/** Commits that follow each other more closely than this are shown together. */
const FRAME_MS = 50;
/** A comment this often keeps proxies from closing the stream, and shows clients that it works. */
const HEARTBEAT_MS = 15_000;
/** A stream ends after at most this long, so that `user` is asked again. */
const STREAM_MS = 300_000;

const encoder = new TextEncoder();
const HEARTBEAT = encoder.encode(':\n\n');

/** One commit as one user sees it. `state` has the whole context, which `view` replaces. */
type Shown = { readonly rev: number; readonly state: object; readonly view: unknown };

const stateOf = ({ state, view }: Shown): object => ({ ...state, context: view });

interface Watcher {
  readonly user: unknown;
  readonly endsMs: number;
  /** Undefined until the actor has been read, and after the client has left. */
  stream: ReadableStreamDefaultController<Uint8Array> | undefined;
  sent: Shown | undefined;
  hasUnread: boolean;
}

export class Audience {
  readonly #tree: Tree;
  readonly #path: string;
  readonly #view: (context: unknown, user: unknown) => unknown;
  readonly #onClose: () => void;
  readonly #watchers = new Set<Watcher>();
  readonly #heartbeat = setInterval(() => this.#beat(), HEARTBEAT_MS).unref();
  #subscription: Subscription | undefined;
  #frameTimer: NodeJS.Timeout | undefined;
  #rev = -1;
  /** The newest commit, until `#state` is computed from it. */
  #unread: AnyMachineSnapshot | undefined;
  #state: { readonly status: string; readonly context?: unknown } = { status: 'active' };
  #end: 'finished' | 'interrupted' | undefined;
  #lastFrame: { readonly from: Shown; readonly to: Shown; readonly bytes: Uint8Array } | undefined;

  constructor(
    tree: Tree,
    path: string,
    view: (context: unknown, user: unknown) => unknown,
    onClose: () => void,
  ) {
    this.#tree = tree;
    this.#path = path;
    this.#view = view;
    this.#onClose = onClose;
  }

  /** Returns a stream of server-sent events, which starts with this user's whole view. */
  async join(user: unknown, signal: AbortSignal): Promise<ReadableStream<Uint8Array>> {
    // The random part keeps the clients that connected together from reconnecting together.
    const endsMs = performance.now() + (STREAM_MS - HEARTBEAT_MS) * (1 - Math.random() / 5);
    const watcher: Watcher = { user, endsMs, stream: undefined, sent: undefined, hasUnread: false };
    this.#watchers.add(watcher);
    const actor = this.#tree.actor(this.#path);
    // Subscribe first, so that a deletion right after the read is noticed.
    this.#subscription ??= actor.subscribe({
      next: (snapshot: AnyMachineSnapshot) => this.#saw(snapshot),
      complete: () => this.close((this.#unread ?? this.#state).status === 'done'),
    });
    try {
      // A client that reconnects may have seen a commit that this process has not polled yet.
      this.#saw((await this.#tree.read(this.#path)) ?? actor.getSnapshot());
      const first = this.#end === 'interrupted' ? undefined : this.#frameFor(watcher);
      if (!first) throw liveError('MESH_ERR_LIVE_UNAVAILABLE', 'The actor cannot be shown.');
      signal.addEventListener('abort', () => this.#dismiss(watcher));
      let endPull: (() => void) | undefined;
      const source: UnderlyingSource<Uint8Array> = {
        start: (stream) => {
          stream.enqueue(first);
          watcher.stream = stream;
          if (this.#end || signal.aborted) this.#dismiss(watcher);
        },
        // This stays pending while the client keeps up, which saves two pulls for each frame.
        pull: () => {
          watcher.hasUnread = false;
          return new Promise((resolve) => ((endPull = resolve), this.#update(watcher)));
        },
        cancel: () => this.#remove(watcher),
      };
      // A stream calls `size` only for a chunk that it has to queue.
      return new ReadableStream(source, {
        size: () => ((watcher.hasUnread = true), endPull?.(), 1),
      });
    } catch (error) {
      this.#remove(watcher);
      throw error;
    }
  }

  /** Ends all streams. Their clients reconnect, unless the actor has finished. */
  close(isFinished = false): void {
    if (this.#end) return;
    this.#end = isFinished ? 'finished' : 'interrupted';
    this.#subscription?.unsubscribe();
    clearInterval(this.#heartbeat);
    clearTimeout(this.#frameTimer);
    this.#onClose();
    for (const watcher of this.#watchers) {
      if (isFinished) this.#update(watcher);
      if (watcher.stream) this.#dismiss(watcher);
    }
  }

  #saw(snapshot: AnyMachineSnapshot): void {
    const rev = this.#tree.cluster?.revOf(snapshot) ?? 0;
    if (rev <= this.#rev || this.#end) return;
    this.#rev = rev;
    this.#unread = snapshot;
    // The timer keeps the clients from delaying the commit that reported this snapshot.
    this.#frameTimer ??= setTimeout(() => this.#publish(), 0);
  }

  #publish(): void {
    const rev = this.#rev;
    this.#frameTimer = setTimeout(() => {
      this.#frameTimer = undefined;
      if (this.#rev !== rev) this.#publish();
    }, FRAME_MS);
    for (const watcher of this.#watchers) this.#update(watcher);
  }

  /** A client that has not read its last frame is skipped, and later gets one frame for all it missed. */
  #update(watcher: Watcher): void {
    const { stream, hasUnread, sent } = watcher;
    if (!stream || (!this.#end && (hasUnread || sent?.rev === this.#rev))) return;
    const frame = this.#frameFor(watcher);
    if (frame) stream.enqueue(frame);
    else this.#dismiss(watcher);
  }

  /** Returns undefined if the view fails, which affects only this client. */
  #frameFor(watcher: Watcher): Uint8Array | undefined {
    try {
      const from = watcher.sent;
      const to = (watcher.sent = this.#shownTo(watcher.user));
      const isLast = this.#end === 'finished' || undefined;
      const last = this.#lastFrame;
      // Most views change in the same way, so most clients can share one frame.
      const isSameStep = from && from.rev === last?.from.rev && to.rev === last.to.rev && !isLast;
      if (isSameStep && changeAlike(last.from.view, last.to.view, from.view, to.view))
        return last.bytes;
      const { rev } = to;
      const frame: Frame = from
        ? { rev, changes: diff(stateOf(from), stateOf(to)), isLast }
        : { rev, state: stateOf(to), isLast };
      // `node:http` would wrap any other array in a Buffer for each client.
      const bytes = Buffer.from(encoder.encode(`data: ${JSON.stringify(frame)}\n\n`).buffer);
      if (from) this.#lastFrame = { from, to, bytes };
      return bytes;
    } catch (error) {
      const message = `The view of ${this.#path} failed: ${errorMessage(error)}`;
      processLogger({ level: 'error', message, details: error });
      return undefined;
    }
  }

  #shownTo(user: unknown): Shown {
    if (this.#unread) {
      const { status, value, tags, context } = this.#unread;
      const read = { value, tags: [...(tags ?? [])], context };
      // A finished actor may be stored without its state. Its clients keep the last one.
      const all = { ...(context === undefined ? this.#state : read), status };
      this.#state = reusing(this.#state, all) as typeof all;
      this.#unread = undefined;
    }
    const { context } = this.#state;
    const view = context === undefined ? undefined : this.#view(context, user);
    if (view instanceof Promise) {
      view.catch(() => {
        // The error below names the mistake, and a rejection must not end the process.
      });
      throw new TypeError('`view` must not be asynchronous.');
    }
    return { rev: this.#rev, state: this.#state, view };
  }

  #beat(): void {
    for (const watcher of this.#watchers)
      if (watcher.stream && watcher.endsMs < performance.now()) this.#dismiss(watcher);
      else if (!watcher.hasUnread) watcher.stream?.enqueue(HEARTBEAT);
  }

  #dismiss(watcher: Watcher): void {
    watcher.stream?.close();
    this.#remove(watcher);
  }

  #remove(watcher: Watcher): void {
    watcher.stream = undefined;
    this.#watchers.delete(watcher);
    if (this.#watchers.size === 0) this.close();
  }
}
