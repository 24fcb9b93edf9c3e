/** NewMeshCert and Recover, as a tap between two processes sees them. */
import { X509Certificate } from 'node:crypto';
import { cpSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { fromBinary } from '@bufbuild/protobuf';
import { expect, it } from 'vitest';
import { nodeKeyOf } from '../../../runtime/coordinator/client/coordinator-link.ts';
import { openShare } from '../../../runtime/coordinator/keyring.ts';
import { MeshAPI } from '../../../runtime/coordinator/rpc/generated/mesh-api.ts';
import { appIdentity } from '../../../runtime/coordinator/app-identity.ts';
import { writeApp } from '../../support/certificates/up-world.ts';
import { CoordinatorProcesses } from '../../support/coordinator/coordinator-process.ts';
import { OWNERS, manifestFor, setManifestAs } from '../../support/coordinator/real-coordinators.ts';
import { end, mesh, meshUp } from '../../support/mesh/command.ts';
import { messagesOn } from '../../support/wire/attested.ts';
import { tap } from '../../support/wire/tap.ts';

/** The two hellos cross, so the one of the server is left out here. */
const ARROWS = [
  'client: ClientHello',
  'server: ServerHello',
  'server: Certificate',
  'server: Finished',
  'client: Certificate',
  'client: Finished',
  'client: hello',
  'client: evidence',
  'server: accepted',
  'server: evidence',
  'client: accepted',
  'client: headers',
  'client: message',
  'server: headers',
  'server: message',
  'server: headers',
];

const hex = (bytes: Uint8Array): string => Buffer.from(bytes).toString('hex');
const isServerHello = ({ from, what }) => from === 'server' && what === 'hello';
const arrowsOf = (messages) =>
  messages.filter((one) => !isServerHello(one)).map(({ from, what }) => `${from}: ${what}`);
const lastOf = (messages, from, what) =>
  messages.findLast((one) => one.from === from && one.what === what)?.bytes;

/** The connections that were attested and answered, by the key log of their client. */
const callsOn = (wire, keyLog: string) =>
  wire.connections
    .filter(([first]) => first && !first.bytes.includes('\x00\x03\x02h2'))
    .map((pieces) => messagesOn(pieces, readFileSync(keyLog, 'latin1')))
    .filter((messages) => lastOf(messages, 'server', 'message'));

it('NewMeshCert: both ends attest, then one request, then a certificate for the key of that connection', async () => {
  await using all = await CoordinatorProcesses.start(1);
  const [coordinator] = all.members;
  using wire = await tap(() => coordinator.port);
  const [home, keyLog] = [all.file('home'), all.file('keys.log')];
  const options = { cwd: all.file(''), env: { MESH_HOME: home, MESH_APPS_DIR: all.file('apps') } };
  const nodeKeys = [...all.nodeKeys, hex((await nodeKeyOf(home)).publicKey)];
  const { policies } = manifestFor(all.nodeKeys);
  const shop = { name: 'shop', role: 'workload', san: ['shop'] };
  await setManifestAs(
    coordinator,
    manifestFor(nodeKeys, { policies: { ...policies, [appIdentity('shop')]: shop } }),
  );
  const link = [
    '--coordinator',
    `127.0.0.1:${wire.port}`,
    '--coordinator-key',
    coordinator.nodeKey,
  ];
  const env = { ...options.env, NODE_OPTIONS: `--tls-keylog=${keyLog}` };
  const { child, edgeUrl } = await meshUp(
    { ...options, env },
    '--port',
    '0',
    '--nodes',
    '1',
    ...link,
  );
  await using _ = { [Symbol.asyncDispose]: async () => void (await end(child, 'SIGTERM')) };
  const server = `require('node:http').createServer((_, response) =>
    response.end(require('node:fs').readFileSync(process.env.MESH_CERT_FILE))).listen(process.env.PORT, '127.0.0.1');`;
  const folder = writeApp(all.file(''), 'shop', { 'server.js': server }, { identity: 'required' });
  const run = await mesh(['run', 'shop', folder, '--min', '1', '--max', '1'], options);
  expect(run.exitCode, run.stderr).toBe(0);
  const held = new X509Certificate(await (await fetch(`${edgeUrl}/shop/`)).text());

  const messages = callsOn(wire, keyLog).find((one) =>
    lastOf(one, 'server', 'message').includes(held.raw),
  );
  expect(arrowsOf(messages)).toEqual(ARROWS);
  expect(messages.findIndex(isServerHello)).toBeLessThan(
    messages.findIndex(({ what }) => what === 'evidence'),
  );
  expect(lastOf(messages, 'client', 'message')).toHaveLength(0);
  const { certChain, meshCaCert, rootCaCert } = fromBinary(
    MeshAPI.method.newMeshCert.output,
    lastOf(messages, 'server', 'message'),
  );
  const [leaf, intermediate] = certChain.map((der) => new X509Certificate(der));
  expect(leaf.raw).toEqual(held.raw);
  const key = leaf.publicKey.export({ type: 'spki', format: 'der' });
  expect(lastOf(messages, 'client', 'Certificate').includes(key)).toBe(true);
  expect(leaf.verify(new X509Certificate(meshCaCert).publicKey)).toBe(true);
  expect(intermediate.verify(new X509Certificate(rootCaCert).publicKey)).toBe(true);
});

it('Recover: both ends attest, then one request, then seed and mesh key, which only the two can read', async () => {
  await using all = await CoordinatorProcesses.start(2);
  const [ready, asking] = all.members;
  await asking.end('SIGTERM');
  const { seedShares, transitionHash } = await setManifestAs(ready, manifestFor(all.nodeKeys));
  using wire = await tap(() => ready.port);
  // On a copy of the history it finds no way around the tap.
  const history = { store: 'sqlite', folder: all.file('copy') };
  cpSync(all.file('history'), history.folder, {
    recursive: true,
    filter: (path) => !/(peers|-shm)$/.test(path),
  });
  const config = join(asking.folder, 'coordinator.json');
  const peers = [{ name: 'by-tap', host: '127.0.0.1', port: wire.port }];
  writeFileSync(
    config,
    JSON.stringify({ ...JSON.parse(readFileSync(config, 'utf8')), history, peers }),
  );
  const keyLog = all.file('keys.log');
  await ready.says('ready: generation 1');
  await asking.start({ NODE_OPTIONS: `--tls-keylog=${keyLog}` });
  await asking.says('ready: generation 1');

  const [messages] = callsOn(wire, keyLog);
  expect(arrowsOf(messages)).toEqual(ARROWS);
  expect(lastOf(messages, 'client', 'message')).toHaveLength(0);
  const answer = fromBinary(MeshAPI.method.recover.output, lastOf(messages, 'server', 'message'));
  const { seed, salt } = openShare(seedShares[0].ciphertext, OWNERS.seedKey);
  expect([answer.seed, answer.salt, answer.transitionHash].map(hex)).toEqual(
    [seed.reveal(), salt.reveal(), transitionHash].map(hex),
  );
  const captured = Buffer.concat(wire.connections.flat().map(({ bytes }) => bytes));
  expect(answer.meshCaKey.length).toBeGreaterThan(0);
  for (const secret of [answer.seed, answer.meshCaKey])
    expect(captured.includes(Buffer.from(secret))).toBe(false);
  // The arrows inside of each of the two.
  await Promise.all([ready.says('recover: serving.answered'), asking.says('recover: swapped')]);
  expect(asking.recoverSteps.join(' ')).toBe(
    'reset unverified connecting attested authorised requested answered engine keyed reread verified swapped',
  );
  expect(ready.recoverSteps).toEqual([
    'serving.requested',
    'serving.authorised',
    'serving.answered',
  ]);
});
