#!/usr/bin/env bash
# The state that somebody has after some weeks with this release, for `state.spec.ts` of later ones:
#   specs/compat/make-state.sh RELEASE      writes specs/compat/RELEASE/state.tar.gz
# Run it in the clone of a release that is about to be made; the file is never changed afterwards.
# It needs root on x64, a C compiler, curl, PostgreSQL, and the tools for container images.
set -eu
root=$(cd "$(dirname "$0")/../.." && pwd); here=$root/specs/compat; to=$here/${1:?RELEASE}
[ ! -e "$to/state.tar.gz" ] || { echo "$to has a state already"; exit 2; }
state=$(mktemp -d)/state; chmod 711 "${state%/*}"; mkdir -p "$state/work" "$state/durable" "$to"; cd "$state/work"
export PATH=$root/node_modules/.bin:$PATH MESH_HOME=$state/home MESH_APPS_DIR=$state/apps
mesh() { node "$root/runtime/cli/main.ts" "$@"; }
free() { node -e 'const s=require("net").createServer().listen(0,"127.0.0.1",()=>{console.log(s.address().port);s.close()})'; }
started=()
end() { for pid in "${started[@]}"; do kill "$pid" 2>/dev/null || true; done; for pid in "${started[@]}"; do wait "$pid" || true; done; started=(); }
trap 'end; rm -rf "$(dirname "$state")"' EXIT
# start LOG WORDS ARGS: goes on in the background, once it has said these words.
start() { local log=$1 words=$2; shift 2; node "$root/runtime/cli/main.ts" "$@" >"$log" 2>&1 & started+=($!)
  for _ in $(seq 900); do grep -q "$words" "$log" && return; sleep 0.2; done; cat "$log"; exit 1; }

cat >app.mjs <<'J'
import { appendFileSync } from 'node:fs';
import { createServer } from 'node:http';
const { PORT, MESH_APP, MESH_VERSION, MESH_DATA_DIR, GREETING = 'hello' } = process.env;
// The copy of an empty folder looks like a disk that is not mounted.
if (MESH_DATA_DIR) appendFileSync(`${MESH_DATA_DIR}/starts`, 'started\n');
createServer((request, response) => response.end(`${GREETING} from ${MESH_APP} ${MESH_VERSION}\n`)).listen(PORT, '127.0.0.1');
J
echo 'console.error("no database"); process.exit(3);' >broken.mjs
mesh keygen me; mesh keygen team; mesh trust add me.pub; mesh trust add team.pub --app shop
# build APP VERSION KEY PROGRAM [FIELDS]
build() { echo "{\"name\":\"$1\",\"version\":\"$2\",\"runtime\":{\"command\":\"node\",\"args\":[\"{binary}\"]},\"health\":{\"path\":\"/\"}${5:-}}" >m.json
  mesh build -m m.json "$4" --key "$3.key" -o "$1-$2.spore"; }
build hello 1.0.0 me app.mjs; build hello 2.0.0 me app.mjs; build hello 3.0.0 me broken.mjs
login=ann:$(perl -e 'print crypt("sesame", q($2y$04$) . q(.) x 22)')
build shop 1.0.0 team app.mjs ',"data":true,"edge":{"basicAuth":["'"$login"'"],"allowFrom":["127.0.0.1"]}'
build bank 1.0.0 me app.mjs ',"identity":"required"'
build spare 1.0.0 me app.mjs

mkdir site report root; echo home >site/index.html; echo 'about us' >site/about.html
echo '{ "data": true, "schedule": "30 3 29 2 *", "timeZone": "Europe/Berlin" }' >report/mesh.json
cat >report/index.js <<'J'
const fs = require('node:fs'), file = `${process.env.MESH_DATA_DIR}/runs`;
fs.appendFileSync(file, '.');
console.log(`run ${fs.statSync(file).size}`);
J
# The image has one small static program, which adds a line to a file on its volume and then serves that file on port 80.
cc -Os -s -static -nostdlib -fno-stack-protector -x c -o root/serve - <<'C'
enum { READ, WRITE, OPEN, CLOSE, SIGACTION = 13, PREAD = 17, SOCKET = 41, ACCEPT = 43, SENDTO, BIND = 49, LISTEN, EXIT = 60 };
static long sys(long n, long a, const void *b, long c, long d) {
  register long r10 __asm__("r10") = d, r8 __asm__("r8") = 0;
  __asm__ volatile("syscall" : "+a"(n) : "D"(a), "S"(b), "d"(c), "r"(r10), "r"(r8) : "rcx", "r11", "memory");
  return n;
}
static char address[16] = {2, 0, 0, 80}, request[4096], answer[4096] = "HTTP/1.1 200 OK\r\nConnection: close\r\n\r\n";
static void quit(void) { sys(EXIT, 0, 0, 0, 0); }
void _start(void) {
  static void *action[4] = {quit, (void *)0x4000000, quit};
  sys(SIGACTION, 15, action, 0, 8);
  long file = sys(OPEN, (long)"/data/starts", (void *)02102, 0644, 0), server = sys(SOCKET, 2, (void *)1, 0, 0);
  sys(WRITE, file, "started\n", 8, 0);
  long size = 38 + sys(PREAD, file, answer + 38, 4000, 0);
  sys(BIND, server, address, 16, 0); sys(LISTEN, server, (void *)64, 0, 0);
  for (;;) {
    long client = sys(ACCEPT, server, 0, 0, 0);
    sys(READ, client, request, 4096, 0); sys(SENDTO, client, answer, size, 0x4000); sys(CLOSE, client, 0, 0, 0);
  }
}
C
umoci init --layout image; umoci new --image image:app; umoci insert --image image:app root /
umoci config --image image:app --config.cmd /serve --config.exposedports 80/tcp --config.volume /data

