/**
 * Posts alerts to webhooks, in the format that each service documents:
 *
 *     slack    {"text"}, with &, < and > as entities; 429 with Retry-After; 4xx with a word such as `no_service`
 *     discord  {"content"} of at most 2,000 characters; 429 with `retry_after` in seconds; a 404 is permanent
 *     ntfy     {"topic","title","message"} to the root of the server, at most 4,096 bytes; 429
 *     json     all fields, for programs. Two services that cannot use them are recognized by their path:
 *              Teams accepts any JSON, but posts only an Adaptive Card; Google Chat refuses any field but `text`
 */
import { request as httpRequest, type IncomingMessage, type RequestOptions } from 'node:http';
import { request as httpsRequest } from 'node:https';
import { plainText } from '../../../machines/kernel/terminal-text.ts';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { VERSION } from '../../system/version.ts';
import type { DeliveryFailure } from './delivery-retry.ts';
import { linesWithin, type Message } from './message.ts';
import type { WebhookTarget } from './channels.ts';

/** Webhooks normally respond within about a second. */
const WEBHOOK_TIMEOUT_MS = 10_000;
const RESPONSE_BYTES_MAX = 16 * 1024;

const SLACK_CHARS_MAX = 4_000;
const DISCORD_CHARS_MAX = 2_000;
const NTFY_BYTES_MAX = 4_000;
const GOOGLE_CHAT_BYTES_MAX = 4_000;
/** A message to Teams has at most 28 KB, with the card's markup. */
const TEAMS_BYTES_MAX = 12_000;
/** The Discord message flag that disables link previews. */
const SUPPRESS_EMBEDS = 4;

const escapeSlack = (text: string): string =>
  text.replaceAll('&', '&amp;').replaceAll('<', '&lt;').replaceAll('>', '&gt;');
/**
 * Mattermost and Rocket.Chat ignore `mrkdwn: false`, and share no escape syntax. A zero-width space
 * breaks up mentions (`@channel`) and Markdown links and images (`[text](url)`) in both.
 */
