/**
 * Responses that the edge generates itself: redirects, the app list and errors. Browsers get HTML
 * and other clients get JSON.
 */
import { statSync } from 'node:fs';
import { STATUS_CODES } from 'node:http';
import { join } from 'node:path';
import type { Clock } from '../../machines/kernel/clock.ts';
import { nameIn } from '../system/allowed-hosts.ts';
import { readSavedText } from '../system/saved-text.ts';
import { EDGE_ERRORS, type EdgeErrorCode } from './errors.ts';
import type { Origin } from './origin.ts';
import type { AppRoute, RouteMatch, RoutingTable, Site } from './routing-table.ts';
import type { RoutedRequest } from './telemetry.ts';
import type { Certificates } from './tls/certificates.ts';
import type { RequestHead } from './wire/request-head.ts';
import type { Stamp } from './wire/response-head.ts';

/** The `Retry-After` value of 503 and 429 responses, in seconds. */
const RETRY_AFTER_S = 1;
/** How long a custom error page is cached. */
const REFRESH_MS = 1_000;
const PAGE_BYTES_MAX = 1024 * 1024;
const PAGES_MAX = 1_000;
const WELL_KNOWN = '/.well-known/';
/** The health check path for load balancers. */
const HEALTH = /^\/\.well-known\/mesh-health(?:$|\?)/;
/** The path of ACME HTTP-01 challenges (RFC 8555 §8.3). */
const CHALLENGE = '/.well-known/acme-challenge/';
const TEXT = 'Content-Type: text/plain\r\n';
const HTML = 'Content-Type: text/html; charset=utf-8\r\n';

export interface OwnResponse {
  readonly status: number;
  /** Header lines, each terminated by CR LF. */
  readonly fields: string;
  /** The body as a latin1 string. */
  readonly body: string;
}

interface OwnResponsesOptions {
  readonly routes: RoutingTable;
  readonly clock: Clock;
  readonly stamp: Stamp;
  readonly certificates?: Certificates;
  /** The port that HTTPS redirects point to. */
  readonly httpsPort: number | null;
  readonly pagesFolder?: string;
}

export class OwnResponses {
  readonly #options: OwnResponsesOptions;
  /** Cached custom error pages, by app name or status. */
  readonly #pages = new Map<string, { text: string | undefined; readAtMs: number }>();

  constructor(options: OwnResponsesOptions) {
    this.#options = options;
  }

  /**
   * Returns the edge's own response to a request, or null if it has none. `isPublic` is true for
   * requests to a public address, and for those that came through another proxy.
   */
  replyTo(
    origin: Origin,
    head: RequestHead,
    site: Site | null,
    match: RouteMatch | null,
    isPublic: boolean,
  ): OwnResponse | null {
    if ((isPublic || match === null) && head.path.startsWith(WELL_KNOWN)) {
      const reply = this.#wellKnown(head.path, match);
      if (reply !== null) return reply;
    }
    if (site === null) return null;
    if (match === null) return isPublic ? null : this.#appList(head);
    const secure = isPublic ? this.#httpsLocation(origin, head, match) : null;
    const to = secure ?? redirectOf(head, site, match, origin);
    return to === null ? null : { status: 308, fields: `Location: ${to}\r\n`, body: '' };
  }

  #wellKnown(path: string, match: RouteMatch | null): OwnResponse | null {
    if (HEALTH.test(path) && this.#options.routes.isDrained)
      return { status: 503, fields: TEXT, body: 'This server is drained.\n' };
    if (HEALTH.test(path))
      return match === null || isServed(match.route)
        ? { status: 200, fields: TEXT, body: 'ok\n' }
        : {
            status: 503,
            fields: TEXT,
            body: 'No instance of the app is reachable from this server.\n',
          };
    if (!path.startsWith(CHALLENGE)) return null;
    const body = this.#options.certificates?.httpChallenges.get(path.slice(CHALLENGE.length));
    return body === undefined ? null : { status: 200, fields: TEXT, body };
  }

