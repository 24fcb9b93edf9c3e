import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdtempDisposableSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { createInterface } from 'node:readline';
import { fileURLToPath } from 'node:url';
import { expect, it } from 'vitest';

const PROGRAM = fileURLToPath(new URL('../support/durable/family-program.ts', import.meta.url));

it.each(['durable', 'keyed'])(
  'families of %s machines do each job once despite kill -9',
  async (kind) => {
    using folder = mkdtempDisposableSync(join(tmpdir(), 'mesh-families-'));
    async function run(args, linesMax = Infinity) {
      const env = { ...process.env, MESH_HOME: folder.path };
      const child = spawn(
        process.execPath,
        [PROGRAM, join(folder.path, 'journal'), kind, ...args],
        { env, stdio: ['ignore', 'pipe', 'inherit'] },
      );
      const lines = [];
      createInterface(child.stdout).on(
        'line',
        (line) => lines.push(line) === linesMax && child.kill('SIGKILL'),
      );
      await once(child, 'close');
      return lines;
    }

    // After more kills in a row, crash isolation would suspend the keyed actors that are always busy.
    const acknowledged = [...(await run(['1'], 25)), ...(await run(['2'], 14))];
    expect(acknowledged.length).toBeGreaterThan(20);
    expect(await run(['last', ...acknowledged])).toEqual(['[]']);
  },
);
