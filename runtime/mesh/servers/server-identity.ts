/**
 * A server's identity and membership in its mesh, stored under `machine/` in the state directory.
 */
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
import { serialize } from '../../../machines/kernel/serialize.ts';
import { urlHost } from '../../edge/listen-address.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import { keyHashOf, type Authority } from './ca.ts';
import type { Invitation } from './invitation.ts';

/** The port that other servers connect to. */
export const SERVER_PORT = 7_400;
/** etcd's client port and peer port. */
export const ETCD_PORT = 7_401;
export const ETCD_PEER_PORT = 7_402;

/** This server's membership settings. */
export interface ServerSettings {
  /** The mesh's random name. */
  readonly mesh: string;
  readonly name: string;
  /** The address at which other servers reach this one. */
  readonly address: string;
  /** The local address, if NAT forwards `address` to it. */
  readonly listen?: string | undefined;
  readonly nodes: readonly string[];
  /** The addresses of the etcd members. */
  readonly voters: readonly string[];
  /** The addresses of all servers. After a long outage, this server asks them where etcd is now. */
  readonly machines?: readonly string[];
  /** The last known servers by name, used when starting without a quorum. */
  readonly members?: Readonly<Record<string, ServerRecord>>;
  /** The name that the next runtime should give this server. */
  readonly nextName?: string | undefined;
}

/** The value of `machines/NAME` in etcd. */
export interface ServerRecord {
  readonly address: string;
  /** The SHA-256 hash of the server's public key. */
  readonly keyHash: string;
  /** The server's position in the join order. */
  readonly order: number;
  readonly vote?: 'promoted' | 'demoted' | 'leaving';
}

export const urlOf = (address: string, port: number): string =>
  `https://${urlHost(address)}:${port}`;

/** An external etcd. The certificates and key are in PEM, and absent without TLS. */
export interface GivenStore {
  readonly urls: readonly string[];
  readonly ca?: string;
  readonly cert?: string;
  readonly key?: string;
  readonly user?: string;
  readonly password?: string;
}

/** Generates a private key, in PEM. */
export const createServerKey = (): string =>
  generateKeyPairSync('ec', { namedCurve: 'P-256' }).privateKey.export({
    type: 'pkcs8',
    format: 'pem',
  });

/** A server's identity files. Each is written atomically. */
export class ServerIdentity {
  readonly folder: string;
  readonly #inTurn = serialize();
  #settings: ServerSettings;
  #store: GivenStore | undefined;
  #tls: { readonly ca: string; readonly cert: string; readonly key: string };
  /** Parsed once, because several periodic tasks read it. */
  #certificate: X509Certificate | undefined;

  private constructor(folder: string, settings: ServerSettings) {
    this.folder = folder;
    this.#settings = settings;
    const read = (name: string): string => readFileSync(join(folder, name), 'utf8');
    const ca = read('ca.crt');
    // Send the CA certificate in the chain, because a joining server knows only the hash of its
    // key.
    this.#tls = { ca, cert: read('machine.crt') + ca, key: read('machine.key') };
    if (existsSync(join(folder, 'store.json')))
      this.#store = JSON.parse(read('store.json')) as GivenStore;
  }

  /** Returns undefined if the server is not part of a multi-server mesh. */
  static read(home: string): ServerIdentity | undefined {
    const folder = join(home, 'machine');
    const file = join(folder, 'machine.json');
    if (!existsSync(file)) return undefined;
    return new ServerIdentity(folder, JSON.parse(readFileSync(file, 'utf8')) as ServerSettings);
  }

  /** Writes `machine.json` last, because the other files are ignored without it. */
  static async create(
    home: string,
    settings: ServerSettings,
    given: {
      readonly ca: string;
      readonly certificate: string;
      readonly key: string;
      readonly authorityKey?: string;
      readonly store?: GivenStore | undefined;
    },
  ): Promise<ServerIdentity> {
    const folder = join(home, 'machine');
    mkdirSync(folder, { recursive: true, mode: 0o700 });
    await write(folder, 'ca.crt', given.ca);
    if (given.authorityKey !== undefined) await write(folder, 'ca.key', given.authorityKey);
    if (given.store !== undefined) await write(folder, 'store.json', JSON.stringify(given.store));
    await write(folder, 'machine.key', given.key);
    await write(folder, 'machine.crt', given.certificate);
    await write(folder, 'machine.json', JSON.stringify(settings));
    return new ServerIdentity(folder, settings);
  }

  get settings(): ServerSettings {
    return this.#settings;
  }

  /** The local address on which this server listens for the others. */
  get listen(): string {
    return this.#settings.listen ?? this.#settings.address;
  }

  /**
   * The etcd client URLs for these members. The local member is reached by its local address,
   * because not every NAT supports hairpinning.
   */
  etcdUrls(voters: readonly string[] = this.#settings.voters): readonly string[] {
    const { address } = this.#settings;
    return (
      this.#store?.urls ??
      voters.map((one) => urlOf(one === address ? this.listen : one, ETCD_PORT))
    );
  }

  /** The TLS credentials for both ends of connections between servers. */
  get tls(): { readonly ca: string; readonly cert: string; readonly key: string } {
    return this.#tls;
  }

  get publicKey(): KeyObject {
    return createPublicKey(createPrivateKey(this.#tls.key));
  }

  get certificate(): X509Certificate {
    return (this.#certificate ??= new X509Certificate(this.#tls.cert));
  }

  /** The CA, or undefined if this server does not issue certificates. */
  get authority(): Authority | undefined {
    const file = join(this.folder, 'ca.key');
    return existsSync(file)
      ? { certificate: this.#tls.ca, key: readFileSync(file, 'utf8') }
      : undefined;
  }

  isInvitedBy({ authorityHash }: Pick<Invitation, 'authorityHash'>): boolean {
    return keyHashOf(new X509Certificate(this.#tls.ca)) === authorityHash;
  }

  async saveAuthority(key: string): Promise<void> {
    await write(this.folder, 'ca.key', key);
  }

  /** The external etcd, or undefined if the mesh runs its own. */
  get store(): GivenStore | undefined {
    return this.#store;
  }

  /** Saves changed settings of the external etcd, such as renewed certificates or new members. */
  async saveExternalEtcd(store: GivenStore): Promise<void> {
    await write(this.folder, 'store.json', JSON.stringify(store));
    this.#store = store;
  }

  async dropAuthority(): Promise<void> {
    await rm(join(this.folder, 'ca.key'), { force: true });
  }

  async saveCertificate(cert: string): Promise<void> {
    await write(this.folder, 'machine.crt', cert);
    this.#tls = { ...this.#tls, cert: cert + this.#tls.ca };
    this.#certificate = undefined;
  }

  /** Changes run one at a time, because a command can coincide with a periodic task. */
  change(change: Partial<ServerSettings>): Promise<void> {
    return this.#inTurn(async () => {
      const next = { ...this.#settings, ...change };
      if (JSON.stringify(next) === JSON.stringify(this.#settings)) return;
      await write(this.folder, 'machine.json', JSON.stringify(next));
      this.#settings = next;
    });
  }
}

const write = (folder: string, name: string, text: string): Promise<void> =>
  writeFileAtomic(join(folder, name), text, { mode: 0o600 });