  /**
   * Returns the HTTPS URL to redirect to, or null. A host without a certificate is redirected too,
   * because its visitors would otherwise send their passwords in the clear.
   */
  #httpsLocation(origin: Origin, head: RequestHead, match: RouteMatch): string | null {
    const { certificates, httpsPort } = this.#options;
    const { path } = head;
    const host = match.movedTo ?? head.host;
    if (certificates === undefined || httpsPort === null || host === null) return null;
    if (origin.isSecure(head) || match.isPlain === true) return null;
    return `https://${nameIn(host)}${httpsPort === 443 ? '' : `:${httpsPort}`}${path}`;
  }

  /**
   * Lists the apps at `http://127.0.0.1:8080/`. Only local clients may see app names, so forwarded
   * requests are excluded.
   */
  #appList(head: RequestHead): OwnResponse | null {
    const { host, path, method } = head;
    if (host === null || isForwarded(head) || !LOOPBACK.test(nameIn(host))) return null;
    if (!/^\/(?:$|\?)/.test(path) || (method !== 'GET' && method !== 'HEAD')) return null;
    const port = host.slice(nameIn(host).length);
    const apps = [...this.#options.routes.routes()]
      .filter(({ settings }) => settings.isOwnPage !== true)
      .map(({ app, targets }) => ({
        app,
        url: targets.length === 0 ? null : `http://${app}.localhost${port}/`,
      }))
      .toSorted((a, b) => a.app.localeCompare(b.app));
    const body = JSON.stringify(apps);
    if (!wantsPage(head))
      return { status: 200, fields: 'Content-Type: application/json\r\n', body };
    const items = apps.map(({ app, url }) =>
      url === null
        ? `<li>${escaped(app)} <small>not serving requests</small>\n`
        : `<li><a href="${escaped(url)}">${escaped(app)}</a> <small>${escaped(url)}</small>\n`,
    );
    const none = '<p>No apps are deployed. To deploy one, run <code>mesh run APP FOLDER</code></p>';
    const list = apps.length === 0 ? none : `<ul>\n${items.join('')}</ul>`;
    return { status: 200, fields: HTML + PAGE_POLICY, body: pageWith('Apps', list) };
  }

  /**
   * Builds an error response. Browsers get a custom page if one exists: `APP.html` for 502 to 504,
   * or else `STATUS.html`.
   */
  error(
    code: EdgeErrorCode,
    message: string,
    requestId: string,
    request?: RoutedRequest,
  ): OwnResponse {
    const { status } = EDGE_ERRORS[code];
    if (!request?.head || !wantsPage(request.head)) {
      const body = JSON.stringify({ error: { code, message } });
      return { status, fields: 'Content-Type: application/json; charset=utf-8\r\n', body };
    }
    const ofApp = request.app === null || status < 502 ? undefined : this.#page(request.app);
    const page = ofApp ?? this.#page(String(status));
    if (page !== undefined) return { status, fields: HTML, body: page };
    const body = pageWith(
      `${status} ${STATUS_CODES[status]}`,
      `<p>${HINTS[status] ?? HINTS[status < 500 ? 400 : 500]}</p>
<p><small>${escaped(message)}<br>${code}<br>Request ${escaped(requestId)}</small></p>`,
    );
    return { status, fields: HTML + PAGE_POLICY, body };
  }

  #page(name: string): string | undefined {
    const { clock, pagesFolder } = this.#options;
    if (pagesFolder === undefined) return undefined;
    const nowMs = clock.monotonicNow();
    const known = this.#pages.get(name);
    if (known !== undefined && nowMs - known.readAtMs < REFRESH_MS) return known.text;
    const text = readPage(join(pagesFolder, `${name}.html`));
    if (this.#pages.size >= PAGES_MAX) this.#pages.clear();
    this.#pages.set(name, { text, readAtMs: nowMs });
    return text;
  }

  /**
   * Serializes a response as latin1. `head` is the request's head, or null if it could not be
   * parsed.
   */
  write(response: OwnResponse, head: RequestHead | null, requestId: string, keepAlive: boolean) {
    const { status, fields, body } = response;
    const { stamp } = this.#options;
    return (
      `HTTP/1.1 ${status} ${STATUS_CODES[status]}\r\n${fields}` +
      `Content-Length: ${body.length}\r\nCache-Control: no-store\r\n` +
      (status === 503 || status === 429 ? `Retry-After: ${RETRY_AFTER_S}\r\n` : '') +
      (status === 401 ? 'WWW-Authenticate: Basic realm="Restricted", charset="UTF-8"\r\n' : '') +
      `X-Request-Id: ${requestId}\r\n` +
      (!keepAlive ? 'Connection: close\r\n' : head?.isHttp10 ? 'Connection: keep-alive\r\n' : '') +
      `${stamp.dateLine()}${stamp.lines()}\r\n${head?.method === 'HEAD' ? '' : body}`
    );
  }
}

/**
 * An app whose requests are waiting for a new instance counts as served, because no other server
 * would do better.
 */
const isServed = ({ targets, waiting }: AppRoute): boolean =>
  targets.length === 0 ? waiting.isOpen : targets.some(({ isUnreachable }) => !isUnreachable);

