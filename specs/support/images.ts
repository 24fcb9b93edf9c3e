/** Builds small container images that hold only this computer's perl, and serves them on loopback. */
import { execFileSync, spawn } from 'node:child_process';
import { hash } from 'node:crypto';
import { once } from 'node:events';
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { gzipSync } from 'node:zlib';
import { pack, type Header } from 'tar-stream';
import { buffer } from 'node:stream/consumers';
import { architectureOf } from '../../runtime/workload/image/support.ts';
import { freePort } from './mesh/free-port.ts';
import { needs } from './needs.ts';
import { until } from './until.ts';

export const NEEDS_IMAGES = needs(
  'root',
  'runc',
  'skopeo',
  'umoci',
  'pasta',
  'ip',
  'docker-registry',
);

/** Maps a path to the file's content, or to the fields of its tar header. */
type Layer = Readonly<Record<string, string | Buffer | Partial<Header>>>;

/** Answers `GET /?CODE` with the value of that perl code, and other requests with its argument. */
const SERVE = String.raw`$SIG{TERM} = sub { exit }; $SIG{PIPE} = 'IGNORE'; $| = 1;
sub slurp { open(my $f, '<', $_[0]) or return "$!"; local $/; scalar <$f> }
sub spit { open(my $f, '>', $_[0]) or return "$!"; print $f $_[1]; 'written' }
sub fetch { socket(my $s, 2, 1, 0); connect($s, pack('Sn a4 x8', 2, $_[1], scalar gethostbyname($_[0]))) or return "$!";
  syswrite($s, "GET / HTTP/1.1\r\nHost: x\r\nConnection: close\r\n\r\n"); (<$s>)[-1] }
socket(S, 2, 1, 0); bind(S, pack('Sn x12', 2, $ENV{PORT})) or die "bind: $!"; listen(S, 64); print "listening\n";
while (1) { $peer = accept(C, S) or next; sysread(C, $asked, 9999); ($code) = $asked =~ m{^GET /\?(\S+)};
  $code =~ s/%(..)/chr hex $1/ge; $text = $code ? join(' ', eval $code) . $@ : $ARGV[0];
  syswrite(C, "HTTP/1.1 200 OK\r\nConnection: close\r\nContent-Length: " . length($text) . "\r\n\r\n$text"); close C }`;

const digestOf = (bytes: string | Buffer): string => `sha256:${hash('sha256', bytes)}`;

export async function layerOf(files: Layer) {
  const archive = pack();
  const mtime = new Date(0);
  for (const [name, one] of Object.entries(files))
    if (typeof one === 'string' || Buffer.isBuffer(one))
      archive.entry({ name, mode: 0o755, mtime }, one);
    else archive.entry({ name, mtime, ...one });
  archive.finalize();
  const tar = await buffer(archive);
  return { diff: digestOf(tar), packed: gzipSync(tar, { level: 1 }) };
}

let base: ReturnType<typeof layerOf> | undefined;

function baseLayer() {
  const libraries = execFileSync('ldd', ['/usr/bin/perl'], { encoding: 'utf8' }).match(/\/\S+/g);
  const programs = ['/usr/bin/perl', ...(libraries ?? [])];
  return layerOf({
    ...Object.fromEntries(programs.map((path) => [path.slice(1), readFileSync(path)])),
    'etc/passwd': 'root:x:0:0::/root:/x\napp:x:1000:1000::/home/app:/x\n',
    'etc/group': 'root:x:0:\napp:x:1000:\nmedia:x:1500:app\n',
    'etc/nsswitch.conf': 'hosts: files\n',
    'serve.pl': SERVE,
  });
}

/** Writes an OCI layout whose program answers with "hello" on port 80, and returns `folder`. */
export async function buildImage(
  folder: string,
  { config = {}, layers = [] as readonly Layer[], architecture = architectureOf() } = {},
): Promise<string> {
  mkdirSync(join(folder, 'blobs/sha256'), { recursive: true });
  const blob = (kind: string, bytes: string | Buffer) => {
    const digest = digestOf(bytes);
    writeFileSync(join(folder, 'blobs', digest.replace(':', '/')), bytes);
    return {
      mediaType: `application/vnd.oci.image.${kind}`,
      digest,
      size: Buffer.byteLength(bytes),
    };
  };
  const all = await Promise.all([(base ??= baseLayer()), ...layers.map(layerOf)]);
  const settings = {
    os: 'linux',
    architecture,
    config: {
      Entrypoint: ['perl', '/serve.pl'],
      Cmd: ['hello'],
      ExposedPorts: { '80/tcp': {} },
      ...config,
    },
    rootfs: { type: 'layers', diff_ids: all.map(({ diff }) => diff) },
  };
  const manifest = JSON.stringify({
    schemaVersion: 2,
    mediaType: 'application/vnd.oci.image.manifest.v1+json',
    config: blob('config.v1+json', JSON.stringify(settings)),
    layers: all.map(({ packed }) => blob('layer.v1.tar+gzip', packed)),
  });
  const annotations = { 'org.opencontainers.image.ref.name': 'app' };
  const manifests = [{ ...blob('manifest.v1+json', manifest), annotations }];
  writeFileSync(join(folder, 'index.json'), JSON.stringify({ schemaVersion: 2, manifests }));
  writeFileSync(join(folder, 'oci-layout'), '{"imageLayoutVersion":"1.0.0"}');
  return folder;
}

/** The path at which the program of `buildImage` evaluates perl code. */
export const perl = (code: string): string => `/?${encodeURIComponent(code)}`;

export const LOGIN = 'alice:correct-horse';

/** Starts docker-registry with its files in `folder`. With `needsLogin`, it accepts only LOGIN. */
export async function startRegistry(folder: string, needsLogin = false) {
  const host = `127.0.0.1:${await freePort()}`;
  const [config, users, authFile] = ['config.yml', 'users', 'auth.json'].map((name) =>
    join(folder, name),
  );
  mkdirSync(folder, { recursive: true });
  const bcrypt = ['-e', 'print crypt($ARGV[0], q($2b$04$) . q(.) x 22)', LOGIN.split(':')[1]];
  writeFileSync(users, `${LOGIN.split(':')[0]}:${execFileSync('perl', bcrypt).toString()}\n`);
  writeFileSync(authFile, JSON.stringify({ auths: { [host]: { auth: btoa(LOGIN) } } }));
  const auth = needsLogin && { auth: { htpasswd: { realm: 'specs', path: users } } };
  const storage = { filesystem: { rootdirectory: folder } };
  writeFileSync(config, JSON.stringify({ version: '0.1', storage, http: { addr: host }, ...auth }));
  const child = spawn('docker-registry', ['serve', config], { stdio: 'ignore' });
  const ended = once(child, 'exit');
  await until(() => fetch(`http://${host}/`).then(Boolean, () => false), 'the registry');
  return {
    host,
    authFile,
    /** Uploads a layout as NAME:TAG, and returns its reference. */
    push(layout: string, name: string): string {
      const reference = `docker://${host}/${name}`;
      const flags = ['-q', '--dest-tls-verify=false', `--authfile=${authFile}`];
      execFileSync('skopeo', ['--insecure-policy', 'copy', ...flags, `oci:${layout}`, reference]);
      return reference;
    },
    async [Symbol.asyncDispose]() {
      child.kill();
      await ended;
    },
  };
}
