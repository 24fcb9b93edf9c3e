/** Each step of the three flows as one exported call. */
import { X509Certificate, createPrivateKey, randomBytes } from 'node:crypto';
import { once } from 'node:events';
import { existsSync, readFileSync, readdirSync, writeFileSync } from 'node:fs';
import { connect } from 'node:net';
import { describe, expect, it } from 'vitest';
import * as api from '../../runtime/index.ts';
import { serveControl } from '../../runtime/mesh/control/server.ts';
import { redeem } from '../support/inspector/session.ts';
import { meshWorld } from '../support/mesh/world.ts';
import { put, scratch } from '../support/scratch.ts';
import { expectRefusal } from '../support/thrown-code.ts';
import { eventually } from '../support/until.ts';

const SERVER = `require('http').createServer((q, s) => s.end('hi')).listen(process.env.PORT, '127.0.0.1');`;

/** Packs the app `shop` with a new key that is not trusted yet. */
async function packed({ file }) {
  const runtime = { command: 'node', args: ['server.cjs'] };
  const manifest = {
    name: 'shop',
    version: '1.0.0',
    runtime,
    health: { warmupMs: 20, stableMs: 20 },
  };
  put(file('shop'), { 'mesh.json': JSON.stringify(manifest), 'server.cjs': SERVER });
  const key = await api.generateKey({ name: 'release', folder: file('keys') });
  const spore = await api.packSpore({
    source: file('shop'),
    key: key.keyPath,
    out: file('shop.spore'),
  });
  return { key, spore };
}

const failedChecks = ({ checks }) => checks.filter(({ ok }) => !ok).map(({ code }) => code);

/** Expects the link to log in, and the port to close when the service stops. */
async function expectInspector(service) {
  const { url, port, invite } = service.inspector;
  expect((await redeem(url)).ok).toBe(true);
  expect(invite()).not.toBe(url);
  await service.stop();
  // `fetch` could reuse the connection of the login.
  await expect(once(connect(port, '127.0.0.1'), 'connect')).rejects.toMatchObject({
    code: 'ECONNREFUSED',
  });
}

