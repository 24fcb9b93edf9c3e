/** Alert channels: how they are parsed from user input, stored and displayed. */
import { hostname } from 'node:os';
import { isIP } from 'node:net';
import { isName } from '../../../machines/kernel/ids.ts';
import { alertError } from './errors.ts';
import type { Subscription, TroubleKind } from './incidents.ts';

export const CHANNEL_KINDS = ['slack', 'discord', 'ntfy', 'json', 'mail'] as const;
export type ReceiverKind = (typeof CHANNEL_KINDS)[number];

/** The destination of a channel. Its fields are secret. */
export type Target = WebhookTarget | MailTarget;

export interface WebhookTarget {
  readonly kind: Exclude<ReceiverKind, 'mail'>;
  readonly url: string;
}

export interface MailTarget {
  readonly kind: 'mail';
  readonly to: string;
  readonly from: string;
  readonly host: string;
  readonly port: number;
  /** True for implicit TLS. Otherwise STARTTLS is used if the server offers it. */
  readonly isTls: boolean;
  readonly user?: string;
  readonly password?: string;
}

/** An alert channel as it is stored. */
export interface Channel extends Subscription {
  readonly kind: ReceiverKind;
  /** The host and the last characters of the address: enough to tell channels apart. */
  readonly address: string;
  /** The target as JSON, encrypted with the state directory's secrets key. */
  readonly sealed: string;
}

/** The SMTP settings of an email channel. */
interface SmtpRequest {
  /**
   * `HOST` or `HOST:PORT`, prefixed with `smtps://` for implicit TLS. Default: localhost on port
   * 25.
   */
  readonly server?: string;
  readonly user?: string;
  readonly password?: string;
  /**
   * The sender. Default: `user` if that is an email address, otherwise `mesh@` followed by this
   * server's hostname.
   */
  readonly from?: string;
}

export interface AddReceiverRequest {
  /** A webhook URL or an email address. */
  readonly address: string;
  /** Default: the channel's kind, with a number appended if that name is taken. */
  readonly name?: string;
  /** Default: inferred from the address. */
  readonly kind?: ReceiverKind;
  readonly smtp?: SmtpRequest;
  readonly apps?: readonly string[];
  readonly only?: readonly TroubleKind[];
  /** Adds the channel without sending a test message. Default: false. */
  readonly isUntested?: boolean;
}

/**
 * More channels are assumed to be a mistake. Each costs a connection just when the server is in
 * trouble.
 */
export const CHANNELS_MAX = 50;
export const ADDRESS_CHARS_MAX = 2_000;

const MAIL = /^[^\s@<>",;:()[\]\\]+@[^\s@<>",;:()[\]\\]+$/;
const SERVER = /^(?:(smtps?:)\/\/)?(?:\[([\da-f:.]+)\]|([\w.-]+))(?::(\d{1,5}))?\/?$/i;
/** The port for implicit TLS (RFC 8314 §3.3). */
const TLS_PORT = 465;
const SLACK_HOST = /^hooks\.slack(?:-gov)?\.com$/;
const DISCORD_HOST = /^(?:[\w-]+\.)?discord(?:app)?\.com$/;

const invalid = (message: string, hint?: string): Error =>
  alertError('MESH_ERR_NOTICE_INVALID', message, hint === undefined ? {} : { hint });

/**
 * Parses a channel's address. Throws MESH_ERR_NOTICE_INVALID, whose message never includes the
 * secret address.
 */
export function targetOf({ address, kind, smtp }: AddReceiverRequest): Target {
  const given = address.trim();
  if (given === '')
    throw invalid('No address was given.', 'Specify a webhook URL or an email address.');
  if (kind === 'mail' || (kind === undefined && MAIL.test(given))) return mailTarget(given, smtp);
  if (smtp !== undefined) throw invalid('SMTP settings apply only to an email address.');
  const url = URL.canParse(given) ? new URL(given) : undefined;
  if (url === undefined || !/^https?:$/.test(url.protocol))
    throw invalid('The address is neither a webhook URL (https://…) nor an email address.');
  const seen = kind ?? webhookKind(url);
  if (seen === 'ntfy' && !/^\/[-\w]{1,64}\/?$/.test(url.pathname))
    throw invalid('An ntfy URL must end with a topic, such as https://ntfy.sh/TOPIC.');
  if (seen === 'discord' && DISCORD_HOST.test(url.hostname) && !url.pathname.startsWith('/api/'))
    throw invalid(
      'That URL is a Discord page, not a webhook.',
      'In Discord, open the channel settings, choose Integrations and then Webhooks, and copy the webhook URL.',
    );
  if (SLACK_HOST.test(url.hostname) && url.pathname.length < 10)
    throw invalid('The Slack webhook URL is incomplete.');
  url.hash = '';
  return { kind: seen, url: url.href };
}

