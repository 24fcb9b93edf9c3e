/** Manages the connected browsers. Each receives updates and can watch one actor. */
import type { RawData, WebSocket } from 'ws';
import { z } from 'zod';
import { isShallow, jsonIn } from '../../../../machines/kernel/json.ts';
import type { Delta } from '../recorder/recorder.ts';
import type { ClientMessage, ServerMessage, ViewMessage } from '../ui/wire.types.ts';
import type { AuthenticatedUser } from './user.ts';
import type { Head, ToMain } from './link.types.ts';
import type { Rows } from './rows.ts';
import { refuseFrame, write } from './websocket-router.ts';

export interface ViewersOptions {
  readonly title: string;
  readonly hasMesh: boolean;
  readonly hasCluster?: boolean;
  readonly rows: Rows;
  readonly notify: (message: ToMain) => void;
}

/** Returns one browser's frame for a view whose JSON is `text`, or undefined if it has nothing new. */
export type ViewEncoder = (message: ViewMessage, text: string) => string | undefined;

/** An extension's views and permissions. Without one, there is nothing to follow. */
interface ViewPolicy {
  readonly hasView: (name: string) => boolean;
  /** Returns an actor's group, by which a browser can limit its rows. */
  readonly groupOf: (path: string) => string | undefined;
  /** Returns the error if the user may not send this message. Everyone may resume and ping. */
  readonly refusal: (
    user: AuthenticatedUser,
    message: ClientMessage,
  ) => { readonly code: string; readonly message: string } | undefined;
  /** Called each time that a browser follows a view. */
  readonly createEncoder: (user: AuthenticatedUser, takesChanges: boolean) => ViewEncoder;
}

interface Viewer {
  readonly id: number;
  readonly socket: WebSocket;
  readonly user: AuthenticatedUser;
  /** Whether the viewer has the full state and only needs deltas. */
  isCurrent: boolean;
  isPaused: boolean;
  cursor: number | undefined;
  /** The groups whose actors the viewer wants, or undefined for all actors. */
  only: readonly string[] | undefined;
  watched: string | null;
  followed: string | null;
  encode: ViewEncoder | undefined;
}

export class Viewers {
  readonly #options: ViewersOptions;
  readonly #policy: ViewPolicy | undefined;
  readonly #viewers = new Map<number, Viewer>();
  #next = 1;
  #hasViewers = false;
  #head: Head | undefined;

  constructor(options: ViewersOptions, policy?: ViewPolicy) {
    this.#options = options;
    this.#policy = policy;
  }

