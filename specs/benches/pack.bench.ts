/** Seconds to pack a 200 MiB binary, and a folder. Every contender reads from and writes to the same folder. */
import { execFileSync } from 'node:child_process';
import { closeSync, createReadStream, createWriteStream, openSync, rmSync } from 'node:fs';
import { pipeline } from 'node:stream/promises';
import { ZipArchive } from 'archiver';
import type { WorkerPool } from '../../actors/pool/ports.ts';
import { createWorkerPool } from '../../runtime/system/pool/worker-pool.piscina.ts';
import { packFolder, packSpore } from '../../runtime/workload/spore/pack.ts';
import { scratch } from '../support/scratch.ts';
import { CREATED_AT, SOURCE, keyOf } from '../support/spore-kit.ts';
import { makeBenchBinary } from './bench-binary.ts';
import {
  missing,
  programOnPath,
  secondsOf,
  type BenchPlan,
  type BenchRow,
  type Measure,
  type Missing,
} from './harness.ts';
import { MODULES, moduleFiles } from './module-files.ts';

/** The bench `pack`. */
export function bench(): BenchPlan {
  const folder = scratch();
  const binary = folder.file('binary');
  makeBenchBinary(binary);
  const pool = createWorkerPool();
  const out = folder.file('out');
  const what = { manifest: SOURCE, key: keyOf(1), createdAt: CREATED_AT };

  const peer = (program: string, args: readonly string[], input = ''): Measure | Missing => {
    const path = programOnPath(program);
    if (path === undefined) return missing(`${program} is not installed`);
    return () => timed(() => runTo(path, args, out, input));
  };
  /** A file that is there is slower to write than a new one, so each round makes a new one. */
  const timed = (work: () => unknown): Promise<number> => {
    rmSync(out, { force: true });
    return secondsOf(work);
  };

  return {
    rows: [
      {
        metric: '200 MiB packed; ours also hashed, signed and on disk',
        unit: 's',
        better: 'less',
        ours: () => timed(() => packSpore(pool, { ...what, binaryPath: binary, outPath: out })),
        peers: {
          'pigz -K -1': peer('pigz', ['-K', '-1', '-c', binary]),
          'zip -1': peer('zip', ['-1', '-q', '-', binary]),
          archiver: () => timed(() => byArchiver(binary, out)),
          'igzip -1': peer('igzip', ['-1', '-c', binary]),
        },
      },

      folderRow(pool, { out, timed, peer }),
    ],
    dispose: async () => {
      await pool.close();
      folder[Symbol.dispose]();
    },
  };
}

interface Tools {
  readonly out: string;
  readonly timed: (work: () => unknown) => Promise<number>;
  readonly peer: (program: string, args: readonly string[], input: string) => Measure | Missing;
}

function folderRow(pool: WorkerPool, { out, timed, peer }: Tools): BenchRow {
  const files = moduleFiles().slice(0, 10_000);
  const names = files.map(({ path }) => `${path}\n`).join('');
  const manifest = { ...SOURCE, runtime: { command: 'node' } };
  const what = { folder: MODULES, files, manifest, key: keyOf(1), createdAt: CREATED_AT };
  return {
    metric: '10,000 files of node_modules, hashed, signed and on disk',
    unit: 's',
    better: 'less',
    ours: () => timed(() => packFolder(pool, { ...what, outPath: out })),
    peers: {
      'zip -1': peer('zip', ['-1', '-q', '-', '-@'], names),
      'tar, uncompressed': peer('tar', ['-cf', '-', '-T', '-'], names),
    },
  };
}

async function byArchiver(path: string, out: string): Promise<void> {
  const archive = new ZipArchive({ zlib: { level: 1 } });
  archive.append(createReadStream(path), { name: 'binary' });
  await Promise.all([archive.finalize(), pipeline(archive, createWriteStream(out))]);
}

function runTo(program: string, args: readonly string[], out: string, input: string): void {
  const fd = openSync(out, 'wx');
  try {
    execFileSync(program, args, { cwd: MODULES, input, stdio: ['pipe', fd, 'inherit'] });
  } finally {
    closeSync(fd);
  }
}