describe('keys, spores and the repo', () => {
  it('accepts a spore only while its key is trusted', async () => {
    using folder = scratch();
    const home = folder.file('home');
    const { key, spore } = await packed(folder);
    const { path: file, digest } = spore;
    const to = folder.file('out');
    await expectRefusal(
      api.generateKey({ name: 'release', folder: folder.file('keys') }),
      'MESH_ERR_KEY_EXISTS',
    );
    expect(failedChecks(await api.verifySpore({ home, file }))).toContain(
      'MESH_ERR_SPORE_UNTRUSTED',
    );
    await expectRefusal(api.publishSpore({ home, file }), 'MESH_ERR_SPORE_UNTRUSTED');
    await expectRefusal(api.extractSpore({ home, file, to }), 'MESH_ERR_SPORE_UNTRUSTED');
    expect([existsSync(to), await api.listSpores({ home })]).toEqual([false, []]);

    await api.trustKey({ home, publicKey: key.publicKeyPath, app: 'shop' });
    expect(await api.listTrustedKeys({ home })).toMatchObject([
      { name: 'release', id: key.id, app: 'shop' },
    ]);
    expect(await api.verifySpore({ home, file, digest })).toMatchObject({ ok: true, digest });
    expect((await api.verifySpore({ home, file, app: 'other' })).ok).toBe(false);
    const { path } = await api.extractSpore({ home, file, to });
    expect(readFileSync(`${path}/server.cjs`, 'utf8')).toBe(SERVER);
    await expectRefusal(api.extractSpore({ home, file, to }), 'MESH_ERR_CLI_OUTPUT');

    expect(await api.publishSpore({ home, file })).toEqual({ digest });
    expect(await api.listSpores({ home })).toMatchObject([{ digest, bytes: spore.bytes }]);
    const found = await api.findSpore({ home, digest: digest.slice(0, 8) });
    expect(found).toMatchObject({ digest, manifest: { name: 'shop' } });
    expect(readFileSync(found.path)).toEqual(readFileSync(file));
    await expectRefusal(api.findSpore({ home, digest: '0'.repeat(64) }), 'MESH_ERR_REPO_UNKNOWN');

    await api.untrustKey({ home, key: key.id.slice(0, 8) });
    expect((await api.verifySpore({ home, file })).ok).toBe(false);
    await expectRefusal(api.untrustKey({ home, key: 'release' }), 'MESH_ERR_TRUST_UNKNOWN');
  });

  it('reports the progress of a program, and leaves no file if packing is aborted', async () => {
    using folder = scratch();
    const home = folder.file('home');
    const { keyPath: key, publicKeyPath } = await api.generateKey({
      name: 'release',
      folder: folder.path,
    });
    await api.trustKey({ home, publicKey: publicKeyPath });
    const program = randomBytes(24 * 1024 * 1024);
    writeFileSync(folder.file('program'), program);
    const file = folder.file('big.spore');
    const options = {
      source: folder.file('program'),
      manifest: { name: 'big', version: '1.0.0' },
      key,
      out: file,
    };

    const before = readdirSync(folder.path);
    const stop = new AbortController();
    const aborted = api.packSpore({
      ...options,
      signal: stop.signal,
      onProgress: () => stop.abort(),
    });
    await expectRefusal(aborted, 'MESH_ERR_CALL_ABORTED');
    expect(readdirSync(folder.path)).toEqual(before);

    const types = new Set();
    const onProgress = ({ type }) => types.add(type);
    await api.packSpore({ ...options, onProgress });
    const { path } = await api.extractSpore({ home, file, to: folder.file('out'), onProgress });
    expect(readFileSync(path).equals(program)).toBe(true);
    expect([...types]).toEqual([
      'packing.progressed',
      'packing.ended',
      'verifying.progressed',
      'extracting.progressed',
    ]);
  });

  it('continues if `onProgress` rejects, and warns', async () => {
    using folder = scratch();
    const { key } = await packed(folder);
    writeFileSync(folder.file('shop/.env'), 'A=1');
    const warning = once(process, 'warning');
    const { digest } = await api.packSpore({
      source: folder.file('shop'),
      key: key.keyPath,
      out: folder.file('again.spore'),
      // oxlint-disable-next-line typescript/no-misused-promises -- JavaScript callers can do this.
      onProgress: () => Promise.reject(new Error('The chat is down.')),
    });
    expect(digest).toHaveLength(64);
    expect(await warning).toMatchObject([{ message: '`onProgress` failed: The chat is down.' }]);
  });

  it.each(
    (
      'generateKey trustKey listTrustedKeys untrustKey packSpore verifySpore extractSpore publishSpore listSpores ' +
      'findSpore initCoordinator readCoordinatorOptions setManifest getManifest allowSpore verifyCoordinator ' +
      'newMeshCert recoverCoordinator connectPeer'
    ).split(' '),
  )('%s rejects missing options with a code', (name) =>
    expectRefusal(Reflect.get(api, name)(), 'MESH_ERR_CLI_USAGE'),
  );
});

