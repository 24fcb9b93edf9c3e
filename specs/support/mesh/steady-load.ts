/** Clients that ask at a constant rate, whatever the answers take. Each starts at once; `stop` waits for the answers under way. */
import { once } from 'node:events';
import { Agent, get } from 'node:http';
import { connect, constants, type ClientHttp2Session } from 'node:http2';
import { text } from 'node:stream/consumers';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { KEEP_ALIVE } from '../keep-alive.ts';

const FAILURES_KEPT = 1_000;

function startRecord() {
  const startedAt = performance.now();
  const failures: string[] = [];
  const elapsedMs = () => performance.now() - startedAt;
  const fail = (found: unknown): void => {
    if (failures.length < FAILURES_KEPT)
      failures.push(`${Math.round(elapsedMs())} ms: ${String(found)}`);
  };
  return { failures, fail, elapsedMs };
}

/** `ask` resolves to false if its request is to be sent again. */
function atRate(perSecond, maxSeconds, ask, close) {
  const { failures, fail, elapsedMs } = startRecord();
  const asked: Promise<void>[] = [];
  const send = async () => {
    while (!(await ask(fail)));
  };
  const timer = setInterval(() => {
    if (elapsedMs() > maxSeconds * 1_000) return clearInterval(timer);
    while (asked.length < (elapsedMs() / 1_000) * perSecond) asked.push(send().catch(fail));
  }, 5);
  return {
    async stop() {
      clearInterval(timer);
      await Promise.all(asked);
      close();
      return { sent: asked.length, failures };
    },
  };
}

/**
 * All but a whole 200 is a failure. `mayReconnect`: a request on a kept connection that the server closed at that moment is
 * sent again, as RFC 9112 §9.3.1 has it. `timeoutMs`: without a byte.
 */
export function steadyLoad(url: string, perSecond: number, options = {}) {
  const { maxSeconds = 120, mayReconnect = false, timeoutMs = 30_000 } = options;
  const agent = new Agent({ ...KEEP_ALIVE, maxSockets: 64 });
  const ask = async (fail) => {
    const request = get(url, { agent, timeout: timeoutMs });
    request.on('timeout', () => request.destroy(new Error('It timed out.')));
    const [response] = await once(request, 'response').catch((error) => {
      if (mayReconnect && request.reusedSocket && codeOf(error) === 'ECONNRESET') return [];
      throw error;
    });
    if (response === undefined) return false;
    request.on('error', fail);
    const body = await text(response);
    if (response.statusCode !== 200) fail(`${response.statusCode} ${body}`);
    return true;
  };
  return atRate(perSecond, maxSeconds, ask, () => agent.destroy());
}

/** On one connection after the other. A request that the server did not process is sent again (RFC 9113 §8.7). */
export function http2Load(port: number, host: string, perSecond: number) {
  let session: ClientHttp2Session | undefined;
  const leaving = new WeakSet<ClientHttp2Session>();
  const open = (fail): ClientHttp2Session => {
    if (session !== undefined && !session.closed && !session.destroyed) return session;
    session = connect(`https://127.0.0.1:${port}`, { servername: host, rejectUnauthorized: false });
    const mine = session;
    return session.on('error', fail).on('goaway', () => leaving.add(mine));
  };
  const ask = (fail) =>
    new Promise((resolve) => {
      const connection = open(fail);
      const stream = connection.request({ ':path': '/', ':authority': host });
      let status = 0;
      stream
        .on('response', (head) => (status = Number(head[':status'])))
        .on('error', (error) => {
          const isRefused = stream.rstCode === constants.NGHTTP2_REFUSED_STREAM;
          if (!isRefused) fail(`HTTP/2: ${error}`);
          resolve(!isRefused);
        })
        .on('end', () => {
          // Node does not send what it holds back when the server asks it to leave, and ends it with the connection.
          if (status === 0 && leaving.has(connection)) return resolve(false);
          if (status !== 200) fail(`HTTP/2: ${status}`);
          return resolve(true);
        })
        .resume();
    });
  return atRate(perSecond, Infinity, ask, () => session?.close());
}

const SOCKETS = 10;
/** Codes with which a server says that its client shall connect again (RFC 6455 §7.4.1). */
const GOING_AWAY = new Set([1001, 1012]);

/**
 * WebSockets that expect each message back. One that is closed in order is opened again, and its message sent again; anything
 * else is a failure.
 */
export function socketLoad(url: string, perSecond: number) {
  const { failures, fail, elapsedMs } = startRecord();
  let sent = 0;
  let isOver = false;
  const talk = async (): Promise<void> => {
    let socket = await open(url).catch(fail);
    while (!isOver) {
      const dueMs = (sent / perSecond) * 1_000;
      const text = `message ${sent++}`;
      await new Promise((resolve) => void setTimeout(resolve, Math.max(0, dueMs - elapsedMs())));
      for (let answer; answer !== text && !isOver;) {
        socket ??= await open(url).catch(fail);
        answer = socket && (await echo(socket, text));
        if (typeof answer === 'string' && answer !== text) fail(`${text} came back as ${answer}`);
        if (typeof answer !== 'number') continue;
        if (!GOING_AWAY.has(answer)) fail(`closed with ${answer}`);
        socket = undefined;
      }
    }
    socket?.close();
  };
  const all = Promise.all(Array.from({ length: SOCKETS }, talk));
  return {
    async stop() {
      isOver = true;
      await all;
      return { sent, failures };
    },
  };
}

const open = (url: string): Promise<WebSocket> =>
  new Promise((resolve, reject) => {
    const socket = new WebSocket(url);
    socket.addEventListener('open', () => resolve(socket), { once: true });
    socket.addEventListener('error', () => reject(new Error('no WebSocket was opened')), {
      once: true,
    });
  });

/** The answer, or the code with which the socket closed. */
const echo = (socket: WebSocket, text: string): Promise<string | number> =>
  new Promise((resolve) => {
    if (socket.readyState > WebSocket.OPEN) return resolve(1001);
    const ended = new AbortController();
    const settle = (answer: string | number): void => {
      ended.abort();
      resolve(answer);
    };
    const { signal } = ended;
    socket.addEventListener('message', ({ data }) => settle(String(data)), { signal });
    socket.addEventListener('close', ({ code }) => settle(code), { signal });
    return socket.send(text);
  });