coordinator=127.0.0.1:$(free)
key=$(mesh coordinator init --listen "$coordinator" --json | node -p 'JSON.parse(fs.readFileSync(0)).nodeKey')
mesh coordinator allow bank-1.0.0.spore
start coordinator.log 'node key' coordinator start
manifest=$MESH_HOME/coordinator/manifest.json
previous=$(mesh coordinator set-manifest "$manifest")
for version in 1 2 3; do mesh coordinator allow hello-$version.0.0.spore; done
mesh coordinator set-manifest "$manifest" --previous "$previous"

start relay.log http --home ../post relay start --port 0
relay=$(grep -o -m1 'http://[0-9.:]*' relay.log)
port=$(free)
start up.log 'serves at' up --port "$port" --nodes 2 --coordinator "$coordinator" --coordinator-key "$key"
for package in hello-1.0.0 hello-2.0.0 shop-1.0.0; do mesh run "${package%%-*}" "$package.spore" --min 1 --max 2; done
mesh run hello hello-3.0.0.spore || true
mesh run bank bank-1.0.0.spore
for app in site report image; do mesh run $app ./$app; done
mesh job run report; mesh job ls report --json >job.json
curl -sSf "127.0.0.1:$port/image/" >image.txt
mesh publish spare-1.0.0.spore --json >unused.json; rm -r spare-1.0.0.spore site report root image
mesh env set shop GREETING=hi; mesh inspect record -o night.jsonl --for 2s

for name in alice bob carol; do mesh --home "../$name" peer id >"$name.id"; done
for one in alice bob carol; do for other in alice bob carol; do
  [ $one = $other ] || mesh --home ../$one peer add "$(cat $other.id)" --name $other; done; done
start alice.log 'runs in the mesh' --home ../alice peer start --relay "$relay"
start bob.log 'runs in the mesh' --home ../bob peer start --relay "$relay"
mesh --home ../alice msg post 'the door is open'; mesh --home ../alice msg send bob 'the code is 4711'
mesh --home ../alice msg send carol 'call me, carol'; mesh --home ../alice group create ops; mesh --home ../alice group invite ops bob
mesh --home ../alice group rotate ops carol
for name in alice bob; do mesh --home ../$name msg ls --json >$name.ls.json; done
for app in hello shop bank; do mesh history $app --json >history-$app.json; done
mesh ps --json >ps.json; mesh trust ls --json >trust.json
end

mkdir ../durable/node_modules; ln -s "$root" ../durable/node_modules/mycelium-mesh; ln -s "$root/node_modules/xstate" ../durable/node_modules/xstate
cp "$here/durable.mjs" ../durable/program.mjs; (cd ../durable && node --no-warnings program.mjs start 1) || [ $? = 137 ]
cp "$here/suspended.mjs" ../durable; (cd ../durable && node --no-warnings suspended.mjs make) || [ $? = 137 ]
cp "$here/calls.mjs" ../durable; (cd ../durable && node --no-warnings calls.mjs make calls.sqlite) || [ $? = 137 ] # These programs kill themselves.
(cd ../durable && node "$here/postgres-dump.ts" calls.mjs make >calls.sql)
rm -r ../durable/node_modules
find .. -type s -delete
# Unpacked apps and images are read-only, and the mesh makes them again from their packages.
tar czf "$to/state.tar.gz" --exclude=reserve --exclude='@apps/*' --exclude='@images/*' -C "$(dirname "$state")" state
ls -l "$to"