const defuseMarkdown = (text: string): string => text.replace(/@|\](?=[([:])/g, '$&\u200B');
/** The webhook paths of Mattermost and Rocket.Chat, which also display `text` of the JSON format. */
const CHAT_PATH = /\/hooks\/(?:[a-z\d]{26}|\w{17,24}\/\w{48})$/;
const TEAMS_PATH = /\/workflows\/[^/]+\/triggers\/manual\/paths\/invoke$|^\/webhookb2\//;
const GOOGLE_CHAT_PATH = /^\/v1\/spaces\/[^/]+\/messages$/;
/** Google Chat has no escape syntax. Its mentions and links are `<users/all>` and `<url|text>`. */
const defuseGoogleChat = (text: string): string => defuseMarkdown(text).replaceAll('<', '‹');
/** Escapes markup and mentions. */
const escapeDiscord = (text: string): string => text.replace(/[\\*_~`|<>#@[\]]/g, String.raw`\$&`);
const bytesOf = (text: string): number => Buffer.byteLength(text);

/** Prefixes chat messages with the server name, because many users run several servers. */
const withServerPrefix = ({ server, lines }: Message): readonly string[] => [
  `[${server}] ${lines[0] ?? ''}`,
  ...lines.slice(1),
];

interface Post {
  readonly url: string;
  readonly body: unknown;
}

/** Builds the request. The URL always has the same host as the configured address. */
export function postOf({ kind, url }: WebhookTarget, message: Message): Post {
  const lines = withServerPrefix(message);
  switch (kind) {
    case 'slack': {
      const text = linesWithin(lines.map(escapeSlack).map(defuseMarkdown), SLACK_CHARS_MAX);
      return { url, body: { text, mrkdwn: false, unfurl_links: false, unfurl_media: false } };
    }
    case 'discord': {
      const content = linesWithin(lines.map(escapeDiscord), DISCORD_CHARS_MAX);
      return { url, body: { content, allowed_mentions: { parse: [] }, flags: SUPPRESS_EMBEDS } };
    }
    case 'ntfy': {
      const root = new URL(url);
      const topic = root.pathname.replaceAll('/', '');
      root.pathname = '/';
      const { server, title, isGood } = message;
      const body = {
        topic,
        title: `${title} (${server})`,
        message: linesWithin(message.lines, NTFY_BYTES_MAX, bytesOf),
        priority: isGood ? 3 : 4,
        tags: [isGood ? 'white_check_mark' : 'warning'],
      };
      return { url: root.href, body };
    }
    case 'json':
      return { url, body: jsonBody(new URL(url).pathname, message) };
  }
}

function jsonBody(path: string, message: Message): object {
  const lines = withServerPrefix(message);
  if (GOOGLE_CHAT_PATH.test(path))
    return { text: linesWithin(lines.map(defuseGoogleChat), GOOGLE_CHAT_BYTES_MAX, bytesOf) };

  const { server, title, lines: plain, isTest, items } = message;
  const text = (CHAT_PATH.test(path) ? plain.map(escapeSlack).map(defuseMarkdown) : plain).join(
    '\n',
  );
  const fields = { version: 1, test: isTest, machine: server, title, text, notices: items };
  // The same path also starts the user's own workflows, which read the fields.
  return TEAMS_PATH.test(path) ? { ...fields, ...teamsCard(lines) } : fields;
}

/** Unlike a text block, a text run is never read as Markdown. */
function teamsCard(lines: readonly string[]): object {
  const body = linesWithin(lines, TEAMS_BYTES_MAX, bytesOf)
    .split('\n')
    .map((text) => ({ type: 'RichTextBlock', inlines: [{ type: 'TextRun', text }] }));
  const content = { type: 'AdaptiveCard', version: '1.2', body };
  return {
    type: 'message',
    attachments: [{ contentType: 'application/vnd.microsoft.card.adaptive', content }],
  };
}

/** Resolves to undefined if the message was delivered, or to the failure. Never rejects. */
export async function postWebhook(
  target: WebhookTarget,
  message: Message,
  signal: AbortSignal,
): Promise<DeliveryFailure | undefined> {
  const { url, body } = postOf(target, message);
  const timeout = AbortSignal.timeout(WEBHOOK_TIMEOUT_MS);
  try {
    const response = await post(
      new URL(url),
      JSON.stringify(body),
      AbortSignal.any([signal, timeout]),
    );
    const text = await readBody(response);
    const { statusCode = 0 } = response;
    return statusCode >= 200 && statusCode < 300 ? undefined : refusal(target, response, text);
  } catch (error) {
    const { hostname } = new URL(url);
    const problem = timeout.aborted
      ? `${hostname} did not respond within ${WEBHOOK_TIMEOUT_MS / 1_000} seconds`
      : connectionProblem(error, hostname);
    return { problem, isRefused: false };
  }
}

function post(url: URL, text: string, signal: AbortSignal): Promise<IncomingMessage> {
  const { username, password } = url;
  const options: RequestOptions = {
    method: 'POST',
    agent: false,
    signal,
    ...((username !== '' || password !== '') && {
      auth: `${decodeURIComponent(username)}:${decodeURIComponent(password)}`,
    }),
    headers: {
      'content-type': 'application/json',
      'content-length': Buffer.byteLength(text),
      'user-agent': `mycelium-mesh/${VERSION}`,
    },
  };
  return new Promise((resolve, reject) => {
    const request = (url.protocol === 'https:' ? httpsRequest : httpRequest)(url, options, resolve);
    request.on('error', reject);
    request.end(text);
  });
}

/** Reads only the start of the response body. */
async function readBody(response: IncomingMessage): Promise<string> {
  const chunks: Buffer[] = [];
  let bytes = 0;
  for await (const chunk of response as AsyncIterable<Buffer>) {
    chunks.push(chunk);
    bytes += chunk.length;
    if (bytes >= RESPONSE_BYTES_MAX) break;
  }
  return Buffer.concat(chunks).toString('utf8');
}

function refusal(
  target: WebhookTarget,
  { statusCode = 0, headers }: IncomingMessage,
  text: string,
): DeliveryFailure {
  const { hostname } = new URL(target.url);
  if (statusCode >= 300 && statusCode < 400) {
    const { location = '' } = headers;
    const to = URL.canParse(location, target.url)
      ? new URL(location, target.url).origin
      : 'elsewhere';
    const problem = `${hostname} redirects to ${to}; add the channel with the final URL instead`;
    return { problem, isRefused: true };
  }
  const reason = errorTextIn(text, target);
  const problem = `${hostname} responded with status ${statusCode}${reason === '' ? '' : ` (${reason})`}`;
  const isBusy = statusCode === 429 || statusCode === 408 || statusCode === 425;
  return {
    problem,
    isRefused: statusCode < 500 && !isBusy,
    retryAfterMs: retryAfterIn(headers['retry-after'], text),
  };
}

interface ErrorBody {
  readonly message?: unknown;
  readonly error?: unknown;
  readonly retry_after?: unknown;
}

function parseErrorBody(text: string): ErrorBody {
  try {
    return (JSON.parse(text) as ErrorBody | null) ?? {};
  } catch {
    // Slack responds with a bare word, and proxies with an HTML page.
    return {};
  }
}

/** Extracts a short error text from a response, unless it repeats part of the secret URL. */
function errorTextIn(text: string, { url }: WebhookTarget): string {
  const { message, error } = parseErrorBody(text);
  const found = [message, error, text].find((one) => typeof one === 'string') as string;
  const words = found.trim();
  const secrets = new URL(url).pathname.split('/').filter((part) => part.length > 3);
  const isShort = words.length <= 100 && !/[<{\n]/.test(words);
  return isShort && !secrets.some((secret) => words.includes(secret)) ? plainText(words) : '';
}

/**
 * Parses Retry-After as seconds or a date (RFC 9110 §10.2.3). Discord gives a more precise value in
 * the body.
 */
function retryAfterIn(header: string | undefined, text: string): number | undefined {
  const { retry_after: seconds } = parseErrorBody(text);
  if (typeof seconds === 'number' && seconds > 0) return seconds * 1_000;
  if (header === undefined) return undefined;
  const ms = /^\d+$/.test(header) ? Number(header) * 1_000 : Date.parse(header) - Date.now();
  return ms > 0 ? ms : undefined;
}

const REASONS: Readonly<Record<string, string>> = {
  ENOTFOUND: 'host not found',
  EAI_AGAIN: 'DNS lookup failed',
  ECONNREFUSED: 'connection refused',
  ECONNRESET: 'the connection was closed',
  EHOSTUNREACH: 'host unreachable',
  ENETUNREACH: 'network unreachable',
  ETIMEDOUT: 'connection timed out',
  EPROTO: 'the server does not speak TLS on that port',
  CERT_HAS_EXPIRED: 'its certificate has expired',
  DEPTH_ZERO_SELF_SIGNED_CERT: 'its certificate is not trusted (self-signed)',
  SELF_SIGNED_CERT_IN_CHAIN: 'its certificate is not trusted (unknown certificate authority)',
  UNABLE_TO_VERIFY_LEAF_SIGNATURE: 'its certificate is not trusted (unknown certificate authority)',
  UNABLE_TO_GET_ISSUER_CERT_LOCALLY:
    'its certificate is not trusted (unknown certificate authority)',
  ERR_TLS_CERT_ALTNAME_INVALID: 'its certificate is for another host',
};

/** Describes a connection error in words, without the secret address. */
export function connectionProblem(error: unknown, host: string): string {
  // An AggregateError means that every address of the host failed.
  const [first = error] = error instanceof AggregateError ? (error.errors as unknown[]) : [error];
  const code = codeOf(first) ?? codeOf(error) ?? '';
  const reason =
    REASONS[code] ?? (code === '' ? 'the connection failed' : `the connection failed (${code})`);
  return `${host}: ${reason}`;
}
