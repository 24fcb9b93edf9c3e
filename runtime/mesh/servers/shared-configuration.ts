/**
 * Stores each server's configuration in etcd, encrypted, so that `mesh node replace` can print it
 * after the server is lost.
 */
import type { EtcdClient } from '../../system/etcd/etcd-client.ts';
import type { Secrets } from '../../workload/secrets.fs.ts';

/** How a server was started. It contains the paths of keys and passwords, but not their contents. */
export interface ServerConfiguration {
  /** The options of `mesh up`, by flag name without the dashes. */
  readonly options: Readonly<Record<string, string | true>>;
  /** The environment variables that set a setting. */
  readonly variables: Readonly<Record<string, string>>;
  /** The configuration file, without its comments. */
  readonly file: { readonly path: string; readonly text: string } | null;
}

/** The key is beside the watched prefix. A rename keeps the hash of a server's public key. */
export const configurationKey = (prefix: string, keyHash: string): string =>
  `${prefix}.configuration/${keyHash}`;

export class SharedConfiguration {
  readonly #etcd: EtcdClient;
  readonly #prefix: string;
  readonly #secrets: Secrets;
  #isPublished = false;

  constructor(etcd: EtcdClient, prefix: string, secrets: Secrets) {
    this.#etcd = etcd;
    this.#prefix = prefix;
    this.#secrets = secrets;
  }

  /** Replaces the configuration of the previous start. After one success, it does nothing. */
  async publish(keyHash: string, own: ServerConfiguration | undefined): Promise<void> {
    if (this.#isPublished) return;
    const value = own === undefined ? null : await this.#secrets.seal(JSON.stringify(own));
    const key = configurationKey(this.#prefix, keyHash);
    await this.#etcd.transact({ unchanged: {}, write: [{ key, value }] });
    this.#isPublished = true;
  }

  /** Resolves to undefined if the server has published none. */
  async read(keyHash: string): Promise<ServerConfiguration | undefined> {
    const [found] = (await this.#etcd.read(configurationKey(this.#prefix, keyHash))).records;
    return found && (JSON.parse(this.#secrets.open(found.value)) as ServerConfiguration);
  }
}
