/** Sends alerts by email through the configured SMTP server. */
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { plainText } from '../../../machines/kernel/terminal-text.ts';
import type { DeliveryFailure } from './delivery-pace.ts';
import type { Message } from './message.ts';
import { isLoopback, type MailTarget } from './receivers.ts';
import { connectionProblem } from './webhook.ts';

/**
 * The timeout for each SMTP step. A server may do a reverse lookup before it sends its greeting.
 */
const STEP_TIMEOUT_MS = 10_000;
/** The timeout for the whole delivery. */
const MAIL_TIMEOUT_MS = 25_000;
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
  const late = AbortSignal.any([signal, AbortSignal.timeout(MAIL_TIMEOUT_MS)]);
  const ended = Promise.withResolvers<never>();
  const end = (): void => {
    transport.close();
    ended.reject(Object.assign(new Error('timed out'), { code: 'ETIMEDOUT' }));
  };
  late.addEventListener('abort', end);
  try {
    const { machine, title, lines } = message;
    const sent = transport.sendMail({
      from: { name: 'Mycelium Mesh', address: from },
      to,
      subject: `[${machine}] ${title}`,
      text: `${lines.join('\n\n')}\n`,
      // Suppresses out-of-office replies (RFC 3834 §5).
      headers: { 'Auto-Submitted': 'auto-generated' },
    });
    await Promise.race([sent, ended.promise]);
    return undefined;
  } catch (error) {
    return failureOf(error, target);
  } finally {
    late.removeEventListener('abort', end);
    transport.close();
  }
}

interface SmtpError {
  readonly responseCode?: number;
  readonly response?: string;
  readonly cause?: unknown;
}

function failureOf(error: unknown, { host, port, user, to }: MailTarget): DeliveryFailure {
  const { responseCode, response = '' } = error as SmtpError;
  const code = codeOf(error);
  const where = `${host}:${port}`;
  const said =
    response === '' ? '' : ` (${plainText(response.slice(0, 150)).replaceAll('\n', ' ')})`;
  // 4yz replies are transient and 5yz replies are permanent (RFC 5321 §4.2.1).
  const isRefused = responseCode !== undefined && responseCode >= 500;
  if (code === 'EAUTH')
    return {
      problem: `${where} rejected the user ${user} or the password${said}`,
      isRefused: true,
    };
  if (code === 'EENVELOPE')
    return { problem: `${where} rejected email to ${to}${said}`, isRefused };
  if (responseCode !== undefined)
    return { problem: `${where} rejected the email${said}`, isRefused };
  if (code === 'ETLS' || code === 'EREQUIRETLS')
    return {
      problem: `${where} does not offer TLS, which is required to send a password`,
      isRefused: true,
    };
  // nodemailer sets its own error code, and mentions the system's only in the message.
  if (String(error).includes('wrong version number'))
    return { problem: connectionProblem({ code: 'EPROTO' }, where), isRefused: false };
  const [found = code] = /\b(?:E[A-Z]{4,}|[A-Z]+(?:_[A-Z]+){2,})\b/.exec(String(error)) ?? [];
  return { problem: connectionProblem({ code: found }, where), isRefused: false };
}
