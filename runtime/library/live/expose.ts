/** Serves the actors of one keyed supervisor over HTTP. */
import { fields } from '../../../machines/kernel/unknown-keys.ts';
import type {
  EventAt,
  SnapshotAt,
  SupervisorPathOf,
  Tree,
  TreeSpec,
  TypedTree,
} from '../../../supervisor/index.ts';
import { isAsyncFunction } from '../../../supervisor/callbacks.ts';
import { NOT_AWAITED } from '../../../supervisor/errors.ts';
import { checkOptions } from '../../system/check-options.ts';
import { liveError } from './errors.ts';
import type { Options } from './handler.ts';
import type * as Live from './live.types.ts';

const OPTIONS = fields('user events view allow recheckMs version', { presence: fields('graceMs') });
const CALLER_FIELDS = fields('key user');

const invalid = (message: string): Error => liveError('MESH_ERR_LIVE_SETUP', message);

type Schemas = Readonly<Record<string, Live.Schema>>;
type ContextOf<Snapshot> = Snapshot extends { context: infer Context } ? Context : never;
type StateOf<Snapshot> =
  Snapshot extends Record<keyof Live.Chart, unknown>
    ? Pick<Snapshot, keyof Live.Chart>
    : Live.Chart;

/** `expose` for a tree whose spec is computed. Annotate the first parameter of `view` to type it. */
export function expose<Untyped extends Tree, Context, User, Events extends Schemas, View>(
  tree: Untyped,
  supervisor: string extends Parameters<Untyped['supervisor']>[0] ? string : never,
  options: Live.ExposeOptions<Context, User, Events, View, Live.Chart>,
): Live.Exposed<Live.ClientEvent<Events>, View, Live.Chart, User>;
/**
 * Serves the actors of a keyed supervisor through the result's method `handle`. `GET` follows an actor with
 * server-sent events, and `POST` sends it an event. The client is `connect` from the `/client` entry
 * point. Throws MESH_ERR_LIVE_SETUP for an invalid or unknown option.
 *
 * @example
 * const rooms = expose(tree, 'chat/room', {
 *   user: (request) => session(request),
 *   events: { say: z.object({ text: z.string().max(2000) }) },
 *   view: ({ messages }) => ({ messages }),
 * });
 * app.all('/rooms/:key', (c) => rooms.handle(c.req.raw, { key: c.req.param('key') }));
 */
export function expose<
  Root extends TreeSpec,
  const Path extends SupervisorPathOf<Root> & string,
  User extends Live.UserOf<EventAt<Root, `${Path}/key`>>,
  Events extends Live.SchemasFor<EventAt<Root, `${Path}/key`>, Events>,
  View,
>(
  tree: TypedTree<Root>,
  supervisor: Path,
  options: Live.ExposeOptions<
    ContextOf<SnapshotAt<Root, `${Path}/key`>>,
    User,
    Events,
    View,
    StateOf<SnapshotAt<Root, `${Path}/key`>>
  >,
): Live.Exposed<Live.ClientEvent<Events>, View, SnapshotAt<Root, `${Path}/key`>, User>;
export function expose(given: unknown, supervisor: string, typed: unknown): Live.Exposed {
  const tree = given as Tree;
  const options = typed as Options;
  if (given instanceof Promise) throw invalid(`Cannot expose ${supervisor}: ${NOT_AWAITED}.`);
  checkOptions('expose', options, OPTIONS, invalid);
  checkArguments(tree, supervisor, options);

  // Programs that expose nothing do not load the handler.
  const loaded = import('./handler.ts').then(({ createHandler }) =>
    createHandler(tree, supervisor, options),
  );
  return {
    async handle(request, caller) {
      checkOptions('handle', caller, CALLER_FIELDS, invalid);
      if (!('key' in Object(caller)))
        throw invalid(`A request for ${supervisor} needs a key: \`handle(request, { key })\`.`);
      return (await loaded)(request, caller);
    },
  };
}

function checkArguments(tree: Tree, supervisor: string, options?: Partial<Options>): void {
  const demand = (condition: unknown, rule: string): void => {
    if (!condition) throw invalid(`Cannot expose ${supervisor}: ${rule}.`);
  };
  const { user, events, view, allow, recheckMs, presence = false, version = '' } = options ?? {};
  const { graceMs } = Object(presence) as { graceMs?: number };

  demand(tree?.cluster?.logicOf(`${supervisor}/key`), 'the tree has no such keyed supervisor');
  demand(typeof user === 'function' || !('user' in Object(options)), '`user` must be a function');
  demand(typeof view === 'function', '`view` must be a function');
  demand(allow === undefined || typeof allow === 'function', '`allow` must be a function');
  for (const [name, callback] of Object.entries({ view, allow }))
    demand(!isAsyncFunction(callback), `\`${name}\` must not be asynchronous`);
  demand(typeof version === 'string', '`version` must be a string');
  demand(['boolean', 'object'].includes(typeof presence), '`presence` must be true or an object');
  for (const [name, ms] of Object.entries({ recheckMs, 'presence.graceMs': graceMs }))
    demand(
      ms === undefined || (Number.isFinite(ms) && ms >= 100),
      `\`${name}\` must be a number of at least 100`,
    );

  demand(events && typeof events === 'object', '`events` must map event types to schemas');
  for (const [type, schema] of Object.entries(events ?? {})) {
    demand(schema?.['~standard']?.validate, `events.${type} must be a Standard Schema`);
    demand(!/^(mesh|xstate)\./.test(type), `the event type ${type} is reserved`);
  }
}
