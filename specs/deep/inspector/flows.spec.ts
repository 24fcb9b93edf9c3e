/** Runs real deployments, certificate requests, recoveries and syncs, and checks what was recorded. */
import { describe, expect, it } from 'vitest';
import { listFlows, waitForFlow, type Flow } from '../../../runtime/index.ts';
import {
  CoordinatorFarm,
  meshApiOf,
  setFirst,
  verifiedUserApiOf,
} from '../../support/coordinator/real-coordinators.ts';
import {
  arrowsOf,
  caughtUp,
  flowMesh,
  recoveredPair,
  sync,
} from '../../support/inspector/flows-world.ts';
import { plainPage } from '../../support/inspector/inspector-world.ts';
import { bearer, sessionOf } from '../../support/inspector/session.ts';
import { certifiedWorld } from '../../support/mesh/certified-world.ts';
import { until } from '../../support/until.ts';

const stateAt = (flow: Flow, name: string, machine: string) =>
  flow.steps
    .findLast((step) => step.name === name)
    ?.states.find((state) => state.machine === machine)?.value;

describe('deployment flows', () => {
  it('records a deployment, a blue/green update, a crash, a revert and a refused plan', async () => {
    await using world = await flowMesh({ builtInCoordinator: true });
    await using ui = await plainPage();
    const { mesh } = world;
    const deployments = () => listFlows({ tree: mesh.tree, kind: 'deployment' });
    await mesh.configure({ app: 'hello', env: { PLAIN: 'canary' }, secrets: { TOKEN: 'canary' } });
    await world.deploy('1.0.0');
    const [first] = deployments();
    expect(first).toMatchObject({ title: 'Deploy hello 1.0.0', outcome: 'succeeded' });
    expect(arrowsOf(first)).toEqual([
      'CLI → Repo: Put',
      'CLI → Fabric: SetBudget',
      'CLI → Fabric: PublishPlan',
      'Fabric → Fabric: Commit plan',
      'Fabric → Agent: Plan',
      'Agent → Repo: Path',
      'Repo → Agent: Verify, Extract',
      'Agent → service: Start process',
      'Agent → service: GET /health',
      'service → Agent: HealthOK',
      'Agent → Agent: Ready',
      'Agent → Fabric: ReportSlot',
      'Fabric → Agent: Permit serve',
      'Agent → Fabric: RegisterEndpoint',
      'Fabric → Edge: Endpoints',
      'Fabric → CLI: Deployment succeeded',
    ]);
    expect(stateAt(first, 'Path', 'instance')).toBe('preparing');
    expect(stateAt(first, 'GET /health', 'instance')).toEqual({ running: 'probing' });
    const certificate = listFlows({ tree: mesh.tree, kind: 'certificate' }).find(({ title }) =>
      title.includes('hello'),
    );
    expect(arrowsOf(certificate).at(-1)).toBe('meshapi → initializer: NewMeshCertResponse');

    await world.deploy('1.1.0');
    const isUpdate = ({ id }: Flow): boolean => id === deployments()[1].id;
    const count = (flow: Flow, name: string): number =>
      flow.steps.filter((step) => step.name === name).length;
    const update = await waitForFlow((flow) => isUpdate(flow) && count(flow, 'ProcessExit') === 1);
    expect(arrowsOf(update).filter((arrow) => /Register|Drain|SIG|Exit/.test(arrow))).toEqual([
      'Agent → Fabric: RegisterEndpoint',
      'Agent → Edge: Drain',
      'Agent → blue 1.0.0: SIGTERM',
      'blue 1.0.0 → Agent: ProcessExit',
    ]);
    expect(arrowsOf(update)).toContain('Agent → green 1.1.0: Start process');
    const colourOf = (name: string) => update.steps.find((step) => step.name === name).colour;
    expect([colourOf('RegisterEndpoint'), colourOf('Drain')]).toEqual(['green', 'blue']);

    const published = listFlows({ tree: mesh.tree, kind: 'publish' });
    expect(published.map(({ title, id }, at) => [title, id < deployments()[at].id])).toEqual([
      ['Build and publish hello 1.0.0', true],
      ['Build and publish hello 1.1.0', true],
    ]);
    expect(published[1].steps.at(-1).detail).toBe(update.steps[0].detail);

    const { url } = await mesh.inspect({ pageDir: ui.folder });
    const init = { method: 'POST', headers: bearer(await sessionOf(url)) };
    expect((await fetch(new URL('/api/flows/sample', url), init)).status).toBe(200);
    for (let at = 0; at < 12; at++) await (await fetch(`${mesh.edgeUrl}/hello/a?q=canary`)).text();
    const sample = await waitForFlow(
      ({ kind, outcome }) => kind === 'request' && outcome !== 'running',
    );
    const [{ instance }] = await mesh.ps();
    expect([count(sample, 'GET'), sample.steps[0].detail]).toEqual([10, '/hello/a']);
    expect(arrowsOf(sample).slice(0, 5)).toEqual([
      'Client → Edge: GET',
      'Edge → Edge: Endpoints',
      `Edge → ${instance}: Proxy`,
      `${instance} → Edge: 200`,
      'Edge → Client: 200',
    ]);

    const [{ pid }] = await mesh.ps();
    process.kill(pid, 'SIGKILL');
    const respawned = await waitForFlow(
      (flow) => isUpdate(flow) && count(flow, 'RegisterEndpoint') === 2,
    );
    expect(respawned.steps.find(({ isFailure }) => isFailure)).toMatchObject({
      name: 'ProcessExit',
      detail: 'SIGKILL',
    });

    await expect(
      world.deploy('1.2.0', 'console.log("canary"); process.exit(3)'),
    ).rejects.toMatchObject({ code: 'MESH_ERR_CLI_DEPLOYMENT_REVERTED' });
    const { digest } = (await mesh.history('hello')).find(({ outcome }) => outcome === 'succeeded');
    await expect(
      mesh.run({ app: 'hello', digest, min: 2, budget: { maxInstances: 1 } }),
    ).rejects.toMatchObject({ code: 'MESH_ERR_FABRIC_BUDGET_EXCEEDED' });
    await mesh.stopApp('hello');
    expect(deployments().map(({ title, outcome, code }) => [title, outcome, code])).toEqual([
      ['Deploy hello 1.0.0', 'succeeded', undefined],
      ['Deploy hello 1.1.0', 'succeeded', undefined],
      ['Deploy hello 1.2.0', 'failed', 'MESH_ERR_INSTANCE_EXITED'],
      ['Deploy hello 1.1.0', 'refused', 'MESH_ERR_FABRIC_BUDGET_EXCEEDED'],
      ['Stop hello', 'succeeded', undefined],
    ]);
    expect(JSON.stringify(listFlows())).not.toContain('canary');
  });
});