  /** Parses a message from a browser. An invalid message is refused and returns undefined. */
  readonly parse = (socket: WebSocket, data: RawData): ClientMessage | undefined => {
    // ws delivers a single Buffer by default.
    const { data: message } = schema.safeParse(jsonIn((data as Buffer).toString('utf8')));
    const view = message?.type === 'follow' ? message.view : null;
    if (message && (view === null || this.#policy?.hasView(view))) return message;

    refuseFrame(socket, 'MESH_ERR_INSPECT_MESSAGE', 'The WebSocket message is invalid.');
    return undefined;
  };

  /** Adds an authenticated browser. */
  join(socket: WebSocket, user: AuthenticatedUser): void {
    const viewer: Viewer = {
      id: this.#next++,
      socket,
      user,
      isCurrent: false,
      isPaused: false,
      cursor: undefined,
      only: undefined,
      watched: null,
      followed: null,
      encode: undefined,
    };
    this.#viewers.set(viewer.id, viewer);
    socket.on('message', (data) => this.#onMessage(viewer, data));
    // The close event that follows does the cleanup.
    socket.on('error', () => socket.terminate());
    socket.on('close', () => this.#leave(viewer));
  }

  sendRows(delta: Delta, isAll: boolean): void {
    const text = isAll ? undefined : JSON.stringify({ type: 'delta', ...delta });
    for (const viewer of this.#viewers.values())
      if (!wantsRows(viewer)) continue;
      else if (isAll || !viewer.isCurrent) this.#catchUp(viewer);
      else if (viewer.only === undefined) write(viewer.socket, text ?? '');
      else {
        const own = rowsOf(viewer.only, delta, this.#policy);
        if (own.actors.length + own.gone.length + own.log.length > 0)
          write(viewer.socket, JSON.stringify({ type: 'delta', ...own }));
      }
  }

  /** Greets the viewers again, because a tree has joined or left. */
  sendHead(head: Head): void {
    this.#head = head;
    for (const viewer of this.#viewers.values())
      if (viewer.cursor !== undefined) this.#catchUp(viewer);
  }

  sendToWatchers(path: string, message: ServerMessage): void {
    const text = JSON.stringify(message);
    for (const viewer of this.#viewers.values())
      if (viewer.watched === path) write(viewer.socket, text);
  }

  sendToFollowers(message: ViewMessage): void {
    const text = JSON.stringify(message);
    for (const { followed, encode, socket } of this.#viewers.values()) {
      const frame = followed === message.view ? encode?.(message, text) : undefined;
      if (frame !== undefined) write(socket, frame);
    }
  }

  sendToViewer(id: number, message: ServerMessage): void {
    const viewer = this.#viewers.get(id);
    if (viewer) write(viewer.socket, JSON.stringify(message));
  }

  #leave(viewer: Viewer): void {
    this.#viewers.delete(viewer.id);
    this.#pause(viewer, false);
    if (viewer.watched !== null) this.#reportWatched();
    if (viewer.followed !== null) this.#reportFollowed();
    this.#reportViewing();
  }

  /** The main thread only produces rows while a viewer wants them. */
  #reportViewing(): void {
    const isOn = [...this.#viewers.values()].some(
      (viewer) => viewer.watched !== null || wantsRows(viewer),
    );
    if (isOn !== this.#hasViewers) this.#options.notify({ type: 'looking', isOn });
    this.#hasViewers = isOn;
  }

  #onMessage(viewer: Viewer, data: RawData): void {
    const { socket, user } = viewer;
    const message = this.parse(socket, data);
    if (message === undefined) return;

    const refusal = this.#policy?.refusal(user, message);
    if (message.type === 'resume') {
      viewer.cursor = message.cursor;
      viewer.only = message.only;
      this.#reportViewing();
      this.#catchUp(viewer);
    } else if (message.type === 'ping') {
      this.#options.notify({ type: 'ping', viewer: viewer.id });
    } else if (refusal) {
      refuseFrame(socket, refusal.code, refusal.message);
    } else if (message.type === 'watch') {
      viewer.watched = message.path;
      this.#reportViewing();
      this.#reportWatched();
      this.#askHeld(viewer);
    } else if (message.type === 'pause') {
      this.#pause(viewer, message.isOn);
    } else if (message.type === 'follow') {
      viewer.followed = message.view;
      viewer.encode = this.#policy?.createEncoder(user, message.takesChanges === true);
      this.#reportFollowed();
    } else if (message.type === 'at') {
      refuseFrame(socket, 'MESH_ERR_INSPECT_MESSAGE', 'Seeking is only possible in a recording.');
    } else if (!user.canSend) {
      refuseFrame(
        socket,
        'MESH_ERR_INSPECT_READ_ONLY',
        'The inspector is read-only. Start it with --allow-send to send events.',
      );
    } else {
      const { path, event } = message;
      this.#options.notify({ type: 'send', viewer: viewer.id, path, event });
    }
  }

  #pause(viewer: Viewer, isOn: boolean): void {
    if (viewer.isPaused === isOn) return;
    viewer.isPaused = isOn;
    this.#options.notify({ type: 'pause', viewer: viewer.id, isOn });
    this.#askHeld(viewer);
  }

  #askHeld({ id, isPaused, watched }: Viewer): void {
    if (isPaused && watched !== null)
      this.#options.notify({ type: 'held', viewer: id, path: watched });
  }

  #reportWatched(): void {
    const watched = [...this.#viewers.values()].map((viewer) => viewer.watched);
    const paths = [...new Set(watched)].filter((path) => path !== null);
    this.#options.notify({ type: 'watching', paths });
  }

  #reportFollowed(): void {
    const followed = [...this.#viewers.values()].map((viewer) => viewer.followed);
    const views = [...new Set(followed)].filter((view) => view !== null);
    this.#options.notify({ type: 'following', views });
  }

  /**
   * Sends the missed deltas or the full state. After an idle period, it waits for the first rows to
   * arrive.
   */
  #catchUp(viewer: Viewer): void {
    const { rows, title, hasMesh, hasCluster, sendsTo } = { ...this.#options, ...this.#head };
    const { canSend, canChange, seesAll } = viewer.user;
    const editorUrl = (seesAll && process.env['MESH_EDITOR_URL']) || undefined;
    const appsUrl = this.#head?.appsUrl;
    const permissions = { canSend, canChange, seesAll, sendsTo };
    const head = { type: 'all', title, ...permissions, hasMesh, hasCluster, editorUrl, appsUrl };
    if (!seesAll || viewer.only?.length === 0) {
      write(viewer.socket, JSON.stringify({ ...head, cursor: 0, actors: [], log: [] }));
      return;
    }
    if (viewer.cursor === undefined || rows.cursor === 0) return;
    const missed =
      viewer.isCurrent || viewer.cursor === 0 || viewer.only
        ? undefined
        : rows.since(viewer.cursor);
    viewer.isCurrent = true;
    if (missed === undefined) {
      const all = { cursor: rows.cursor, actors: rows.actors(), gone: [], log: rows.log() };
      const { cursor, actors, log } = viewer.only ? rowsOf(viewer.only, all, this.#policy) : all;
      const ended = viewer.only ? [] : rows.ended;
      write(viewer.socket, JSON.stringify({ ...head, cursor, actors, log, ended }));
    } else
      for (const delta of missed) write(viewer.socket, JSON.stringify({ type: 'delta', ...delta }));
  }
}

const wantsRows = ({ user, cursor, only }: Viewer): boolean =>
  user.seesAll && cursor !== undefined && only?.length !== 0;

/** Filters a delta to the actors of these groups. */
function rowsOf(
  groups: readonly string[],
  { cursor, actors, gone, log }: Delta,
  policy?: ViewPolicy,
): Delta {
  const isWanted = (path: string): boolean => groups.includes(policy?.groupOf(path) ?? '');
  return {
    cursor,
    actors: actors.filter(({ path }) => isWanted(path)),
    gone: gone.filter(isWanted),
    log: log.filter(({ path }) => isWanted(path)),
  };
}

const PATH = z.string().min(1).max(1_024);

/** XState's built-in events report what happened to an actor, so users must not forge them. */
const isSendable = (event: Readonly<Record<string, unknown>>): boolean =>
  typeof event['type'] === 'string' && /^(?!xstate\.).{1,256}$/s.test(event['type']);

const EVENT = z
  .looseObject({ type: z.string() })
  .refine(isSendable)
  // A deeply nested event could not be cloned to the main thread.
  .refine(isShallow)
  .pipe(z.custom<never>());

const schema: z.ZodType<ClientMessage> = z.discriminatedUnion('type', [
  z.strictObject({
    type: z.literal('resume'),
    cursor: z.int().min(0),
    only: z.array(PATH).max(100).optional(),
  }),
  z.strictObject({ type: z.literal('ping') }),
  z.strictObject({ type: z.literal('pause'), isOn: z.boolean() }),
  z.strictObject({ type: z.literal('watch'), path: PATH.nullable() }),
  z.strictObject({
    type: z.literal('follow'),
    view: PATH.nullable(),
    takesChanges: z.boolean().optional(),
  }),
  z.strictObject({ type: z.literal('at'), seq: z.int().min(0).nullable() }),
  z.strictObject({
    type: z.literal('send'),
    path: PATH,
    event: EVENT,
  }),
]);
