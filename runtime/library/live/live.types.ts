/** The types that connect a machine, its handler on the server and its client. */
import type { EventObject, StateValue } from 'xstate';
import type { Change } from './patch.ts';

/** The part of Standard Schema that `expose` uses. Zod, Valibot and ArkType all implement it. */
export interface Schema<Output = unknown> {
  readonly '~standard': {
    readonly types?: { readonly input: unknown; readonly output: Output } | undefined;
    readonly validate: (value: unknown) => Validated | Promise<Validated>;
  };
}

interface Validated {
  readonly value?: unknown;
  readonly issues?: readonly { readonly message: string; readonly path?: Path }[] | undefined;
}
type Path = readonly (PropertyKey | { readonly key: PropertyKey })[] | undefined;
type Nobody = undefined | null | false;

/** The options of `expose`. Nothing is exposed by default. */
export interface ExposeOptions<Context, User, Events, View, State = Chart | void> {
  /**
   * Returns the caller as plain data: a string, a number other than 0, or an object with a non-empty `id`,
   * `sub`, `userId`, `uid`, `_id`, `username` or `email`. Any other result refuses the request with status
   * 403. The machine receives the user as `event.user`. Leave it out if the app passes the user to `handle`.
   */
  readonly user?: (request: Request, key: string) => User | Nobody | Promise<User | Nobody>;
  /** The event types that clients may send, each with a Standard Schema for its other fields. */
  readonly events: Events;
  /**
   * Returns the part of the context that this user may see. The result is sent as JSON, plus `Map` and
   * `Set`. `state` has the snapshot's `value`, `matches` and `hasTag`. Before an actor's first event, a page
   * gets no context if its view depends on a random value or on the time in the initial context.
   */
  readonly view: (context: Context, user: User, state: State) => View;
  /**
   * Whether this user may follow the actor and send it events. Only `true` admits. It runs before each `view`,
   * so a stream ends with the step that withdraws the right. For an event, it runs on arrival, and again just
   * before the step. Every process that runs the actors must call `expose` for that second check.
   */
  readonly allow?: ((context: Context, user: User, state: State) => boolean) | undefined;
  /**
   * A stream is renewed within this many milliseconds, which checks the session again.
   * Default: 300,000, or 60,000 with `presence`.
   */
  readonly recheckMs?: number | undefined;
  /**
   * Sends the machine `mesh.joined` when a user's first connection opens on any process, and `mesh.left`
   * when the last one has been closed for `graceMs` (default: 5000). Both events have a `user`.
   */
  readonly presence?: boolean | { readonly graceMs?: number } | undefined;
  /** Clients see it as `snapshot.version`, and can compare it with the version of their bundle. */
  readonly version?: string | undefined;
}

/** The parts of a machine's snapshot that every client sees. */
export interface Chart {
  readonly value: StateValue;
  matches(value: StateValue): boolean;
  hasTag(tag: string): boolean;
}

/** The handler that `expose` returns. Pass its type to `connect`. */
export interface Exposed<Event = EventObject, View = unknown, State = Chart, User = unknown> {
  /**
   * Serves a request for the key and the user that the app has checked, and ignores the URL. The
   * option `user` is called only if `caller` has no such field. Rejects with MESH_ERR_LIVE_SETUP without `key`.
   */
  handle(
    request: Request,
    caller: { readonly key: string; readonly user?: User | Nobody },
  ): Promise<Response>;
  /** Exists only as a type. */
  readonly types?: { readonly event: Event; readonly view: View; readonly state: State };
}

/** The data of one server-sent event: the whole state at first, and then its changes. */
export interface Frame {
  readonly rev: number;
  /** Identifies the user, in a response's first frame. The client names it when it sends an event late. */
  readonly author?: string | undefined;
  /** Identifies every field of the user, in a response's first frame. The answer to an event has it too. */
  readonly userDigest?: string | undefined;
  readonly state?: object;
  readonly changes?: readonly Change[];
  /** Set if the actor has finished, so that the client does not reconnect. */
  readonly isLast?: true | undefined;
  /** Identifies the state of a poll or a resumed stream. A request that names it may get only `changes`. */
  readonly digest?: string;
}

/** The HTTP status with which a client was refused, and the reason. */
export interface Refusal {
  readonly status: number;
  readonly message: string;
}

type PayloadOf<Event extends EventObject, Type> = Event extends unknown
  ? Type extends Event['type']
    ? Omit<Event, 'type' | 'user'>
    : never
  : never;

/** For each listed type, a schema that produces the machine's event of that type. */
export type SchemasFor<Event extends EventObject, Events> = {
  readonly [Type in keyof Events]: Type extends Event['type']
    ? Schema<PayloadOf<Event, Type>>
    : never;
};

/** The type that a machine expects in `event.user`. */
export type UserOf<Event> = [Extract<Event, { user: unknown }>] extends [never]
  ? unknown
  : Extract<Event, { user: unknown }>['user'];

type FieldsOf<Of> = Of extends Schema ? NonNullable<Of['~standard']['types']>['input'] : never;

/** The events that a client can send. An empty schema allows no field, not even `type`. */
export type ClientEvent<Events> = {
  [Type in keyof Events]: { type: Type } & (FieldsOf<Events[Type]> extends Record<string, never>
    ? unknown
    : FieldsOf<Events[Type]>);
}[keyof Events];

/** A value after it was sent as JSON, which turns a `Date` into a string. A `Map` or a `Set` is kept. */
export type Received<Value> = Value extends { toJSON(): infer Json }
  ? Json
  : Value extends ReadonlyMap<infer Key, infer Item>
    ? Map<Received<Key>, Received<Item>>
    : Value extends ReadonlySet<infer Item>
      ? Set<Received<Item>>
      : Value extends object
        ? { [Key in keyof Value]: Received<Value[Key]> }
        : Value;
