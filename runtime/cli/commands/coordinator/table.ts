/** The commands for a Coordinator and its owners. */
import type { CommandSpec, OptionSpec } from '../../command.ts';

const COORDINATOR_FOLDER: OptionSpec = {
  flags: '--folder <dir>',
  summary: 'folder of the Coordinator (default: coordinator in the state folder)',
};
const COORDINATOR_TARGET: readonly OptionSpec[] = [
  COORDINATOR_FOLDER,
  {
    flags: '--address <host:port>',
    summary: 'address of the Coordinator (default: the one that runs from its folder)',
  },
];
const COORDINATOR_MANIFEST: OptionSpec = {
  flags: '--manifest <file>',
  summary: 'manifest to verify against (default: manifest.json in its folder)',
};

const AS_OWNER: readonly OptionSpec[] = [
  ...COORDINATOR_TARGET,
  {
    flags: '--manifest <file>',
    summary: 'manifest to change (default: manifest.json in its folder)',
  },
  { flags: '--key <file>', summary: 'key of a workload owner (default: in its folder)' },
];
const AMENDING: readonly OptionSpec[] = [
  ...AS_OWNER,
  { flags: '--set', summary: 'add it to the manifest in force, too' },
];

export const COORDINATOR_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'coordinator init',
    summary: 'create a Coordinator: its key, a first manifest and owner keys',
    options: [
      COORDINATOR_FOLDER,
      {
        flags: '--name <name>',
        summary: 'name, unique among Coordinators (default: derived from its key)',
      },
      { flags: '--listen <host:port>', summary: 'address to listen on (default 127.0.0.1:7443)' },
      {
        flags: '--history <dir>',
        summary: 'folder of the history, shared by all Coordinators (default: in its folder)',
      },
      {
        flags: '--store <store>',
        summary:
          'where to keep the history; etcd: that of the mesh on several machines (default sqlite)',
        choices: ['sqlite', 'etcd'],
      },
      {
        flags: '--trust-domain <name>',
        summary: 'trust domain of the SPIFFE IDs (default mesh.local)',
      },
      {
        flags: '--peer-keys <files>',
        summary: 'comma-separated node.pub files of other Coordinators',
      },
      {
        flags: '--immutable',
        summary: 'name no workload owner, so that nobody can ever replace the first manifest',
      },
      {
        flags: '--join',
        summary: 'add a Coordinator to an existing mesh, and to its manifest if its owner is here',
      },
    ],
    examples: ['mesh coordinator init', 'mesh coordinator init --join --folder two'],
    load: async () => (await import('./init.ts')).run,
  },
  {
    name: 'coordinator start',
    isService: true,
    summary: 'run a Coordinator in the foreground until SIGTERM or Ctrl-C',
    options: [
      COORDINATOR_FOLDER,
      { flags: '--listen <host:port>', summary: 'address to listen on (default: as set by init)' },
      {
        flags: '--admin-port <port>',
        summary: 'port on the loopback for /metrics, /livez and /readyz (default: none)',
      },
      {
        flags: '--recovery-wait-ms <ms>',
        summary: 'pause between recovery attempts (default 15000)',
      },
    ],
    examples: ['mesh coordinator start', 'mesh coordinator start --listen 0.0.0.0:7443'],
    load: async () => (await import('./start.ts')).run,
  },
  {
    name: 'coordinator set-manifest',
    summary: 'set the first manifest, or replace it as its owner',
    args: [{ name: '<file>', summary: 'manifest, a JSON file' }],
    options: [
      ...COORDINATOR_TARGET,
      {
        flags: '--previous <transition>',
        summary: 'transition to replace (omit it for the first manifest)',
      },
      { flags: '--key <file>', summary: 'key of a workload owner (default: in its folder)' },
      { flags: '--prepare <file>', summary: 'set nothing: write what an owner signs elsewhere' },
      { flags: '--signature <file>', summary: 'signature that `coordinator sign` has made' },
      {
        flags: '--policies <files>',
        summary: 'comma-separated policy documents that the manifest names',
      },
      {
        flags: '-o, --out <dir>',
        summary: 'output folder for seed shares (default: seed-shares in its folder)',
      },
    ],
    examples: [
      'mesh coordinator set-manifest manifest.json',
      'mesh coordinator set-manifest next.json --previous 3f2a… --key owner.key',
    ],
    load: async () => (await import('./set-manifest.ts')).run,
  },
  {
    name: 'coordinator sign',
    summary: 'sign a prepared manifest, on a machine that needs no network',
    args: [{ name: '<file>', summary: 'file that set-manifest --prepare has written' }],
    options: [
      COORDINATOR_FOLDER,
      { flags: '--key <file>', summary: 'key of a workload owner (default: in its folder)' },
    ],
    examples: ['mesh coordinator sign next.tosign --key owner.key'],
    load: async () => (await import('./manifest.ts')).sign,
  },
  {
    name: 'coordinator manifest',
    summary: 'print the manifest in force',
    options: COORDINATOR_TARGET,
    examples: ['mesh coordinator manifest > next.json'],
    load: async () => (await import('./manifest.ts')).show,
  },
  {
    name: 'coordinator allow',
    summary: 'add a spore to a manifest, so that its instances get certificates',
    args: [
      { name: '<file>', summary: 'spore file, or digest of a published one; it is verified first' },
    ],
    options: AMENDING,
    examples: ['mesh coordinator allow hello-1.spore --set'],
    load: async () => (await import('./amend.ts')).allow,
  },
  {
    name: 'coordinator add-owner',
    summary: 'make the key of one more owner, and add it to a manifest',
    args: [
      { name: '<kind>', summary: 'seed-share: may recover; workload: may set manifests' },
      { name: '[folder]', summary: 'where the key is, or is made (default: keys in its folder)' },
    ],
    options: AMENDING,
    examples: ['mesh coordinator add-owner seed-share anna --set'],
    load: async () => (await import('./amend.ts')).addOwner,
  },
  {
    name: 'coordinator verify',
    summary: 'verify a Coordinator: evidence, history, manifest, authority, root',
    options: [
      ...COORDINATOR_TARGET,
      COORDINATOR_MANIFEST,
      {
        flags: '-o, --out <dir>',
        summary: 'output folder for manifests and certificates (default: verified in its folder)',
      },
    ],
    examples: ['mesh coordinator verify --address mesh.example:7443 --manifest manifest.json'],
    load: async () => (await import('./verify.ts')).run,
  },
  {
    name: 'coordinator recover',
    summary: 'recover a Coordinator with a seed share',
    options: [
      ...COORDINATOR_TARGET,
      COORDINATOR_MANIFEST,
      { flags: '--share <file>', summary: 'seed share (default: the one in its folder)' },
      { flags: '--key <file>', summary: 'key of a seed share owner (default: in its folder)' },
      {
        flags: '--history <dir>',
        summary: 'restore the history first, from a folder that verify has written',
      },
      {
        flags: '--force',
        summary:
          'recover even if another Coordinator is ready, or the history is older than verified/',
      },
    ],
    examples: [
      'mesh coordinator recover',
      'mesh coordinator recover --share my.share --key my.key',
    ],
    load: async () => (await import('./recover.ts')).run,
  },
  {
    name: 'coordinator status',
    summary: 'show the state of a Coordinator',
    options: COORDINATOR_TARGET,
    examples: ['mesh coordinator status --address 127.0.0.1:7443'],
    load: async () => (await import('./status.ts')).run,
  },
  {
    name: 'cert ls',
    summary: 'list who was issued which certificate, and until when',
    args: [{ name: '[app]', summary: 'only those of this app' }],
    options: [{ flags: '--all', summary: 'also those that have ended' }],
    examples: ['mesh cert ls', 'mesh cert ls shop --all'],
    load: async () => (await import('./cert.ts')).ls,
  },
  {
    name: 'cert revoke',
    summary: 'have certificates refused within five minutes, and restart their app',
    args: [{ name: '<what>', summary: 'an app, an instance, or a serial number' }],
    options: AS_OWNER,
    examples: ['mesh cert revoke shop', 'mesh cert revoke 5c0e91b2a7d4'],
    load: async () => (await import('./cert.ts')).revoke,
  },
  {
    name: 'cert rotate',
    summary: 'replace the root of the mesh; both are trusted for a while',
    options: [
      { flags: '--overlap <time>', summary: 'how long both are trusted, 4m or more (default 48h)' },
      ...AS_OWNER,
    ],
    examples: ['mesh cert rotate', 'mesh cert rotate --overlap 1h'],
    load: async () => (await import('./cert.ts')).rotate,
  },
  {
    name: 'cert show',
    summary: 'print certificates in readable form',
    args: [{ name: '<file>', summary: 'PEM or DER file; - reads stdin' }],
    examples: ['mesh cert show "$MESH_CERT_FILE"', 'mesh cert show -'],
    load: async () => (await import('./cert-show.ts')).run,
  },
];
