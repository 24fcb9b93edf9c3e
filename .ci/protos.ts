// Generates runtime/coordinator/rpc/generated/ from runtime/coordinator/rpc/proto/: `node
// .ci/protos.ts`. Requires `protoc` on the PATH (Debian: protobuf-compiler). The output is
// committed, so no other step needs `protoc`. The plugin writes NAME_pb.ts and this script renames
// it to NAME.ts, so a .proto file cannot import another.
import { spawnSync } from 'node:child_process';
import { mkdtempSync, readFileSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join, resolve } from 'node:path';
import { ROOT } from './manifest.ts';

const out = resolve(process.argv[2] ?? join(ROOT, 'runtime', 'coordinator', 'rpc', 'generated'));
const protos = join(ROOT, 'runtime', 'coordinator', 'rpc', 'proto');
const bin = join(ROOT, 'node_modules', '.bin');

function run(program: string, args: readonly string[]): void {
  const { status, error } = spawnSync(program, args, { cwd: ROOT, stdio: ['ignore', 2, 2] });
  if (status === 0) return;
  process.stderr.write(`protos: ${program} failed${error ? `: ${error.message}` : ''}.\n`);
  process.exit(1);
}

const scratch = mkdtempSync(join(tmpdir(), 'mesh-protos-'));
try {
  run('protoc', [
    `--plugin=protoc-gen-es=${join(bin, 'protoc-gen-es')}`,
    `--proto_path=${protos}`,
    `--es_out=${scratch}`,
    '--es_opt=target=ts,import_extension=ts',
    ...readdirSync(protos).map((name) => join(protos, name)),
  ]);
  const names = readdirSync(scratch);
  for (const name of names) {
    const text = readFileSync(join(scratch, name), 'utf8').replace(/^\/\* eslint\S+ \*\/\n/m, '');
    writeFileSync(join(out, name.replace(/_pb\.ts$/, '.ts')), text);
  }
  run(
    join(bin, 'oxfmt'),
    names.map((name) => join(out, name.replace(/_pb\.ts$/, '.ts'))),
  );
} finally {
  rmSync(scratch, { recursive: true, force: true });
}
