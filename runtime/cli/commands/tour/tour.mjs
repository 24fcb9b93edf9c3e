// The Mycelium Mesh tour: deployments, the Coordinator, gossip and generated tests, in one script.
// Run it with `node tour.mjs`, or unattended with `node tour.mjs --check`. It needs Node 26.
import { X509Certificate } from 'node:crypto';
import { once } from 'node:events';
import { chmodSync, mkdirSync, mkdtempSync, readdirSync, rmSync, writeFileSync } from 'node:fs';
import { constants, tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { createInterface } from 'node:readline';
import { setTimeout as sleep } from 'node:timers/promises';
import { inspect, isDeepStrictEqual, parseArgs, styleText } from 'node:util';
import {
  agentPath,
  allowSpore,
  deploySpore,
  generateKey,
  initCoordinator,
  invitePeer,
  joinPeer,
  listFlows,
  newMeshCert,
  packSpore,
  publishSpore,
  setManifest,
  startCoordinator,
  startMesh,
  startPeer,
  startRelay,
  syncPeer,
  trustKey,
  verifySpore,
  waitForCoordinator,
} from 'mycelium-mesh';
import { machines } from 'mycelium-mesh/machines';
import { testMachine } from 'mycelium-mesh/testing';

const { values: flags } = parseArgs({ options: { check: { type: 'boolean' } } });
const AGENTS = ['node-1', 'node-2', 'node-3'];
/** Ample for any one wait, even on a busy computer. */
const TIMEOUT_MS = 60_000;

/** The sample app. It answers with its version and the agent that runs it. */
const HELLO = `
const { PORT, VERSION, MESH_NODE } = process.env;
const body = JSON.stringify({ version: VERSION, agent: MESH_NODE });
const server = require('node:http').createServer((request, response) => response.end(body));
server.listen(PORT, '127.0.0.1');
process.once('SIGTERM', () => server.close());
`;

// What earlier steps leave for later ones.
let mesh, key, blue, green, first, coordinator, alice;

// Each step explains itself, runs, verifies the result with `expect`, and says what to look at.
const STEPS = [
  {
    title: 'Pack and sign an app',
    about: 'A spore is a signed package. The mesh runs it only if it trusts the signing key.',
    async run() {
      key = await generateKey({ name: 'tour', folder });
      await trustKey({ home, publicKey: key.publicKeyPath });
      blue = await publish('1.0.0');
      green = await publish('2.0.0');
      expectFlow('publish', 'succeeded', ['Pack', 'Sign', 'Put']);
    },
    tip: 'Open the link above if you have not yet. Flows shows how each version was built and published.',
  },
  {
    title: 'Deploy on three agents',
    about: 'The fabric (the control plane) sends a plan to each agent, which starts the app.',
    async run() {
      await mesh.setBudget({ app: 'hello', maxInstances: 6 });
      await deploySpore(mesh, { app: 'hello', digest: blue, min: 3, signal });
      await expectServing('1.0.0');
      expectFlow('deployment', 'succeeded', ['PublishPlan', 'HealthOK', 'RegisterEndpoint']);
      for (const { node: agent, url } of await mesh.endpoints('hello'))
        ok(`${agent} serves at ${url}`);
    },
    tip: 'In Flows, follow PublishPlan down to RegisterEndpoint. Click an arrow to see the\nstatechart at that step, and then click Follow to keep up with the tour.',
  },
  {
    title: 'Round robin',
    about: 'The edge (the reverse proxy) sends each request to the next instance.',
    async run() {
      const agents = [];
      while (agents.length < 6) agents.push((await request()).agent);
      expect('the agents of the first three requests', agents.slice(0, 3).sort(), AGENTS);
      expect('the agents of the next three requests', agents.slice(3), agents.slice(0, 3));
      ok(`Six requests went to ${agents.join(', ')}`);
    },
    tip: () =>
      `In Flows, click Sample requests. Then run this a few times in another terminal:\ncurl ${mesh.edgeUrl}/hello/`,
  },
  {
    title: 'Blue/green update',
    about: 'Version 2.0.0 replaces 1.0.0 while a client sends requests and counts the answers.',
    async run() {
      const counts = await countRequests(async () => {
        await deploySpore(mesh, { app: 'hello', digest: green, min: 3, signal });
        await expectServing('2.0.0');
      });
      expect('the number of failed requests', counts.failed, 0);
      expect('whether both versions answered', counts['1.0.0'] > 0 && counts['2.0.0'] > 0, true);
      expectFlow('deployment', 'succeeded', ['RegisterEndpoint', 'Drain', 'SIGTERM']);
      ok(countsText(counts));
    },
    tip: 'In Flows, each agent registers its green instance before it drains and stops the blue one.\nChoose one agent above the diagram to see only its steps.',
  },
  {
    title: 'Kill a process',
    about: 'One instance gets SIGKILL. Its agent notices the exit and starts a replacement.',
    async run() {
      const pid = await pidOn('node-1');
      process.kill(pid, 'SIGKILL');
      await until('a new process on node-1', async () => (await pidOn('node-1', pid)) !== pid);
      await expectServing('2.0.0');
      const { steps } = listFlows({ kind: 'deployment' }).at(-1);
      const exit = steps.findLast(({ name }) => name === 'ProcessExit');
      expect('the recorded cause of the exit', exit?.detail, 'SIGKILL');
      ok(`Killed process ${pid} on node-1; process ${await pidOn('node-1')} replaced it`);
    },
    tip: 'In Flows, the diagram now ends with a red ProcessExit and a new start.',
  },
  {
    title: 'Crash an agent',
    about: 'An agent is an actor under a supervisor, which restarts the agent if it crashes.',
    async run() {
      const path = agentPath('node-2');
      const pid = await pidOn('node-2');
      const counts = await countRequests(async () => {
        expect(`whether ${path} was killed`, await mesh.tree.kill(path), true);
        await until(`a restart of ${path}`, () => actorAt(path)?.restarts === 1);
        await expectServing('2.0.0');
      });
      expect('the process on node-2', await pidOn('node-2'), pid);
      expect('the number of failed requests', counts.failed, 0);
      ok(`The supervisor restarted ${path}, which adopted process ${pid}`);
      ok(countsText(counts));
    },
    tip: 'Choose Actors and select node-2 to see the restart and its reason. Then return to Flows.',
  },
  {
    title: 'NewMeshCert, granted',
    about: 'The Coordinator issues mutual TLS certificates to the spores that its manifest lists.',
    async run() {
      first = await initCoordinator({
        home,
        name: 'first',
        folder: join(folder, 'first'),
        port: 0,
      });
      coordinator = running.use(
        await startCoordinator({ ...first.options, inspect: { title: 'first Coordinator' } }),
      );
      await setManifest({ folder: first.folder });
      await allowSpore({ home, folder: first.folder, spore: green });
      const certificate = await newMeshCert({ home, coordinator, spore: green, signal });
      const leaf = new X509Certificate(certificate.cert);
      const authorities = certificate.ca.split(/(?=-----BEGIN)/);
      const isSigned = authorities.some((pem) => leaf.verify(new X509Certificate(pem).publicKey));
      expect("whether the mesh's CA signed the certificate", isSigned, true);
      expect('the identity', certificate.spiffeId, 'spiffe://mesh.local/workload/hello');
      expectFlow('certificate', 'succeeded', ['NewMeshCertRequest', 'NewMeshCertResponse']);
      ok(`hello 2.0.0 got a certificate for ${certificate.spiffeId}`);
    },
    tip: 'In Flows, an attested TLS (aTLS) handshake comes first, and then NewMeshCertRequest.',
  },
  {
    title: 'NewMeshCert, refused',
    about: 'Version 1.0.0 has a trusted signature, but the manifest does not list its digest.',
    async run() {
      const { code } = await newMeshCert({ home, coordinator, spore: blue }).catch((e) => e);
      expect('the error code', code, 'MESH_ERR_CERTIFICATE_REFUSED');
      expectFlow('certificate', 'refused', ['NewMeshCertRequest', 'Refused']);
      ok(`hello 1.0.0 was refused with ${code}`);
    },
    tip: 'In Flows, the same handshake now ends with Refused.',
  },
  {
    title: 'Recover a Coordinator',
    about: 'A second Coordinator starts without the secret keys, and gets them from the first.',
    async run() {
      const where = { home, name: 'second', folder: join(folder, 'second'), port: 0 };
      const { options } = await initCoordinator({ ...where, join: first.folder });
      const second = running.use(
        await startCoordinator({
          ...options,
          recoveryWaitMs: 100,
          inspect: { title: 'second Coordinator' },
        }),
      );
      const { authority } = await waitForCoordinator(second, { timeoutMs: TIMEOUT_MS, signal });
      const { fingerprint } = (await coordinator.view()).authority.root;
      expect('the root certificate of the second one', authority.root.fingerprint, fingerprint);
      expectFlow('recovery', 'succeeded', ['ResetState', 'RecoverRequest', 'RecoverResponse']);
      ok('The second Coordinator called Recover, and now has the same root certificate');
    },
    tip: 'In Flows, the seed arrives in RecoverResponse. The stateguard verifies its history\nwith that seed before it swaps its state.',
  },
  {
    title: 'Catch up after being offline',
    about: 'Peers gossip signed posts through a relay. Alice knows Bob, but has never met Carol.',
    async run() {
      const relay = running.use(
        await startRelay({ path: join(folder, 'relay.sqlite'), port: 0, inspect: true }),
      );
      const start = async (name) =>
        running.use(
          await startPeer({
            home: join(folder, name),
            relay: relay.url,
            inspect: { title: `peer ${name}` },
          }),
        );
      const [bob, carol] = [await start('bob'), await start('carol')];
      alice = await start('alice');
      for (const [name, guest] of Object.entries({ alice, carol })) {
        const { invitation } = await invitePeer(bob, { name });
        await joinPeer(guest, { invitation, name: 'bob', signal });
      }
      // New contacts sync by themselves. Let that finish, so that it does not overlap the catch-up.
      for (const peer of [alice, bob, carol]) await syncPeer(peer, { now: true, signal });
      await alice.stop();
      ok('Alice went offline');

      const text = 'Lunch is at noon';
      const postAt = async (peer) =>
        (await peer.messages({ kind: 'public' })).find((message) => message.text === text);
      const { peerId: carolId } = await carol.info();
      await carol.post({ text });
      await until("Carol's post at Bob", () => postAt(bob));
      await carol.stop();
      ok(`Carol posted "${text}", and went offline too`);

      alice = await start('alice');
      await syncPeer(alice, { now: true, signal });
      const { author, authorName, isVerified } = (await postAt(alice)) ?? {};
      const fromStranger = { author: carolId, authorName: null, isVerified: true };
      expect("Carol's post at Alice", { author, authorName, isVerified }, fromStranger);
      const handshake = ['MessageRequest', 'MeshAvailable', 'MeshRequest', 'MeshDelivery'];
      expectFlow('sync', 'succeeded', handshake);
      ok("Alice returned, got the post and Carol's key from Bob, and verified the signature");
    },
    tip: 'In Flows, find the four messages: MessageRequest, MeshAvailable, MeshRequest and\nMeshDelivery. Each one passes through the relay.',
  },
  {
    title: 'Hit the rate limit',
    about: 'Alice tries to sync again, but a peer queries each contact only once per interval.',
    async run() {
      const sync = async () => (await syncPeer(alice, { signal })).peers[0];
      const attempt = await sync();
      // After a long pause before this step, it takes a second sync to reach the limit.
      const { outcome, nextAt } = attempt.outcome === 'done' ? await sync() : attempt;
      expect('the outcome of the sync', outcome, 'interval');
      expectFlow('sync', 'refused', ['Rate limit']);
      ok(`Alice may query Bob again at ${new Date(nextAt).toLocaleTimeString()}`);
    },
    tip: 'In Flows, the sync stops at Rate limit. Nothing was sent to the relay.',
  },
  {
    title: 'Generate tests',
    about: 'State machines ran all of these steps. Their graphs now generate their own tests.',
    async run() {
      const deployment = ['rollout', 'agent', 'agent-app', 'instance', 'edge', 'supervisor'];
      const certificates = ['certificate', 'stateguard', 'recovery'];
      const gossip = ['sync', 'requester', 'responder'];
      // The inspector reads coverage from this folder.
      mkdirSync(join(home, 'coverage'), { recursive: true });
      for (const name of [...deployment, ...certificates, ...gossip]) {
        await sleep(0, undefined, { signal });
        const { machine, models } = machines[name];
        const { failures, uncovered, coverage } = testMachine(machine, models);
        const total = coverage.transitions.length;
        const taken = total - uncovered.length;
        expect(`the failures of ${name}`, failures, []);
        expect(`whether the tests cover 95% of ${name}`, taken / total >= 0.95, true);
        writeFileSync(join(home, 'coverage', `${name}.json`), JSON.stringify(coverage));
        ok(`${name.padEnd(12)} passed, ${taken} of ${total} transitions tested`);
      }
    },
    tip: 'Choose Actors, then Machines. Select a machine and click Coverage to see what was tested.',
  },
];

// Helpers for the steps.

/** Packs, verifies and publishes one version of the sample app, and returns its digest. */
async function publish(version) {
  const source = join(folder, 'hello.cjs');
  writeFileSync(source, HELLO);
  const env = { VERSION: version, PATH: `${dirname(process.execPath)}:/usr/bin:/bin` };
  const manifest = {
    name: 'hello',
    version,
    runtime: { command: 'node', args: ['{binary}'], env },
    health: { path: '/health', warmupMs: 200, stableMs: 500 },
  };
  const out = join(folder, `hello-${version}.spore`);
  await packSpore({ source, manifest, key: key.keyPath, out, signal });
  const { checks } = await verifySpore({ home, file: out });
  const failed = checks.filter((check) => !check.ok);
  expect(`the failed checks of ${out}`, failed, []);
  const { digest } = await publishSpore({ home, file: out });
  ok(`Signed, verified and published hello ${version} as ${digest.slice(0, 12)}`);
  return digest;
}

/** Calls the app through the edge, and returns `{ version, agent }`. */
async function request() {
  const url = `${mesh.edgeUrl}/hello/`;
  const response = await fetch(url, { signal: AbortSignal.timeout(TIMEOUT_MS) });
  const body = await response.text();
  expect(`the status of GET ${url}`, response.status, 200);
  return JSON.parse(body);
}

/** Sends requests while `action` runs, and counts the answers by version. */
async function countRequests(action) {
  const counts = { '1.0.0': 0, '2.0.0': 0, failed: 0 };
  let isDone = false;
  const client = async () => {
    while (!isDone) {
      const { version } = await request().catch(() => ({ version: 'failed' }));
      counts[version] += 1;
      status(`  ${countsText(counts)}`);
      await sleep(10);
    }
  };
  const sending = client();
  try {
    await action();
  } finally {
    isDone = true;
    await sending;
    status('');
  }
  return counts;
}

const countsText = (counts) =>
  `Requests: ${counts['1.0.0']} answered by 1.0.0, ${counts['2.0.0']} by 2.0.0, ${counts.failed} failed`;

/** Returns the id of the app's process on an agent, or `fallback` if there is none. */
const pidOn = async (agent, fallback) =>
  (await mesh.ps()).find(({ node }) => node === agent)?.pid ?? fallback;

/** Finds an actor in the supervision tree. */
const actorAt = (path, node = mesh.tree.describe()) =>
  node.path === path ? node : node.children.map((child) => actorAt(path, child)).find(Boolean);

// Checks. A failed check ends the tour with exit code 1.

function expect(what, actual, expected) {
  if (!isDeepStrictEqual(actual, expected))
    throw new Error(`Checked ${what}: expected ${inspect(expected)}, got ${inspect(actual)}.`);
}

async function until(what, isTrue) {
  const deadline = performance.now() + TIMEOUT_MS;
  while (!(await isTrue())) {
    if (performance.now() > deadline) throw new Error(`Waited ${TIMEOUT_MS / 1000} s for ${what}.`);
    await sleep(50, undefined, { signal });
  }
}

/** Waits until each agent runs one instance, and answers through the edge with this version. */
async function expectServing(version) {
  await until(`hello ${version} to answer on all three agents`, async () => {
    if ((await mesh.ps()).length !== 3 || (await mesh.endpoints('hello')).length !== 3)
      return false;
    const responders = new Set();
    for (let count = 0; count < 12; count += 1) {
      const response = await request();
      if (response.version === version) responders.add(response.agent);
    }
    return responders.size === 3;
  });
}

/** Checks that the current step recorded a flow with these arrows, which is what Flows shows. */
function expectFlow(kind, outcome, arrows) {
  const recorded = listFlows({ kind }).filter(({ id }) => !earlierFlows.has(id));
  const hasArrows = ({ steps }) => arrows.every((name) => steps.some((step) => step.name === name));
  if (!recorded.some((flow) => flow.outcome === outcome && hasArrows(flow)))
    throw new Error(`No ${outcome} ${kind} flow with ${arrows.join(', ')} was recorded.`);
}

// The terminal.

const print = (text = '') => console.log(text);
const ok = (text) => print(`  ${styleText('green', '✓')} ${text}`);
const status = (text) => process.stdout.isTTY && process.stdout.write(`\r\x1b[K${text}`);

async function waitForEnter(prompt) {
  if (!keyboard) return;
  process.stdout.write(styleText('dim', `\nPress Enter ${prompt} `));
  await once(keyboard, 'line', { signal });
}

// The tour itself: set up, run the steps, and clean up however it ends.

const stopping = new AbortController();
const { signal } = stopping;
const stopWith = (name) => () => stopping.abort(name);
for (const name of ['SIGINT', 'SIGTERM', 'SIGHUP']) process.on(name, stopWith(name));
process.stdout.on('error', stopWith('SIGPIPE'));
const isInteractive = process.stdin.isTTY && !flags.check;
const keyboard = isInteractive && createInterface({ input: process.stdin, terminal: false });
if (keyboard) keyboard.on('close', stopWith('SIGINT'));

const folder = mkdtempSync(join(tmpdir(), 'mesh-tour-'));
const home = join(folder, 'home');
// Apps are extracted here too. Under root they run as other users, who must be able to reach them.
process.env.MESH_APPS_DIR = join(folder, 'apps');
process.umask(0o022);
chmodSync(folder, 0o711);

/** Extracted apps are read-only, so their folders must be made writable first. */
function remove(path) {
  chmodSync(path, 0o700);
  for (const entry of readdirSync(path, { withFileTypes: true }))
    if (entry.isDirectory()) remove(join(path, entry.name));
  rmSync(path, { recursive: true });
}

const running = new AsyncDisposableStack();
running.defer(() => remove(folder));
let current = 'Starting the mesh';
let earlierFlows;
try {
  const options = { home, nodes: 3, port: 0, onRuntimeDeath: 'kill' };
  // The Coordinators and peers join this page. `flows: 'process'` keeps their flows after they stop.
  mesh = running.use(await startMesh({ ...options, inspect: { flows: 'process' } }));
  print(styleText('bold', `The Mycelium Mesh tour: ${STEPS.length} steps, about five minutes`));
  print(`It runs in ${folder}, which is deleted at the end. Ctrl-C stops it.`);
  print('\nOpen this link beside your terminal. Its Flows view draws each step as it happens.');
  print(`\n  ${styleText('bold', `${mesh.inspector.url}#/flows`)}`);
  if (!keyboard && !flags.check)
    print('\nThe input is not a terminal, so the tour does not pause.');

  for (const [index, { title, about, run, tip }] of STEPS.entries()) {
    await waitForEnter(`for step ${index + 1}: ${title}`);
    signal.throwIfAborted();
    current = `Step ${index + 1} (${title})`;
    earlierFlows = new Set(listFlows().map(({ id }) => id));
    print(`\n${styleText('bold', `${index + 1}/${STEPS.length} ${title}`)}\n  ${about}`);
    await run();
    const hint = typeof tip === 'function' ? tip() : tip;
    if (keyboard) print(styleText('cyan', `  → ${hint.replaceAll('\n', '\n    ')}`));
  }

  const command = process.env.npm_lifecycle_event === 'tour' ? 'npm run tour --' : 'mesh tour';
  print(`\nAll ${STEPS.length} steps passed. The tour is one script that you can read and change.`);
  print(`To get a copy, run: ${command} --write ~/my-tour`);
  await waitForEnter('to stop everything and clean up.');
} catch (error) {
  if (signal.aborted) {
    print('\nStopping and cleaning up.');
    process.exitCode = 128 + constants.signals[signal.reason];
  } else {
    console.error(`\nerror: ${current} failed. ${error.message}`);
    for (const more of [error.code, error.cause?.message, error.hint])
      if (more) console.error(`  ${more}`);
    process.exitCode = 1;
  }
} finally {
  if (keyboard) keyboard.close();
  await running.disposeAsync();
}
