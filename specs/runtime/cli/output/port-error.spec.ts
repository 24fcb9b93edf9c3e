import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { basename } from 'node:path';
import { describe, expect, it } from 'vitest';
import { throwWithPort } from '../../../../runtime/cli/output/port-error.ts';
import { edgeError } from '../../../../runtime/edge/errors.ts';
import { errorWith, thrownBy } from '../../../support/thrown-code.ts';

const refused = (port: number, reason: string): Error =>
  new Error('A supervisor did not start.', {
    cause: edgeError('MESH_ERR_EDGE_LISTEN', 'Listening.', {
      details: { host: '127.0.0.1', port, reason },
    }),
  });

describe('throwWithPort', () => {
  const us = { pid: process.pid, program: basename(process.execPath) };
  it.each([
    ['127.0.0.1', us],
    ['0.0.0.0', us],
    ['127.0.0.2', {}],
  ])(
    'names the process that listens on %s only if it causes the conflict',
    async (host, holder) => {
      await using server = createServer().listen(0, host);
      await once(server, 'listening');
      const { port } = server.address() as AddressInfo;
      const error = thrownBy(() => throwWithPort(refused(port, 'EADDRINUSE')));
      expect(error).toEqual(
        errorWith('MESH_ERR_EDGE_LISTEN', String(holder.pid ?? 'another user')),
      );
      expect(error.details).toEqual({ host: '127.0.0.1', port, reason: 'EADDRINUSE', ...holder });
    },
  );

  it('explains how a non-root user can bind a privileged port', () => {
    expect(() => throwWithPort(refused(80, 'EACCES'))).toThrow(
      expect.objectContaining({
        code: 'MESH_ERR_EDGE_LISTEN',
        hint: expect.stringMatching(
          /ip_unprivileged_port_start=80.*service install --run-as/,
        ) as string,
      }),
    );
  });

  it('suggests --listen if the address does not belong to this server', () => {
    expect(() => throwWithPort(refused(80, 'EADDRNOTAVAIL'))).toThrow(
      expect.objectContaining({
        code: 'MESH_ERR_EDGE_LISTEN',
        details: { host: '127.0.0.1', port: 80, reason: 'EADDRNOTAVAIL' },
        hint: expect.stringContaining('--listen :80') as string,
      }),
    );
  });

  it('rethrows other errors unchanged', () => {
    const error = new Error('Another.', { cause: new Error('Its cause.') });
    expect(() => throwWithPort(error)).toThrow(error);
  });
});
