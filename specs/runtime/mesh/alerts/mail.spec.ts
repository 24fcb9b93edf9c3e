/** @module-tag slow */
import { execFileSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { beforeAll, describe, expect, it } from 'vitest';
import { greetingName, sendMail } from '../../../../runtime/mesh/alerts/mail.ts';
import type { Message } from '../../../../runtime/mesh/alerts/message.ts';
import type { MailTarget } from '../../../../runtime/mesh/alerts/channels.ts';
import { startMailServer } from '../../../support/alerts/channels.ts';
import { needs } from '../../../support/needs.ts';
import { scratch } from '../../../support/scratch.ts';

const message: Message = {
  server: 'web-1',
  title: 'shop fails\r\nBcc: others@example.com',
  lines: ['shop fails: Größe.', 'See: mesh logs shop'],
  isGood: false,
  isTest: false,
  items: [],
};
const targetAt = (port: number, more: Partial<MailTarget> = {}): MailTarget => ({
  kind: 'mail',
  to: 'ops@example.com',
  from: 'mesh@example.com',
  host: '127.0.0.1',
  port,
  isTls: false,
  ...more,
});
const send = (target: MailTarget): ReturnType<typeof sendMail> =>
  sendMail(target, message, new AbortController().signal);
const login = { user: 'me', password: 'right' };

describe('sendMail', needs('openssl'), () => {
  let certified: { readonly key: Buffer; readonly cert: Buffer };

  beforeAll(() => {
    using dir = scratch();
    const files = ['-keyout', dir.file('key'), '-out', dir.file('cert')];
    const request = 'req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=mail';
    execFileSync('openssl', [...request.split(' '), ...files], { stdio: 'ignore' });
    certified = { key: readFileSync(dir.file('key')), cert: readFileSync(dir.file('cert')) };
  });

  it('sends an email through a local relay, and prevents header injection', async () => {
    await using server = await startMailServer({ authOptional: true, hideSTARTTLS: true });
    expect(await send(targetAt(server.port))).toBeUndefined();
    const [mail] = server.mails;
    expect(mail?.to).toEqual(['ops@example.com']);
    expect(mail?.text).toContain('Auto-Submitted: auto-generated');
    expect(mail?.text).not.toMatch(/^Bcc:/m);
  });

  it.each([
    ['STARTTLS', {}, {}],
    ['TLS from the first byte', { secure: true }, { isTls: true }],
  ])('logs in over %s', async (_, options, more) => {
    await using server = await startMailServer({ ...certified, ...options });
    expect(await send(targetAt(server.port, { ...login, ...more }))).toBeUndefined();
    expect(server.mails).toMatchObject([{ isSecure: true }]);
  });

  it('reports whether the server rejected the login or the recipient', async () => {
    await using server = await startMailServer(certified);
    const { port } = server;
    expect(await send(targetAt(port, { ...login, password: 'wrong' }))).toEqual({
      isRefused: true,
      problem: `127.0.0.1:${port} rejected the user me or the password (535 Who are you?)`,
    });
    expect(await send(targetAt(port, { ...login, to: 'nobody@example.com' }))).toEqual({
      isRefused: true,
      problem: `127.0.0.1:${port} rejected email to nobody@example.com (550 No such user)`,
    });
    expect(server.mails).toEqual([]);
  });

  it('sends its greeting name, and reports which step the server rejected', async () => {
    const greetings = [];
    await using server = await startMailServer({
      authOptional: true,
      hideSTARTTLS: true,
      onMailFrom: (_, session, callback) => {
        greetings.push(session.hostNameAppearsAs);
        callback(Object.assign(new Error('Not verified'), { responseCode: 553 }));
      },
    });
    expect(await send(targetAt(server.port))).toMatchObject({
      isRefused: true,
      problem: expect.stringMatching(/sender mesh@example.com \(553 Not verified/),
    });
    expect(greetings).toEqual([greetingName('mesh@example.com')]);
  });

  it('retries a login that failed temporarily', async () => {
    const onAuth = (_auth, _session, callback) =>
      callback(Object.assign(new Error('Try later'), { responseCode: 454 }));
    await using server = await startMailServer({ ...certified, onAuth });
    expect(await send(targetAt(server.port, login))).toMatchObject({ isRefused: false });
  });

  it.each([
    ['web-1.example.org', 'a@example.com', 'web-1.example.org'],
    ['web-1', 'a@example.com', 'example.com'],
    ['localhost.localdomain', 'a@bücher.de', 'xn--bcher-kva.de'],
    ['ip-1.ec2.internal', 'a@example.com', 'example.com'],
    ['web-1', 'a@localhost', 'web-1'],
  ])('on the host %s with the sender %s, greets as %s', (own, from, name) => {
    expect(greetingName(from, own)).toBe(name);
  });

  it('explains a connection failure in plain words', async () => {
    const server = await startMailServer({ authOptional: true });
    const { port } = server;
    expect(await send(targetAt(port, { isTls: true }))).toMatchObject({
      problem: `127.0.0.1:${port}: the server does not speak TLS on that port`,
    });
    await server[Symbol.asyncDispose]();
    expect(await send(targetAt(port))).toEqual({
      isRefused: false,
      problem: `127.0.0.1:${port}: connection refused`,
    });
  });
});
