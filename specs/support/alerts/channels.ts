/** Receivers of notices on the loopback: a web server and a mail server that do what a spec wants. */
import { createServer, type IncomingHttpHeaders, type ServerResponse } from 'node:http';
import type { AddressInfo } from 'node:net';
import { SMTPServer, type SMTPServerOptions } from 'smtp-server';

interface Posted {
  readonly path: string;
  readonly headers: IncomingHttpHeaders;
  readonly body: Readonly<Record<string, unknown>>;
}

export interface Hook extends AsyncDisposable {
  readonly url: string;
  readonly port: number;
  /** What has arrived, whatever the answer was. */
  readonly posted: Posted[];
  /** Says what the next requests are answered with. Default: 200. */
  answer: (response: ServerResponse) => void;
}

export async function startHook(): Promise<Hook> {
  const posted: Posted[] = [];
  const server = createServer((request, response) => {
    const chunks: Buffer[] = [];
    request.on('data', (chunk: Buffer) => chunks.push(chunk));
    request.on('end', () => {
      const { url: path = '', headers } = request;
      posted.push({ path, headers, body: JSON.parse(Buffer.concat(chunks).toString()) });
      hook.answer(response);
    });
  });
  await new Promise<void>((resolve) => void server.listen(0, '127.0.0.1', resolve));
  const { port } = server.address() as AddressInfo;
  const hook: Hook = {
    url: `http://127.0.0.1:${port}`,
    port,
    posted,
    answer: (response) => void response.end('ok'),
    [Symbol.asyncDispose]: () =>
      new Promise((resolve) => {
        server.close(() => resolve());
        server.closeAllConnections();
      }),
  };
  return hook;
}

type MailServer = Awaited<ReturnType<typeof startMailServer>>;

/** Takes mail of `me` with the password `right`, to everybody but `nobody@…`. */
export async function startMailServer(options: SMTPServerOptions = {}) {
  const mails: MailServer['mails'] = [];
  const server = new SMTPServer({
    onAuth: ({ username, password }, _session, callback) =>
      username === 'me' && password === 'right'
        ? callback(null, { user: 'me' })
        : callback(new Error('Who are you?')),
    onRcptTo: ({ address }, _session, callback) =>
      address.startsWith('nobody@')
        ? callback(Object.assign(new Error('No such user'), { responseCode: 550 }))
        : callback(),
    onData: (stream, { secure, envelope }, callback) => {
      const chunks: Buffer[] = [];
      stream.on('data', (chunk: Buffer) => chunks.push(chunk));
      stream.on('end', () => {
        const to = envelope.rcptTo.map(({ address }) => address);
        mails.push({ text: Buffer.concat(chunks).toString(), isSecure: secure, to });
        callback();
      });
    },
    ...options,
  });
  // A client that gives up is what some specs want.
  server.on('error', () => undefined);
  await new Promise<void>((resolve) => void server.listen(0, '127.0.0.1', resolve));
  const { port } = server.server.address() as AddressInfo;
  return {
    port,
    /** Each whole message, with how it came. */
    mails,
    [Symbol.asyncDispose]: () => new Promise((resolve) => void server.close(() => resolve())),
  };
}
