/** Manages the connected browsers. Each receives updates and can watch one actor. */
import type { RawData, WebSocket } from 'ws';
import { z } from 'zod';
import { isShallow, jsonIn } from '../../../../machines/kernel/json.ts';
import type { Delta } from '../recorder/recorder.ts';
import { changesBetween } from '../../../dashboard/ui/app-changes.ts';
import { appOfSlot } from '../ui/tree-rows.ts';
import type {
  ViewName,
  AppView,
  Views,
  WorkloadLine,
  WorkloadsView,
} from '../../../dashboard/ui/views.types.ts';
import type { ClientMessage, ServerMessage } from '../ui/wire.types.ts';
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

interface Viewer {
  readonly id: number;
  readonly socket: WebSocket;
  readonly user: AuthenticatedUser;
  /** Whether the viewer has the full state and only needs deltas. */
  isCurrent: boolean;
  cursor: number | undefined;
  /** The apps whose actors the viewer wants, or undefined for all actors. */
  only: readonly string[] | undefined;
  watched: string | null;
  followed: ViewName | null;
  /** The JSON last sent for the followed view. */
  lastSent: string | null;
  takesChanges: boolean;
  /** The app list that the viewer has, if it accepts diffs. */
  apps: WorkloadsView | undefined;
}

export class Viewers {
  readonly #options: ViewersOptions;
  readonly #viewers = new Map<number, Viewer>();
  #next = 1;
  #hasViewers = false;
  #head: Head | undefined;

  constructor(options: ViewersOptions) {
    this.#options = options;
  }

  /** Adds an authenticated browser. */
  join(socket: WebSocket, user: AuthenticatedUser): void {
    const viewer: Viewer = {
      id: this.#next++,
      socket,
      user,
      isCurrent: false,
      cursor: undefined,
      only: undefined,
      watched: null,
      followed: null,
      lastSent: null,
      takesChanges: false,
      apps: undefined,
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
        const own = rowsOf(viewer.only, delta);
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

  sendToFollowers(message: Extract<ServerMessage, { type: 'view' }>): void {
    const { view, body } = message;
    const text = JSON.stringify(message);
    for (const viewer of this.#viewers.values()) {
      if (viewer.followed !== view) continue;
      const shown = shownTo(viewer.user, view, body);
      const own = shown === body ? text : JSON.stringify({ ...message, body: shown });
      // The change may be limited to data that this user cannot see.
      if (own === viewer.lastSent) continue;
      viewer.lastSent = own;
      const before = viewer.apps;
      if (viewer.takesChanges && view === 'workloads') viewer.apps = shown as WorkloadsView;
      if (before?.available === true && viewer.apps?.available === true)
        write(
          viewer.socket,
          JSON.stringify({ type: 'apps', changes: changesBetween(before, viewer.apps) }),
        );
      else write(viewer.socket, own);
    }
  }

  sendToViewer(id: number, message: ServerMessage): void {
    const viewer = this.#viewers.get(id);
    if (viewer) write(viewer.socket, JSON.stringify(message));
  }

  #leave(viewer: Viewer): void {
    this.#viewers.delete(viewer.id);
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
    const message = clientMessage(socket, data);
    if (message === undefined) return;
    if (message.type === 'resume') {
      viewer.cursor = message.cursor;
      viewer.only = message.only;
      this.#reportViewing();
      this.#catchUp(viewer);
    } else if (message.type === 'ping') {
      this.#options.notify({ type: 'ping', viewer: viewer.id });
    } else if (!mayAsk(viewer.user, message)) {
      refuseFrame(
        viewer.socket,
        'MESH_ERR_INSPECT_RIGHTS',
        'You do not have permission to view this.',
      );
    } else if (message.type === 'watch') {
      viewer.watched = message.path;
      this.#reportViewing();
      this.#reportWatched();
    } else if (message.type === 'follow') {
      viewer.followed = message.view;
      viewer.lastSent = null;
      viewer.takesChanges = message.takesChanges === true;
      viewer.apps = undefined;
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
    const permissions = { canSend, canChange, seesAll, sendsTo };
    const head = { type: 'all', title, ...permissions, hasMesh, hasCluster, editorUrl };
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
      const { cursor, actors, log } = viewer.only ? rowsOf(viewer.only, all) : all;
      const ended = viewer.only ? [] : rows.ended;
      write(viewer.socket, JSON.stringify({ ...head, cursor, actors, log, ended }));
    } else
      for (const delta of missed) write(viewer.socket, JSON.stringify({ type: 'delta', ...delta }));
  }
}

const wantsRows = ({ user, cursor, only }: Viewer): boolean =>
  user.seesAll && cursor !== undefined && only?.length !== 0;

/** Filters a delta to the slot actors of these apps. */
function rowsOf(apps: readonly string[], { cursor, actors, gone, log }: Delta): Delta {
  const isWanted = (path: string): boolean => apps.includes(appOfSlot(path) ?? '');
  return {
    cursor,
    actors: actors.filter(({ path }) => isWanted(path)),
    gone: gone.filter(isWanted),
    log: log.filter(({ path }) => isWanted(path)),
  };
}

/** Only administrators can watch actors. Other users can follow only their own apps. */
const mayAsk = (user: AuthenticatedUser, message: ClientMessage): boolean =>
  user.seesAll ||
  (message.type === 'watch' && message.path === null) ||
  (message.type === 'follow' && (message.view === null || mayFollow(user, message.view)));

const PATH = z.string().min(1).max(1_024);

const VIEW = z
  .string()
  .regex(/^(?:workloads|mesh|messages|app\/[a-z0-9-]{1,63})$/)
  .pipe(z.custom<ViewName>());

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
  z.strictObject({ type: z.literal('watch'), path: PATH.nullable() }),
  z.strictObject({
    type: z.literal('follow'),
    view: VIEW.nullable(),
    takesChanges: z.boolean().optional(),
  }),
  z.strictObject({ type: z.literal('at'), seq: z.int().min(0).nullable() }),
  z.strictObject({
    type: z.literal('send'),
    path: PATH,
    event: EVENT,
  }),
]);

