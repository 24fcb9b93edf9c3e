import { once } from 'node:events';
import { createServer as createHttpsServer } from 'node:https';
import { createServer } from 'node:net';
import { expect, it } from 'vitest';
import { diagnoseProbe } from '../../../../machines/workload/diagnosis.ts';
import { hintFor } from '../../../../runtime/deploy/deployment-error.ts';
import { systemClock } from '../../../../runtime/system/clock.system.ts';
import { createHealthProbe } from '../../../../runtime/workload/process/health.http.ts';
import { TLS_ONLY } from '../../../../runtime/workload/process/tls-only.ts';
import { until } from '../../../support/until.ts';

const HANDSHAKE = 0x16;
const health = createHealthProbe({ clock: systemClock });
const probe = (server) =>
  health.probe(
    { port: server.address().port, path: '/', timeoutMs: 30_000 },
    new AbortController().signal,
  );

it.each([
  ['Client sent an HTTP request to an HTTPS server.', true, TLS_ONLY],
  ['Set X-Forwarded-Proto to HTTPS.', false, undefined],
  ['Unknown host.', true, undefined],
])('status 400 with "%s", from a port with TLS: %s', async (body, hasTls, message) => {
  await using server = createServer((socket) =>
    socket
      .on('error', () => {})
      .once('data', (bytes) => {
        if (hasTls && bytes[0] === HANDSHAKE) {
          socket.pause().unshift(bytes);
          createHttpsServer().emit('connection', socket);
        } else socket.end(`HTTP/1.0 400 Bad Request\r\n\r\n${body}`);
      }),
  ).listen(0, '127.0.0.1');
  await once(server, 'listening');
  expect(await probe(server)).toEqual({ ok: message === undefined, status: 400, message });
});

it('a TLS port that closes a plain connection is named, with a hint', async () => {
  await using server = createHttpsServer().listen(0, '127.0.0.1');
  await once(server, 'listening');
  await until(async () => (await probe(server)).message === TLS_ONLY);
  const reason = {
    code: 'MESH_ERR_INSTANCE_NOT_HEALTHY',
    message: '',
    diagnosis: diagnoseProbe(TLS_ONLY),
  };
  expect(hintFor(reason, true).hint).toContain('Turn TLS off');
});
