/** The commands for a Coordinator and its owners. */
import type { CommandSpec, OptionSpec } from '../../command.ts';

const COORDINATOR_FOLDER: OptionSpec = {
  flags: '--folder <dir>',
  summary: 'Coordinator folder (default: coordinator in the state directory)',
};
const COORDINATOR_TARGET: readonly OptionSpec[] = [
  COORDINATOR_FOLDER,
  {
    flags: '--address <host:port>',
    summary: 'Coordinator address (default: the Coordinator running from --folder)',
  },
];
const COORDINATOR_MANIFEST: OptionSpec = {
  flags: '--manifest <file>',
  summary: 'manifest to verify against (default: manifest.json in --folder)',
};

const OWNER_OPTIONS: readonly OptionSpec[] = [
  ...COORDINATOR_TARGET,
  {
    flags: '--manifest <file>',
    summary: 'manifest to change (default: manifest.json in --folder)',
  },
  { flags: '--key <file>', summary: "workload owner's key (default: the one in --folder)" },
];
const AMEND_OPTIONS: readonly OptionSpec[] = [
  ...OWNER_OPTIONS,
  { flags: '--set', summary: 'also apply the change to the active manifest' },
];

export const COORDINATOR_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'coordinator init',
    summary: 'create a Coordinator with its key, a first manifest and owner keys',
    options: [
      COORDINATOR_FOLDER,
      {
        flags: '--name <name>',
        summary: 'unique name of the Coordinator (default: derived from its key)',
      },
      { flags: '--listen <host:port>', summary: 'address to listen on (default 127.0.0.1:7443)' },
      {
        flags: '--history <dir>',
        summary:
          'folder of the manifest history, shared by all Coordinators (default: inside --folder)',
      },
      {
        flags: '--store <store>',
        summary:
          'history store; etcd uses the etcd cluster of a multi-server mesh (default sqlite)',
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
        summary: 'list no workload owner, so that the first manifest can never be replaced',
      },
      {
        flags: '--join',
        summary:
          "add a Coordinator to an existing mesh, and to its manifest if the owner's key is on this server",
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
        summary: 'loopback port for /metrics, /livez and /readyz (default: none)',
      },
      {
        flags: '--recovery-wait-ms <ms>',
        summary:
          'longest delay between recovery attempts; if you set it, every attempt waits this long (default 15000)',
      },
    ],
    examples: ['mesh coordinator start', 'mesh coordinator start --listen 0.0.0.0:7443'],
    load: async () => (await import('./start.ts')).run,
  },
  {
    name: 'coordinator set-manifest',
    summary: 'set the first manifest, or replace it as its owner',
    args: [{ name: '<file>', summary: 'manifest file (JSON)' }],
    options: [
      ...COORDINATOR_TARGET,
      {
        flags: '--previous <transition>',
        summary: 'transition to replace (omit it for the first manifest)',
      },
      { flags: '--key <file>', summary: "workload owner's key (default: the one in --folder)" },
      {
        flags: '--prepare <file>',
        summary: 'write a file for offline signing instead of setting the manifest',
      },
      { flags: '--signature <file>', summary: 'signature created by `coordinator sign`' },
      {
        flags: '--policies <files>',
        summary: 'comma-separated policy documents that the manifest refers to',
      },
      {
        flags: '-o, --out <dir>',
        summary: 'output folder for seed shares (default: seed-shares in --folder)',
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
    summary: 'sign a prepared manifest offline',
    args: [{ name: '<file>', summary: 'file written by set-manifest --prepare' }],
    options: [
      COORDINATOR_FOLDER,
      { flags: '--key <file>', summary: "workload owner's key (default: the one in --folder)" },
    ],
    examples: ['mesh coordinator sign next.tosign --key owner.key'],
    load: async () => (await import('./manifest.ts')).sign,
  },
  {
    name: 'coordinator manifest',
    summary: 'print the active manifest',
    options: COORDINATOR_TARGET,
    examples: ['mesh coordinator manifest > next.json'],
    load: async () => (await import('./manifest.ts')).show,
  },
  {
    name: 'coordinator allow',
    summary: 'add a package to a manifest, so that its instances get certificates',
    args: [
      {
        name: '<file>',
        summary: 'package file, or digest of a published package; it is verified first',
      },
    ],
    options: [
      ...AMEND_OPTIONS,
      {
        flags: '--keep <count>',
        summary:
          "keep only this many of the app's newest builds, including this one (default: all that fit)",
      },
    ],
    examples: ['mesh coordinator allow hello-1.spore --set'],
    load: async () => (await import('./amend.ts')).allow,
  },
  {
    name: 'coordinator add-owner',
    summary: 'create a key for another owner and add it to a manifest',
    args: [
      {
        name: '<kind>',
        summary: 'seed-share (can recover the mesh) or workload (can set manifests)',
      },
      {
        name: '[folder]',
        summary: 'folder of the key, which is created if missing (default: keys in --folder)',
      },
    ],
    options: AMEND_OPTIONS,
    examples: ['mesh coordinator add-owner seed-share anna --set'],
    load: async () => (await import('./amend.ts')).addOwner,
  },
  {
    name: 'coordinator verify',
    summary: "verify a Coordinator's attestation, history, manifest, CA and root",
    options: [
      ...COORDINATOR_TARGET,
      COORDINATOR_MANIFEST,
      {
        flags: '-o, --out <dir>',
        summary: 'output folder for manifests and certificates (default: verified in --folder)',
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
      { flags: '--share <file>', summary: 'seed share (default: the one in --folder)' },
      { flags: '--key <file>', summary: "seed share owner's key (default: the one in --folder)" },
      {
        flags: '--history <dir>',
        summary: 'first restore the history from a folder written by `coordinator verify`',
      },
      {
        flags: '--force',
        summary:
          'recover even if another Coordinator is ready or the history is older than the copy in verified/',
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
    summary: 'list issued certificates with their holders and expiry times',
    args: [{ name: '[app]', summary: "list only this app's certificates" }],
    options: [{ flags: '--all', summary: 'include expired certificates' }],
    examples: ['mesh cert ls', 'mesh cert ls shop --all'],
    load: async () => (await import('./cert.ts')).ls,
  },
  {
    name: 'cert revoke',
    summary: 'revoke certificates within five minutes and restart their app',
    args: [{ name: '<what>', summary: 'an app, an instance, or a serial number' }],
    options: OWNER_OPTIONS,
    examples: ['mesh cert revoke shop', 'mesh cert revoke 5c0e91b2a7d4'],
    load: async () => (await import('./cert.ts')).revoke,
  },
  {
    name: 'cert rotate',
    summary: 'replace the root CA; the old and new roots are both trusted for a while',
    options: [
      {
        flags: '--overlap <time>',
        summary: 'how long both roots are trusted, at least 4m (default 48h)',
      },
      ...OWNER_OPTIONS,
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