/** Parses a message from the browser. An invalid message is refused and returns undefined. */
export function clientMessage(socket: WebSocket, data: RawData): ClientMessage | undefined {
  // ws delivers a single Buffer by default.
  const { data: message } = schema.safeParse(jsonIn((data as Buffer).toString('utf8')));
  if (!message)
    refuseFrame(socket, 'MESH_ERR_INSPECT_MESSAGE', 'The WebSocket message is invalid.');
  return message;
}

const appOf = (view: ViewName): string | undefined => /^app\/(.+)$/.exec(view)?.[1];

/** Returns whether the user may request this view. */
function mayFollow(user: AuthenticatedUser, view: ViewName): boolean {
  const app = appOf(view);
  return user.seesAll || view === 'workloads' || (app !== undefined && user.mayView(app));
}

/** Removes the data that the user may not see from a view. */
export function shownTo<Name extends ViewName>(
  user: AuthenticatedUser,
  view: Name,
  body: Views[Name],
): Views[Name] {
  if (user.seesAll || !body.available) return body;
  const shown =
    view === 'workloads'
      ? appsOf(user, body as Extract<WorkloadsView, { available: true }>)
      : appOnly(body as Extract<AppView, { available: true }>);
  return shown as Views[Name];
}

/** Keeps only the user's apps and the agents that run them. */
function appsOf(
  { mayView }: AuthenticatedUser,
  { apps, nodes: agents, troubles: problems }: Extract<WorkloadsView, { available: true }>,
): WorkloadsView {
  const own = apps.filter(({ app }) => mayView(app)).map(withoutActors);
  const used = new Set(own.flatMap(({ instances }) => instances.map(({ node: agent }) => agent)));
  return {
    available: true,
    troubles: problems.filter(({ app }) => app !== null && mayView(app)),
    apps: own,
    nodes: agents.filter((agent) => used.has(agent)),
    unreachable: [],
  };
}

const appOnly = (view: Extract<AppView, { available: true }>): AppView => ({
  ...view,
  app: withoutActors(view.app),
  environment: null,
});

const withoutActors = (line: WorkloadLine): WorkloadLine => ({
  ...line,
  instances: line.instances.map((one) => ({ ...one, path: '' })),
});