describe('Coordinator flows', () => {
  it('records Recover with the steps of both Coordinators, and NewMeshCert granted and refused', async () => {
    await using farm = new CoordinatorFarm();
    const { one, two, nodeKeys } = await recoveredPair(farm);
    const recovery = listFlows({ tree: two.tree }).at(-1);
    expect(recovery).toMatchObject({ kind: 'recovery', outcome: 'succeeded' });
    expect(listFlows({ tree: one.tree }).at(-1).id).toBe(recovery.id);
    expect(recovery.participants.map(({ group, name }) => `${group}: ${name}`)).toEqual([
      'Coordinator two: history',
      'Coordinator two: stateguard',
      'Coordinator two: recovery',
      'Coordinator one: stateguard',
      'Coordinator one: meshapi',
    ]);
    expect(arrowsOf(recovery)).toEqual([
      'recovery → recovery: observe stale state',
      'recovery → stateguard: ResetState',
      'stateguard → history: get unverified state',
      'history → stateguard: unverified state',
      'stateguard → recovery: authorize peer',
      'recovery → recovery: construct aTLS validator from unverified state',
      'recovery → stateguard: start aTLS handshake',
      'stateguard → meshapi: configure handler with state',
      'stateguard → recovery: finish aTLS handshake',
      'recovery → meshapi: RecoverRequest',
      'meshapi → meshapi: authorize peer by manifest',
      'meshapi → meshapi: extract seed and mesh key from state',
      'meshapi → recovery: RecoverResponse',
      'recovery → recovery: construct seedengine from response',
      'recovery → stateguard: seedengine + mesh CA key',
      'stateguard → history: get state with seedengine',
      'history → stateguard: verified state',
      'stateguard → stateguard: check: verified state == unverified state',
      'stateguard → stateguard: atomically swap internal state',
      'stateguard → recovery: State',
    ]);
    expect(stateAt(recovery, 'ResetState', 'stateguard')).toBe('recovering');
    expect(stateAt(recovery, 'State', 'stateguard')).toBe('ready');

    await using allowed = await meshApiOf(one, nodeKeys);
    await allowed.meshApi.newMeshCert({});
    await using stranger = await meshApiOf(one, nodeKeys, { spore: 'cd'.repeat(32) });
    await expect(stranger.meshApi.newMeshCert({})).rejects.toMatchObject({
      code: 'MESH_ERR_COORDINATOR_NOT_AUTHORISED',
    });
    const [granted, refused] = listFlows({ tree: one.tree, kind: 'certificate' });
    expect(arrowsOf(granted)).toEqual([
      'initializer → stateguard: start aTLS handshake',
      'stateguard → meshapi: configure handler with state',
      'stateguard → initializer: finish aTLS handshake',
      'initializer → meshapi: NewMeshCertRequest',
      'meshapi → meshapi: create cert with CA from state',
      'meshapi → initializer: NewMeshCertResponse',
    ]);
    expect(refused).toMatchObject({
      outcome: 'refused',
      code: 'MESH_ERR_COORDINATOR_NOT_AUTHORISED',
    });
    expect(arrowsOf(refused).slice(3)).toEqual([
      'initializer → meshapi: NewMeshCertRequest',
      'meshapi → initializer: Refused',
    ]);
    expect(listFlows({ tree: two.tree, kind: 'certificate' })).toEqual([]);
  });

  it('records one flow if a mesh requests a certificate from a Coordinator in the same process', async () => {
    await using world = await certifiedWorld();
    await world.certify([]);
    const mesh = await world.start({ coordinator: world.link, nodes: 1 });
    const isGranted = ({ outcome }: Flow): boolean => outcome === 'succeeded';
    await until(() => listFlows({ tree: mesh.tree }).some(isGranted));
    const flow = listFlows({ tree: mesh.tree }).find(isGranted);
    expect(listFlows({ tree: world.coordinator.tree }).filter(isGranted)).toEqual([flow]);
    expect(flow.steps.map(({ name, states }) => `${name}: ${states[0].machine}`)).toEqual([
      'start aTLS handshake: certificate',
      'configure handler with state: stateguard',
      'finish aTLS handshake: certificate',
      'NewMeshCertRequest: certificate',
      'create cert with CA from state: stateguard',
      'NewMeshCertResponse: certificate',
    ]);
  });

  it('records a recovery from a seed share without the seed', async () => {
    await using farm = new CoordinatorFarm();
    const first = await farm.start({ name: 'one' });
    const { seed, salt } = await setFirst(first);
    await first.stop();
    const again = await farm.start({ name: 'one' });
    await using owner = await verifiedUserApiOf(again, [again.nodeKey]);
    await owner.userApi.recover({ seed: seed.reveal(), salt: salt.reveal() });
    const [flow] = listFlows({ tree: again.tree });
    expect(flow.outcome).toBe('succeeded');
    expect(flow.participants.map(({ name }) => name)).toEqual([
      'history',
      'stateguard',
      'seed share owner',
    ]);
    expect(flow.steps.filter(({ detail }) => detail !== undefined)).toEqual([]);
  });
});

