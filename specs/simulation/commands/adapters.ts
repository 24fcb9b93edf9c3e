/** Everything that the simulation replaces in the product, apart from the clock and etcd. */
import { mkdirSync, readFileSync } from 'node:fs';
import { resolve } from 'node:path';
import { databasePackage, sourceOf } from './packages.ts';
import { owners, sleep } from './virtual-time.ts';

const PROBE_MS = 100;

const nothing = async () => {};
const serverHere = () => owners.getStore().server;

function manifestOf({ defaults }, digest: string) {
  const integrity = { ...defaults.integrity, binary_sha256: digest };
  return { ...defaults, ...sourceOf(digest), integrity };
}

/** Waits if the current code runs for a command, and this is the step at which the history pauses. */
async function reach(step: string): Promise<void> {
  const owner = owners.getStore();
  if (owner?.isForCommand) await owner.server.world.pause.reach(step, owner.killed);
}

export function pauseInRescue({ GuardedFiles: { prototype } }): void {
  const { rescue } = prototype;
  prototype.rescue = async function (...args) {
    await reach('databases');
    return rescue.apply(this, args);
  };
}

function createSporeFiles([{ paths, tiesOf }]) {
  const { product, world } = serverHere();
  const folder = world.folder.path;
  function settingsOf(digest: string, instance: string, manifest) {
    const key = `${digest} ${instance.replace(/-[^-]*$/, '')}`;
    const known = product.launchSettings;
    if (!known.has(key)) {
      const settings = product.createLaunchSettings({ folderOf: () => folder });
      known.set(key, settings.keep(instance, digest, manifest));
    }
    return known.get(key);
  }

  return {
    async prepare({ instance, digest, app, restart }) {
      const ties = await tiesOf(app, restart);
      const manifest = product.manifestFor(app, manifestOf(product, digest), ties);
      if (manifest.data)
        await product.ensureData(paths, manifest.dataName ?? ties.partOf ?? app, null);
      return {
        ...manifest.runtime,
        folder,
        settings: await settingsOf(digest, instance, manifest),
      };
    },
    settings: async (digest, instance = '') =>
      settingsOf(digest, instance, manifestOf(product, digest)),
    unpack: nothing,
    discard: nothing,
    prune: nothing,
    sweep: nothing,
  };
}

async function createRepo([folder]) {
  mkdirSync(folder, { recursive: true, mode: 0o700 });
  const { product } = serverHere();
  return {
    async manifest(digest: string) {
      await reach('package');
      return manifestOf(product, digest);
    },
  };
}

function createLogFiles() {
  const { logs } = serverHere().programs;
  return {
    prepare: async (_app, instance) => instance,
    tail: async (_app, instance) => logs.get(instance) ?? [],
    limit: () => () => {},
    note: nothing,
    prune: nothing,
    discard: nothing,
  };
}

/** The mesh really listens on service addresses, and picks again if a port is taken. A fake process occupies none. */
function createPortPicker() {
  const { world } = serverHere();
  return { pick: async () => world.nextPort++ };
}

/** It takes time, because a server that reaches neither of the others probes them in turn without a pause. */
async function probe([host], real) {
  await sleep(PROBE_MS);
  // This is the source address of every connection, and belongs to none of the servers.
  return host === '127.0.0.1' ? 'open' : real(host);
}

/** A pushed commit has one file, with the digest of its package. */
async function publishSource([, { app, path, image }]) {
  if (image) return databasePackage(app);
  const { cwd, onPacked } = owners.getStore();
  onPacked();
  return readFileSync(resolve(cwd, path, 'digest'), 'utf8');
}

/** By module and export. Each gets the arguments of the call, and the real function. */
export const ADAPTERS = {
  'runtime/deploy/git/build.ts': { build: nothing },
  'runtime/deploy/origin.ts': { originOf: async () => ({}) },
  'runtime/deploy/publish.ts': { publishSource },
  'runtime/mesh/servers/reachability.ts': { probe },
  'runtime/mesh/servers/watchdog.ts': { feedWatchdog: () => {} },
  'runtime/system/log-output.ts': { stderrOutput: () => process.stderr },
  'runtime/workload/actor-files.fs.ts': { createActorFiles: () => undefined },
  'runtime/workload/fabric/fabric.sqlite.ts': {
    createFabric: (args, real) => (serverHere().fabric = real(...args)),
  },
  'runtime/workload/logs/log-files.fs.ts': { createLogFiles },
  'runtime/workload/process/health.http.ts': {
    createHealthProbe: () => serverHere().programs.healthProbe(),
  },
  'runtime/workload/process/own-ports.ts': { createOwnPorts: () => undefined },
  'runtime/workload/process/port-picker.ts': { createPortPicker },
  'runtime/workload/process/processes.execa.ts': {
    createProcesses: () => serverHere().programs.processes(owners.getStore()),
  },
  'runtime/workload/spore/repo.fs.ts': { createRepo },
  'runtime/workload/spore/spore-files.fs.ts': { createSporeFiles },
};