describe('a mesh', () => {
  it('applies a budget, deploys a spore, and recovers from a killed process and a crashed agent', async () => {
    await using world = await meshWorld();
    const { home } = world;
    const { key, spore } = await packed(world);
    await api.trustKey({ home, publicKey: key.publicKeyPath });
    const { digest } = await api.publishSpore({ home, file: spore.path });
    await using running = await api.startMesh({ home, nodes: 2, port: 0, inspect: true });
    await using stack = new AsyncDisposableStack();
    stack.adopt(await serveControl(running, { home }), (socket) => socket.close());
    const mesh = await api.connectMesh({ home });
    const request = { app: 'shop', digest, min: 2 };

    await mesh.setBudget({ app: 'shop', maxInstances: 1, memoryMb: 4_096 });
    await expectRefusal(api.deploySpore(mesh, request), 'MESH_ERR_FABRIC_BUDGET_EXCEEDED');
    const signal = AbortSignal.abort();
    await expectRefusal(api.deploySpore(mesh, { ...request, signal }), 'MESH_ERR_DEPLOY_CANCELLED');
    await expectRefusal(mesh.endpoints('shop'), 'MESH_ERR_FABRIC_UNKNOWN_APP');
    expect(await mesh.setBudget({ app: 'shop', maxInstances: 2 })).toEqual({
      app: 'shop',
      maxInstances: 2,
      cpuMilli: 0,
      memoryMb: 4_096,
    });
    expect(await api.deploySpore(mesh, request)).toMatchObject({ serving: 2 });
    const nodes = async () => (await mesh.endpoints('shop')).map(({ node }) => node).toSorted();
    expect(await nodes()).toEqual(['node-1', 'node-2']);

    const [{ pid }] = await mesh.ps();
    process.kill(pid, 'SIGKILL');
    expect(await running.tree.kill(api.agentPath('node-2'))).toBe(true);
    await eventually(async () => {
      expect((await mesh.ps()).map((one) => one.pid)).not.toContain(pid);
      expect(await nodes()).toEqual(['node-1', 'node-2']);
    });
    expect((await mesh.inspect()).port).toBe(running.inspector.port);
    await expectInspector({
      ...running,
      inspector: { ...running.inspector, url: running.inspector.invite() },
    });
  });
});

describe('Coordinators', () => {
  it('certify only allowed spores, and recover from a peer or with a seed share', async () => {
    using scratchFolder = scratch();
    const { file } = scratchFolder;
    const home = file('home');
    const {
      key,
      spore: { path: spore },
    } = await packed(scratchFolder);
    await expectRefusal(api.initCoordinator({ home, port: -1 }), 'MESH_ERR_COORDINATOR_CONFIG');
    const invalid = api.initCoordinator({ home, trustDomain: 'not a domain' });
    await expectRefusal(invalid, 'MESH_ERR_COORDINATOR_MANIFEST_INVALID');
    const { folder, options } = await api.initCoordinator({ home, port: 0 });
    await expectRefusal(api.initCoordinator({ home }), 'MESH_ERR_COORDINATOR_INITIALISED');
    await expectRefusal(api.setManifest({ folder }), 'MESH_ERR_TRANSPORT_CONNECT');

    await using first = await api.startCoordinator({ ...options, inspect: true });
    await expectRefusal(
      api.waitForCoordinator(first, { timeoutMs: 1 }),
      'MESH_ERR_COORDINATOR_NO_MANIFEST',
    );
    const set = await api.setManifest({ folder });
    expect(set).toMatchObject({ generation: 1, shares: [{}] });
    expect(await api.setManifest({ folder })).toMatchObject({ transition: set.transition });

    const request = { home, coordinator: first, spore };
    await expectRefusal(api.newMeshCert(request), 'MESH_ERR_SPORE_UNTRUSTED');
    await api.trustKey({ home, publicKey: key.publicKeyPath });
    await expectRefusal(api.newMeshCert(request), 'MESH_ERR_CERTIFICATE_REFUSED');
    const allowed = await api.allowSpore({ home, folder, spore });
    expect(allowed).toMatchObject({ app: 'shop', generation: 2 });
    expect(await api.allowSpore({ home, folder, spore })).toEqual(allowed);
    const issued = await api.newMeshCert(request);
    expect(issued.spiffeId).toBe('spiffe://mesh.local/workload/shop');
    expect(new X509Certificate(issued.cert).checkPrivateKey(createPrivateKey(issued.key))).toBe(
      true,
    );
    const impostor = { ...first, nodeKey: '0'.repeat(64) };
    await expectRefusal(
      api.newMeshCert({ ...request, coordinator: impostor }),
      'MESH_ERR_CERTIFICATE_UNTRUSTED',
    );

    const joined = await api.initCoordinator({
      home,
      folder: file('second'),
      join: folder,
      port: 0,
    });
    await using second = await api.startCoordinator({ ...joined.options, recoveryWaitMs: 50 });
    expect(await api.waitForCoordinator(second)).toMatchObject({ state: 'ready', generation: 3 });
    const { cert } = await api.newMeshCert({ ...request, coordinator: second });
    const { cert: ofFirst } = await api.newMeshCert(request);
    expect(new X509Certificate(cert).issuer).toBe(new X509Certificate(ofFirst).issuer);
    await second.stop();
    expect(await api.verifyCoordinator({ folder })).toMatchObject({ ok: true });

    const { manifest, transition: previous } = await api.getManifest({ folder });
    const next = { ...manifest, trustDomain: 'shop.example' };
    await expectRefusal(
      api.setManifest({ folder, manifest: next, previous: set.transition }),
      'MESH_ERR_COORDINATOR_MANIFEST_CONFLICT',
    );
    const { transition } = await api.setManifest({ folder, manifest: next, previous });
    expect(await api.verifyCoordinator({ folder })).toMatchObject({ ok: true });
    expect(await api.verifyCoordinator({ folder, manifest })).toMatchObject({
      ok: false,
      files: null,
    });
    await expectInspector(first);

    await using restarted = await api.startCoordinator(await api.readCoordinatorOptions({ home }));
    const stop = new AbortController();
    const waiting = api.waitForCoordinator(restarted, {
      signal: stop.signal,
      onProgress: () => stop.abort(),
    });
    await expectRefusal(waiting, 'MESH_ERR_CALL_ABORTED');
    expect(await api.recoverCoordinator({ folder })).toEqual({ transition, generation: 4 });
    expect(await api.waitForCoordinator(restarted)).toMatchObject({ trustDomain: 'shop.example' });
  });
});

