/** Sends alerts by email through the configured SMTP server. */
import { hostname } from 'node:os';
import { domainToASCII } from 'node:url';
import { codeOf, errorMessage } from '../../../machines/kernel/coded-error.ts';
import { plainText } from '../../../machines/kernel/terminal-text.ts';
import type { DeliveryFailure } from './delivery-retry.ts';
import type { Message } from './message.ts';
import { isLoopback, type MailTarget } from './channels.ts';
import { connectionProblem } from './webhook.ts';

/**
 * The timeout for each SMTP step. A server may do a reverse lookup before it sends its greeting.
 */
const STEP_TIMEOUT_MS = 10_000;
/** The timeout for the whole delivery. */
const MAIL_TIMEOUT_MS = 25_000;
const REPLY_CHARS_MAX = 400;

/**
 * The name for EHLO, which should be a fully qualified domain (RFC 5321 §4.1.4). Without one,
 * nodemailer sends `[127.0.0.1]`, which many relays reject.
 */
export function greetingName(from: string, own = hostname()): string {
  const names = [own, from.slice(from.lastIndexOf('@') + 1)]
    .map((name) => domainToASCII(name))
    .filter((name) => /[a-z]/.test(name) && !/^localhost\b/.test(name));
  const isPublic = (name: string): boolean =>
    /\.(?!(?:local|localdomain|lan|internal)$)[^.]+$/.test(name);
  return names.find(isPublic) ?? names[0] ?? 'localhost';
}

/** Resolves to undefined if the server accepted the message, or to the failure. Never rejects. */
export async function sendMail(
  target: MailTarget,
  message: Message,
  signal: AbortSignal,
): Promise<DeliveryFailure | undefined> {
  const { host, port, isTls, user, password, from, to } = target;
  const { createTransport } = await import('nodemailer');
  const isLocal = isLoopback(host);
  const transport = createTransport({
    host,
    port,
    name: greetingName(from),
    secure: isTls,
    // Never send a password over the network in plain text.
    requireTLS: user !== undefined && !isLocal,
    // Local relays usually have self-signed certificates.
    tls: { rejectUnauthorized: !isLocal },
    ...(user !== undefined && { auth: { user, pass: password ?? '' } }),
    connectionTimeout: STEP_TIMEOUT_MS,
    greetingTimeout: STEP_TIMEOUT_MS,
    socketTimeout: STEP_TIMEOUT_MS,
    dnsTimeout: STEP_TIMEOUT_MS,
    disableFileAccess: true,
    disableUrlAccess: true,
  });
  const deadline = AbortSignal.any([signal, AbortSignal.timeout(MAIL_TIMEOUT_MS)]);
  const ended = Promise.withResolvers<never>();
  const end = (): void => {
    transport.close();
    ended.reject(Object.assign(new Error('timed out'), { code: 'ETIMEDOUT' }));
  };
  deadline.addEventListener('abort', end);
  try {
    const { server, title, lines } = message;
    const sent = transport.sendMail({
      from: { name: 'Mycelium Mesh', address: from },
      to,
      subject: `[${server}] ${title}`,
      text: `${lines.join('\n\n')}\n`,
      // Suppresses out-of-office replies (RFC 3834 §5).
      headers: { 'Auto-Submitted': 'auto-generated' },
    });
    await Promise.race([sent, ended.promise]);
    return undefined;
  } catch (error) {
    return failureOf(error, target);
  } finally {
    deadline.removeEventListener('abort', end);
    transport.close();
  }
}

interface SmtpError {
  readonly responseCode?: number;
  readonly response?: string;
  /** The SMTP command that failed. */
  readonly command?: string;
  readonly cause?: unknown;
}

function failureOf(error: unknown, { host, port, user, from, to }: MailTarget): DeliveryFailure {
  const { responseCode, response = '', command } = error as SmtpError;
  const code = codeOf(error);
  const where = `${host}:${port}`;
  const reply =
    response === ''
      ? ''
      : ` (${plainText(response.slice(0, REPLY_CHARS_MAX)).replaceAll('\n', ' ')})`;
  // 4yz replies are transient and 5yz replies are permanent (RFC 5321 §4.2.1).
  const isRefused = responseCode !== undefined && responseCode >= 500;
  if (command === 'EHLO' || command === 'HELO')
    return {
      problem: `${where} rejected the greeting from ${greetingName(from)}${reply}`,
      isRefused,
    };
  if (code === 'EAUTH' && responseCode !== undefined && !isRefused)
    return { problem: `${where} cannot log in the user ${user} at the moment${reply}`, isRefused };
  if (command === 'MAIL FROM' && reply !== '')
    return { problem: `${where} rejected the sender ${from}${reply}`, isRefused };
  if (command === 'STARTTLS' && reply !== '')
    return { problem: `${where} refused to start TLS${reply}`, isRefused };
  if (code === 'EAUTH')
    return {
      problem: `${where} rejected the user ${user} or the password${reply}`,
      isRefused: true,
    };
  if (code === 'EENVELOPE')
    return { problem: `${where} rejected email to ${to}${reply}`, isRefused };
  if (responseCode !== undefined)
    return { problem: `${where} rejected the email${reply}`, isRefused };
  if (code === 'ETLS' || code === 'EREQUIRETLS')
    return {
      problem: `${where} does not offer TLS, which is required to send a password`,
      isRefused: true,
    };
  // nodemailer sets its own error code, and mentions the system's only in the message.
  if (String(error).includes('wrong version number'))
    return { problem: connectionProblem({ code: 'EPROTO' }, where), isRefused: false };
  const [found = code] = /\b(?:E[A-Z]{4,}|[A-Z]+(?:_[A-Z]+){2,})\b/.exec(String(error)) ?? [];
  // These codes of nodemailer's cover many causes, such as an untrusted certificate.
  const problem = /^E(?:SOCKET|CONNECTION|PROTOCOL)$/.test(found ?? '')
    ? `${where}: ${plainText(errorMessage(error).slice(0, REPLY_CHARS_MAX))}`
    : connectionProblem({ code: found }, where);
  return { problem, isRefused: false };
}
