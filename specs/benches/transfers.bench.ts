/** Large uploads through the proxy into an image. The peer is the same program as a folder. It needs root. */
import { chmodSync } from 'node:fs';
import { appWorld } from '../support/apps/app-world.ts';
import { buildImage } from '../support/images.ts';
import type { BenchPlan } from './harness.ts';

const BODY = Buffer.alloc(50e6, 'large');
const UPLOADS = 4;

/** Does nothing with a body but count it, so that the transfer is the only cost. */
const COUNT = String.raw`$SIG{TERM} = sub { exit }; $SIG{PIPE} = 'IGNORE';
socket(S, 2, 1, 0); bind(S, pack('Sn C4 x8', 2, $ENV{PORT}, 127, 0, 0, 1)) or die "bind: $!"; listen(S, 64);
while (1) { accept(C, S) or next; sysread(C, $_, 65536); ($length) = /^content-length: (\d+)/im;
  $count = length($_) - index($_, "\r\n\r\n") - 4;
  while ($count < $length) { $count += sysread(C, $_, 262144) || last }
  syswrite(C, "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n$count"); close C }`;

const table = (app: string, source: string, requests: string) => `[apps.${app}-${requests}]
${source}
edge = { bodyBytesMax = 0, requests = "${requests}" }
health = { path = "/", stableMs = 0 }
`;

export async function bench(): Promise<BenchPlan> {
  await using stack = new AsyncDisposableStack();
  const world = stack.use(await appWorld());
  chmodSync(world.file(''), 0o711);
  await buildImage(world.file('image'), { layers: [{ 'serve.pl': COUNT }] });

  const modes = { complete: 'buffered', stream: 'streamed' };
  const tables = Object.keys(modes).flatMap((mode) => [
    table('image', 'source = "./image"', mode),
    table('folder', 'source = "./folder"\ncommand = "perl serve.pl"', mode),
  ]);
  world.put('.', { 'folder/serve.pl': COUNT, 'apps.toml': tables.join('') });
  const { exitCode, stderr } = await world.run('apply');
  if (exitCode !== 0) throw new Error(stderr);

  const rateOf = (app: string) => async (): Promise<number> => {
    const startMs = performance.now();
    for (let count = 0; count < UPLOADS; count++) {
      const answer = await world.ask(app, '/', BODY);
      if (answer !== String(BODY.length)) throw new Error(`${app} answered ${answer}.`);
    }
    return (UPLOADS * BODY.length) / 1_000 / (performance.now() - startMs);
  };

  const resources = stack.move();
  return {
    rows: Object.entries(modes).map(([mode, name]) => ({
      metric: `${name} upload of 50 MB into an image`,
      unit: 'MB/s',
      better: 'more',
      ours: rateOf(`image-${mode}`),
      peers: { 'the same program as a folder': rateOf(`folder-${mode}`) },
    })),
    dispose: () => resources.disposeAsync(),
  };
}