const LOOPBACK = /^(?:localhost|127(?:\.\d+){3}|\[::1\])$/;
/**
 * Detects a proxy in front that adds no header, by those that it removes. Browsers always request
 * keep-alive.
 */
const isForwarded = ({ fields, isHttp10 }: RequestHead): boolean =>
  isHttp10 ||
  fields.options.close ||
  (!fields.options.keepAlive && /^user-agent: *mozilla\//im.test(fields.lines));

/**
 * Browsers send `Sec-Fetch-Mode` only over HTTPS and to localhost, but always send
 * `Upgrade-Insecure-Requests`.
 */
const isNavigation = ({ fields: { lines } }: RequestHead): boolean =>
  (lines.includes('avigate') || lines.includes('nsecure-')) &&
  /^(?:sec-fetch-mode: *navigate|upgrade-insecure-requests: *1)/im.test(lines);

/**
 * Returns the URL to redirect to, or `null`. Apps under `/{app}/` share an origin and could read
 * and modify each other's pages, so browsers are redirected to the app's own host. A bare prefix
 * gets a trailing slash, which relative links need.
 */
function redirectOf(
  head: RequestHead,
  site: Site,
  match: RouteMatch,
  origin: Origin,
): string | null {
  const { host, path, method } = head;
  const { route, prefix, target, movedTo } = match;
  if (movedTo !== null) {
    const port = host?.slice(nameIn(host).length) ?? '';
    const scheme = origin.isSecure(head) ? 'https' : 'http';
    return `${scheme}://${movedTo}${port}${origin.prefixOf(head)}${path}`;
  }
  if (prefix === '' || match.keepsPrefix) return null;
  const isPathOfApp = site.hasPaths && prefix === `/${route.app}`;
  if (isPathOfApp && host !== null && isNavigation(head) && !isForwarded(head)) {
    const own = ownHostOf(route, host, origin.isSecure(head) ? 'https' : 'http');
    if (own !== null) return `${own}${target}`;
  }
  const isBare = path.length === prefix.length || path.startsWith('?', prefix.length);
  if (!isBare || (method !== 'GET' && method !== 'HEAD')) return null;
  return `${origin.prefixOf(head)}${prefix}/${path.slice(prefix.length)}`;
}

/**
 * Returns `http://shop.localhost:8080` for local browsers, and otherwise a host that the app has
 * claimed.
 */
function ownHostOf({ app, settings }: AppRoute, host: string, scheme: string): string | null {
  const name = nameIn(host);
  const port = host.slice(name.length);
  if (LOOPBACK.test(name)) return `http://${app}.localhost${port}`;
  const claim = settings.hosts?.find((one) => one.path === '/' && !one.host.startsWith('*'));
  return claim === undefined ? null : `${scheme}://${claim.host}${port}`;
}

function readPage(file: string): string | undefined {
  try {
    if (statSync(file).size > PAGE_BYTES_MAX) return undefined;
    return Buffer.from(readSavedText(file, { isLenient: true })).toString('latin1');
  } catch {
    // Fall back to the built-in page if the file is missing or unreadable.
    return undefined;
  }
}

/** Browsers list HTML first in `Accept`. Other clients list another type or a wildcard. */
const wantsPage = ({ fields: { lines } }: RequestHead): boolean =>
  /^accept: *text\/html\b/im.test(lines);

/** Prevents the built-in pages from loading resources or running scripts. */
const PAGE_POLICY =
  "Content-Security-Policy: default-src 'none'; style-src 'unsafe-inline'; frame-ancestors 'none'\r\n";

const ESCAPES: Readonly<Record<string, string>> = {
  '&': '&amp;',
  '<': '&lt;',
  '>': '&gt;',
  '"': '&quot;',
};
const escaped = (text: string): string => text.replace(/[&<>"]/g, (found) => ESCAPES[found] ?? '');

const HINTS: Readonly<Record<number, string>> = {
  400: 'The server cannot process this request.',
  401: 'Reload the page to sign in.',
  404: 'Check the address.',
  421: 'Check the address. If it is correct, this domain has not been assigned to an app yet.',
  429: 'You sent too many requests. Wait a moment, then try again.',
  500: 'Something went wrong on the server. Try again later.',
  503: 'Try again in a moment.',
};

/** Returns a complete HTML document. `content` is HTML. */
const pageWith = (title: string, content: string): string => `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width">
<title>${title}</title>
<style>
:root { color-scheme: light dark; font: 1rem/1.5 system-ui, sans-serif }
body { max-width: 36rem; margin: 20vh auto 0; padding: 0 1rem }
small { opacity: .7; overflow-wrap: anywhere }
</style>
<h1>${title}</h1>
${content}
</html>
`;