function webhookKind({ hostname: host, pathname }: URL): WebhookTarget['kind'] {
  if (SLACK_HOST.test(host)) return 'slack';
  if (DISCORD_HOST.test(host)) return pathname.endsWith('/slack') ? 'slack' : 'discord';
  return host.startsWith('ntfy.') ? 'ntfy' : 'json';
}

function mailTarget(to: string, smtp: SmtpRequest = {}): MailTarget {
  if (!MAIL.test(to)) throw invalid('That is not a valid email address.');
  const { server = 'localhost', user, password, from } = smtp;
  const [, scheme, bracketed, plain = '', given] = SERVER.exec(server) ?? [];
  const host = bracketed ?? plain;
  const isSecure = scheme?.toLowerCase() === 'smtps:';
  const port = Number(given ?? (isSecure ? TLS_PORT : isLoopback(host) ? 25 : 587));
  if (host === '' || port < 1 || port > 65_535)
    throw invalid('The SMTP server must be HOST, HOST:PORT or smtps://HOST:PORT.');
  if (user !== undefined && !password)
    throw invalid(
      `No password was given for ${user}.`,
      'Pass it on stdin, or in a file with --password-file.',
    );
  if (user === undefined && password) throw invalid('A password requires a user. Set --smtp-user.');
  const sender = from ?? (user !== undefined && MAIL.test(user) ? user : `mesh@${hostname()}`);
  if (!MAIL.test(sender))
    throw invalid('The sender is not a valid email address.', 'Set the sender with --from.');
  return {
    kind: 'mail',
    to,
    from: sender,
    host,
    port,
    isTls: isSecure || port === TLS_PORT,
    ...(user && password && { user, password }),
  };
}

export const isLoopback = (host: string): boolean =>
  host === 'localhost' || host === '::1' || (isIP(host) === 4 && host.startsWith('127.'));

/** The host and port to connect to. */
export function endpointOf(target: Target): { readonly host: string; readonly port: number } {
  if (target.kind === 'mail') return target;
  const { protocol, hostname: host, port } = new URL(target.url);
  const standard = protocol === 'https:' ? 443 : 80;
  return { host: host.replace(/^\[|\]$/g, ''), port: port === '' ? standard : Number(port) };
}

/**
 * Formats an address for display. It reveals at most four characters of the secret part, and at
 * most a quarter of it.
 */
export function redactedAddress(target: Target): string {
  if (target.kind === 'mail') return `${target.to} via ${target.host}:${target.port}`;
  const { host, pathname, search } = new URL(target.url);
  const secret = pathname.slice(1) + search;
  const shown = Math.min(4, Math.floor(secret.length / 4));
  return secret === '' ? host : `${host}/…${shown === 0 ? '' : secret.slice(-shown)}`;
}

/** Validates the requested channel name, or picks an unused one. Throws MESH_ERR_NOTICE_INVALID. */
export function nameFor(
  { name }: Pick<AddReceiverRequest, 'name'>,
  { kind }: Target,
  taken: readonly string[],
): string {
  if (taken.length >= CHANNELS_MAX)
    throw invalid(`The limit of ${CHANNELS_MAX} alert channels has been reached.`);
  if (name !== undefined) {
    if (!isName(name))
      throw invalid(
        'A name must consist of at most 63 lower-case letters, digits and inner hyphens.',
      );
    if (taken.includes(name))
      throw invalid(
        `An alert channel named ${name} already exists.`,
        `Remove it first: mesh alerts rm ${name}`,
      );
    return name;
  }
  for (let number = 1; ; number++) {
    const free = number === 1 ? kind : `${kind}-${number}`;
    if (!taken.includes(free)) return free;
  }
}
