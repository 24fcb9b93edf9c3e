/** The sample apps of the VM test. */
import * as fs from 'node:fs';
import { dirname, join } from 'node:path';
import { execa } from 'execa';

const health = { path: '/', startTimeoutMs: 60_000, stableMs: 0 };

const HELLO = `const fs = require('node:fs');
const kept = [];
const read = (path) => { try { return fs.readFileSync(path, 'utf8').trim(); } catch (error) { return error.code; } };
const visits = process.env.MESH_DATA_DIR + '/visits';
require('node:http').createServer((request, response) => {
  const { pathname, searchParams } = new URL(request.url, 'http://app');
  if (pathname === '/eat') return response.end(() => { for (;;) kept.push(Buffer.alloc(16 << 20, 1)); });
  if (pathname === '/read') return response.end(read(searchParams.get('path')));
  if (pathname === '/visit') fs.appendFileSync(visits, 'x', { flush: true });
  response.end(JSON.stringify({
    run: (process.env.RUN ??= String(Math.random())),
    uid: process.getuid(),
    init: read('/proc/1/comm'),
    profile: read('/proc/self/attr/current'),
    secret: read(process.env.KEY),
    secretFile: process.env.KEY,
    visits: read(visits),
  }));
}).listen(process.env.PORT, '127.0.0.1');
`;

/** A CGI script for the httpd of BusyBox. */
const cgi = (script: string): string =>
  `#!/bin/sh\nprintf 'Content-Type: text/plain\\r\\n\\r\\n'\n{ ${script}; } 2>&1\n`;

/** Passes its input on, after pauses that fill every buffer on the way. */
const SLOWLY =
  '{ for _ in $($B seq 40); do $B dd bs=500000 count=1 iflag=fullblock 2>/dev/null; $B sleep 0.2; done; }';

/** Scripts that hash an upload of 20 MB, and a download from the URL in their query. */
const transfers = (folder: string, busybox: string) => ({
  [`${folder}cgi-bin/upload`]: cgi(`B=${busybox}; ${SLOWLY} | $B sha256sum`),
  [`${folder}cgi-bin/download`]: cgi(
    `B=${busybox}; $B wget -qO- "$QUERY_STRING" | ${SLOWLY} | $B sha256sum`,
  ),
  [`${folder}cgi-bin/large`]: cgi(`${busybox} seq 1000000 3499999`),
});

/** The 20 MB that `cgi-bin/large` sends. No line repeats. */
export const largeText = (): string =>
  Array.from({ length: 2_500_000 }, (_, index) => `${1_000_000 + index}\n`).join('');

const IMAGE = {
  ...transfers('www/', '/bin/busybox'),
  'etc/passwd': 'root:x:0:0::/:/bin/sh\n',
  'etc/group': 'root:x:0:\n',
  'www/index.html': 'tiny',
  'www/cgi-bin/peer': cgi('echo "$REMOTE_ADDR"'),
  'www/cgi-bin/memory': cgi('cat /sys/fs/cgroup/memory.max'),
  'www/cgi-bin/starts': cgi('wc -l < /data/starts'),
  'www/cgi-bin/secret': cgi('cat "$KEY"'),
  'www/cgi-bin/lookup': cgi('nslookup -type=a api.example.com'),
  'www/cgi-bin/unshare': cgi('unshare -U true && echo created'),
};

function put(folder: string, files: Readonly<Record<string, string | Buffer>>): void {
  for (const [name, content] of Object.entries(files)) {
    fs.mkdirSync(dirname(join(folder, name)), { recursive: true });
    fs.writeFileSync(join(folder, name), content, { mode: 0o755 });
  }
}

/** `busybox` is the path of a statically linked BusyBox. */
export async function writeApps(folder: string, busybox: string): Promise<void> {
  fs.rmSync(folder, { recursive: true, force: true });
  const program = fs.readFileSync(busybox);
  put(join(folder, 'hello'), {
    'server.js': HELLO,
    'mesh.json': JSON.stringify({
      runtime: { command: 'node', args: ['{dir}/server.js'] },
      health,
      data: true,
      nutrients: { memory_mb: 128 },
    }),
  });
  for (const name of ['one', 'two'])
    put(join(folder, name), {
      busybox: program,
      'index.html': name,
      ...transfers('', '../busybox'),
      'cgi-bin/lookup': cgi('getent ahostsv4 api.example.com'),
      'mesh.json': JSON.stringify({
        runtime: {
          command: '{dir}/busybox',
          args: ['httpd', '-f', '-p', '127.0.0.1:3000', '-h', '{dir}'],
        },
        port: 3000,
        health,
      }),
    });
  const layer = join(folder, 'layer');
  put(layer, { ...IMAGE, 'bin/busybox': program });
  for (const name of 'sh cat date httpd nslookup sync true unshare wc'.split(' '))
    fs.symlinkSync('busybox', join(layer, 'bin', name));
  const umoci = (...args: string[]) => execa('umoci', args, { cwd: folder });
  await umoci('init', '--layout', 'tiny');
  await umoci('new', '--image', 'tiny:1');
  await umoci('insert', '--image', 'tiny:1', 'layer', '/');
  const start = 'date >> /data/starts; sync; trap exit TERM; httpd -f -p 80 -h /www & wait';
  await umoci(
    ...'config --image tiny:1 --config.env PATH=/bin --config.exposedports 80/tcp'.split(' '),
    '--config.volume=/data',
    ...['sh', '-c', start].map((one) => `--config.cmd=${one}`),
  );
  await umoci('gc', '--layout', 'tiny');
  fs.rmSync(layer, { recursive: true });
  put(folder, {
    'linked.toml': `[apps.linked]
source = "./tiny"
hosts = ["linked.test"]
links = { "localhost:81" = "tiny" }
nutrients = { memory_mb = 48 }
health = { stableMs = 0 }
edge = { responseTimeoutMs = 300000 }
`,
    'apps.toml': `[apps.hello]
source = "./hello"
hosts = ["hello.test"]

[apps.tiny]
source = "./tiny"
hosts = ["tiny.test"]
nutrients = { memory_mb = 64 }
health = { stableMs = 0 }
`,
  });
}
