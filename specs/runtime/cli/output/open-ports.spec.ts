import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { createServer, type AddressInfo } from 'node:net';
import { describe, expect, it, onTestFinished } from 'vitest';
import { noteOpenPorts } from '../../../../runtime/cli/output/open-ports.ts';

describe('noteOpenPorts', () => {
  it.each([
    ['active', 1],
    ['retired', 0],
  ])(
    'for an instance that is %s and listens on all interfaces, prints %i lines',
    async (role, count) => {
      await using server = createServer().listen(0, '0.0.0.0');
      const child = spawn('/bin/cat', { env: { MESH_INSTANCE: 'shop-1' } });
      onTestFinished(() => void child.kill());
      // Its environment can be read only once it runs.
      child.stdin.write('\n');
      await Promise.all([once(server, 'listening'), once(child.stdout, 'data')]);
      const { port } = server.address() as AddressInfo;
      const instance = { app: 'shop', instance: 'shop-1', role, pid: child.pid, port };
      const notes: string[] = [];
      await noteOpenPorts({ note: (text: string) => notes.push(text) } as never, [
        instance as never,
      ]);
      expect(notes).toHaveLength(count);
    },
  );
});
