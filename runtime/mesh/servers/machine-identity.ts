/** What a machine knows of the mesh that it belongs to, in `machine/` of its state folder. */
import {
  createPrivateKey,
  createPublicKey,
  generateKeyPairSync,
  X509Certificate,
  type KeyObject,
} from 'node:crypto';
import { existsSync, mkdirSync, readFileSync } from 'node:fs';
import { rm } from 'node:fs/promises';
import { join } from 'node:path';
import { writeFileAtomic } from '../../system/durable.ts';
import { keyHashOf, type Authority } from './ca.ts';
import type { Invitation } from './invitation.ts';

/** Other machines connect here. */
export const MACHINE_PORT = 7_400;
/** etcd, for machines and for its other members. */
export const ETCD_PORT = 7_401;
export const ETCD_PEER_PORT = 7_402;

/** How this machine belongs to its mesh. */
export interface MachineSettings {
  /** Random name of the mesh. */
  readonly mesh: string;
  readonly name: string;
  /** Where the others reach it. */
  readonly address: string;
  /** Its own address, where NAT leads `address` to it. */
  readonly listen?: string | undefined;
  readonly nodes: readonly string[];
  /** Addresses of the machines that run etcd. */
  readonly voters: readonly string[];
  /** Addresses of all machines: who was away for long asks them where etcd is now. */
  readonly machines?: readonly string[];
  /** By name, as they were known last: for a start without a majority. */
  readonly members?: Readonly<Record<string, MachineRecord>>;
  /** What the next runtime is to call this machine. */
  readonly nextName?: string | undefined;
}

/** `machines/NAME` in etcd. */
export interface MachineRecord {
  readonly address: string;
  /** SHA-256 of the public key that has this name. */
  readonly keyHash: string;
  /** In which they joined. */
  readonly order: number;
  readonly vote?: 'promoted' | 'demoted' | 'leaving';
}

export const urlOf = (address: string, port: number): string =>
  `https://${address.includes(':') ? `[${address}]` : address}:${port}`;

/** An etcd that the mesh was given; PEM, absent without TLS. */
export interface GivenStore {
  readonly urls: readonly string[];
  readonly ca?: string;
  readonly cert?: string;
  readonly key?: string;
  readonly user?: string;
  readonly password?: string;
}

/** A new key, PEM. */
export const createMachineKey = (): string =>
  generateKeyPairSync('ec', { namedCurve: 'P-256' })
    .privateKey.export({ type: 'pkcs8', format: 'pem' })
    .toString();

/** The files of a machine; each is written whole or not at all. */
export class MachineIdentity {
  readonly folder: string;
  #settings: MachineSettings;
  #store: GivenStore | undefined;
  #tls: { readonly ca: string; readonly cert: string; readonly key: string };

  private constructor(folder: string, settings: MachineSettings) {
    this.folder = folder;
    this.#settings = settings;
    const read = (name: string): string => readFileSync(join(folder, name), 'utf8');
    const ca = read('ca.crt');
    // Whoever joins knows the authority by its key only, and has to be shown its certificate.
    this.#tls = { ca, cert: read('machine.crt') + ca, key: read('machine.key') };
    if (existsSync(join(folder, 'store.json')))
      this.#store = JSON.parse(read('store.json')) as GivenStore;
  }

  /** Undefined for a machine that belongs to no mesh of several. */
  static read(home: string): MachineIdentity | undefined {
    const folder = join(home, 'machine');
    const file = join(folder, 'machine.json');
    if (!existsSync(file)) return undefined;
    return new MachineIdentity(folder, JSON.parse(readFileSync(file, 'utf8')) as MachineSettings);
  }

  /** `machine.json` comes last: without it the others are nothing. */
  static async create(
    home: string,
    settings: MachineSettings,
    given: {
      readonly ca: string;
      readonly certificate: string;
      readonly key: string;
      readonly authorityKey?: string;
      readonly store?: GivenStore | undefined;
    },
  ): Promise<MachineIdentity> {
    const folder = join(home, 'machine');
    mkdirSync(folder, { recursive: true, mode: 0o700 });
    await write(folder, 'ca.crt', given.ca);
    if (given.authorityKey !== undefined) await write(folder, 'ca.key', given.authorityKey);
    if (given.store !== undefined) await write(folder, 'store.json', JSON.stringify(given.store));
    await write(folder, 'machine.key', given.key);
    await write(folder, 'machine.crt', given.certificate);
    await write(folder, 'machine.json', JSON.stringify(settings));
    return new MachineIdentity(folder, settings);
  }

  get settings(): MachineSettings {
    return this.#settings;
  }

  /** The address of this machine at which it listens for the others. */
  get listen(): string {
    return this.#settings.listen ?? this.#settings.address;
  }

  /** Where etcd is asked, if these machines run it. Not every NAT leads back to the machine behind it. */
  etcdUrls(voters: readonly string[] = this.#settings.voters): readonly string[] {
    const { address } = this.#settings;
    return (
      this.#store?.urls ??
      voters.map((one) => urlOf(one === address ? this.listen : one, ETCD_PORT))
    );
  }

  /** For both ends of connections between machines. */
  get tls(): { readonly ca: string; readonly cert: string; readonly key: string } {
    return this.#tls;
  }

  get publicKey(): KeyObject {
    return createPublicKey(createPrivateKey(this.#tls.key));
  }

  get certificate(): X509Certificate {
    return new X509Certificate(this.#tls.cert);
  }

  /** Undefined where this machine does not issue certificates. */
  get authority(): Authority | undefined {
    const file = join(this.folder, 'ca.key');
    return existsSync(file)
      ? { certificate: this.#tls.ca, key: readFileSync(file, 'utf8') }
      : undefined;
  }

  isInvitedBy({ authorityHash }: Pick<Invitation, 'authorityHash'>): boolean {
    return keyHashOf(new X509Certificate(this.#tls.ca)) === authorityHash;
  }

  async keepAuthority(key: string): Promise<void> {
    await write(this.folder, 'ca.key', key);
  }

  /** etcd that the mesh does not run itself; undefined where it does. */
  get store(): GivenStore | undefined {
    return this.#store;
  }

  /** Its certificates were renewed, or its members have changed. */
  async keepStore(store: GivenStore): Promise<void> {
    await write(this.folder, 'store.json', JSON.stringify(store));
    this.#store = store;
  }

  async dropAuthority(): Promise<void> {
    await rm(join(this.folder, 'ca.key'), { force: true });
  }

  async keepCertificate(cert: string): Promise<void> {
    await write(this.folder, 'machine.crt', cert);
    this.#tls = { ...this.#tls, cert: cert + this.#tls.ca };
  }

  async change(change: Partial<MachineSettings>): Promise<void> {
    const next = { ...this.#settings, ...change };
    if (JSON.stringify(next) === JSON.stringify(this.#settings)) return;
    await write(this.folder, 'machine.json', JSON.stringify(next));
    this.#settings = next;
  }
}

const write = (folder: string, name: string, text: string): Promise<void> =>
  writeFileAtomic(join(folder, name), text, { mode: 0o600 });