describe('gossip', () => {
  it('joins by invitation, catches up, and applies the rate limit', async () => {
    using folder = scratch();
    await using relay = await api.startRelay({ path: folder.file('relay.sqlite'), inspect: true });
    const home = folder.file('alice');
    await expectRefusal(api.connectPeer({ home }), 'MESH_ERR_PEER_NOT_RUNNING');
    await using alice = await api.startPeer({ home, relay: relay.url, inspect: true });
    await alice.post({ text: 'missed' });

    const ofBob = { home: folder.file('bob'), relay: relay.url };
    const inspect = { port: relay.port };
    await expectRefusal(api.startPeer({ ...ofBob, inspect }), 'MESH_ERR_INSPECT_PORT');
    await using bob = await api.startPeer(ofBob);
    await expectRefusal(api.joinPeer(bob, { invitation: 'peer1-' }), 'MESH_ERR_PEER_INVITATION');
    const { invitation } = await api.invitePeer(await api.connectPeer({ home }), { name: 'bob' });
    expect(await api.joinPeer(bob, { invitation, name: 'alice' })).toMatchObject({ name: 'alice' });
    expect(await alice.peers()).toMatchObject([{ name: 'bob' }]);
    await expectRefusal(api.invitePeer(alice, { name: 'bob' }), 'MESH_ERR_CLI_USAGE');

    const steps = [];
    const last = await api.syncPeer(bob, { now: true, onProgress: (step) => steps.push(step) });
    expect(last).toMatchObject({ isEnded: true, peers: [{ outcome: 'done' }] });
    expect(steps.at(-1)).toEqual(last);
    expect(await bob.messages({ kind: 'public' })).toMatchObject([{ text: 'missed' }]);
    expect(await api.syncPeer(bob)).toMatchObject({ peers: [{ outcome: 'interval' }] });

    // Alice shares the relay's page, so the port stays open.
    expect(alice.inspector.port).toBe(relay.inspector.port);
    expect((await redeem(alice.inspector.url)).ok).toBe(true);
    await alice.stop();
    await expectRefusal(api.syncPeer(bob, { now: true, timeoutMs: 50 }), 'MESH_ERR_PEER_SYNC');
    const stop = new AbortController();
    const aborted = api.syncPeer(bob, {
      now: true,
      signal: stop.signal,
      onProgress: () => stop.abort(),
    });
    await expectRefusal(aborted, 'MESH_ERR_CALL_ABORTED');
    await expectInspector(relay);
  });
});
