/** Stores the view in the URL, so that a shared link opens the same view. */

export type PageName = string;

export interface PageAddress {
  readonly name: PageName;
  /** Other names that open the page. */
  readonly aliases?: readonly string[];
}

export interface Route {
  readonly page: PageName;
  /** An actor's path, a machine's key or an app's name. */
  readonly subject: string | null;
  /** The sequence number of the selected step, or null for the live view. */
  readonly at: number | null;
  readonly filter: string;
  /** The paths of the actors in the sequence diagram. */
  readonly pins: readonly string[];
  /** The id of the open recording, or null for the live tree. */
  readonly recording: string | null;
  /** The server being inspected. Absent for the server that hosts the dashboard. */
  readonly server?: string | undefined;
  /** The only agent that the Flows view shows. */
  readonly agent?: string | undefined;
}

/** More lanes would not fit side by side. */
export const PINS_MAX = 3;

/** The inspector's pages, which show the same actors in different ways. */
export const ACTOR_PAGES: readonly PageName[] = ['actors', 'machines', 'events'];
export const PAGES: readonly PageName[] = [...ACTOR_PAGES, 'cluster', 'flows'];
/** Pages that show one server at a time. */
export const SERVER_PAGES: readonly PageName[] = [...ACTOR_PAGES, 'flows'];

/**
 * Parses a hash such as `#/actors/mesh/agents/node-1/hello?at=812&filter=restarts%3E0`. An unknown
 * page falls back to Actors.
 */
export function routeOf(
  hash: string,
  pages: readonly PageAddress[] = PAGES.map((name) => ({ name })),
): Route {
  const [path = '', query = ''] = hash.replace(/^#\/?/, '').split('?');
  const [name = '', ...rest] = path.split('/').map(decoded);
  const page =
    pages.find((address) => address.name === name || address.aliases?.includes(name))?.name ??
    'actors';
  const parameters = new URLSearchParams(query);
  const at = Number(parameters.get('at') ?? Number.NaN);
  const server = SERVER_PAGES.includes(page) ? parameters.get('machine') : null;
  const agent = page === 'flows' ? parameters.get('agent') : null;
  return {
    ...(server !== null && { server }),
    ...(agent !== null && { agent }),
    page,
    subject: rest.length > 0 && page === name ? rest.join('/') : null,
    at: Number.isInteger(at) ? at : null,
    filter: parameters.get('filter') ?? '',
    pins: [...new Set(parameters.getAll('pin'))].slice(0, PINS_MAX),
    recording: parameters.get('recording'),
  };
}

/** Tolerates a stray percent sign in a hand-typed URL. */
export function decoded(part: string): string {
  try {
    return decodeURIComponent(part);
  } catch {
    // This is not valid percent-encoding, so treat it as literal text.
    return part;
  }
}

/** Returns the URL hash for a route. */
export function hashOf({
  page,
  subject,
  at,
  filter,
  pins,
  recording,
  server,
  agent,
}: Route): string {
  const path = subject === null ? '' : `/${subject.split('/').map(encoded).join('/')}`;
  const parameters = new URLSearchParams();
  if (at !== null) parameters.set('at', String(at));
  if (filter !== '') parameters.set('filter', filter);
  for (const pin of pins) parameters.append('pin', pin);
  if (recording !== null) parameters.set('recording', recording);
  if (server !== undefined && SERVER_PAGES.includes(page)) parameters.set('machine', server);
  if (agent !== undefined && page === 'flows') parameters.set('agent', agent);
  const query = parameters.toString().replaceAll('%2F', '/');
  return `#/${page}${path}${query === '' ? '' : `?${query}`}`;
}

/** `@` is legal in a path and is easier to read unencoded. */
const encoded = (part: string): string => encodeURIComponent(part).replaceAll('%40', '@');