describe('sync flows', () => {
  it('records the four messages through the relay, and the rate limit', async () => {
    await using world = await caughtUp('canary');
    const flow = listFlows({ tree: world.alice.tree }).at(-1);
    expect(flow).toMatchObject({ kind: 'sync', outcome: 'succeeded' });
    expect(arrowsOf(flow)).toEqual([
      'Peer alice → Relay: MessageRequest',
      'Peer bob → Relay: GET /inbox',
      'Relay → Peer bob: MessageRequest',
      'Peer bob → Relay: MeshAvailable',
      'Peer alice → Relay: GET /inbox',
      'Relay → Peer alice: MeshAvailable',
      'Peer alice → Peer alice: Check dedup index',
      'Peer alice → Relay: MeshRequest',
      'Peer bob → Relay: GET /inbox',
      'Relay → Peer bob: MeshRequest',
      'Peer bob → Relay: MeshDelivery',
      'Peer alice → Relay: GET /inbox',
      'Relay → Peer alice: MeshDelivery',
      'Peer alice → Peer alice: Verify signatures',
      'Peer alice → Peer alice: Store messages',
      'Peer alice → Peer alice: Backfill signatures',
    ]);
    expect(flow.steps[0].detail).toContain('POST /envelopes');
    expect(flow.steps.some(({ isInferred }) => isInferred)).toBe(false);
    // The delivery may overtake the relay's confirmation of the request.
    expect(stateAt(flow, 'MeshDelivery', 'requester')).toBeOneOf([
      'requesting',
      'awaitingDelivery',
    ]);
    expect(stateAt(flow, 'Verify signatures', 'requester')).toBe('verifying');
    expect(JSON.stringify(listFlows())).not.toMatch(/canary|[0-9a-f]{64}"(?!,"machine")/);

    await sync(world.alice);
    const limited = listFlows({ tree: world.alice.tree }).at(-1);
    expect([limited.outcome, arrowsOf(limited)]).toEqual([
      'refused',
      ['Peer alice → Peer alice: Rate limit'],
    ]);
  });
});
