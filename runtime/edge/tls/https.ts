/** HTTPS to clients: certificates from files, and from an ACME authority for the hosts of apps. */
import { join } from 'node:path';
import type { Clock } from '../../../machines/kernel/clock.ts';
import type { Random } from '../../../machines/kernel/random.ts';
import { AcmeOrders, type HostCertificate } from './acme.ts';
import type { AcmeSettings } from './acme-client.ts';
import { useCertificateFiles, type CertificateFile } from './certificate-files.ts';
import { Certificates } from './certificates.ts';

export interface HttpsSettings {
  readonly certificateFiles?: readonly CertificateFile[];
  /** Orders certificates for the hosts that apps claim. Default: nobody does. */
  readonly acme?: {
    readonly email: string;
    readonly directoryUrl: string;
    readonly binding?: NonNullable<AcmeSettings['binding']>;
  };
}

interface HttpsOptions extends HttpsSettings {
  /** Where ordered certificates are kept, below a state folder. */
  readonly folder: string;
  /** Whether the edge listens on port 80. */
  readonly hasPort80: boolean;
  readonly clock: Clock;
  readonly random: Random;
  readonly warn: (about: string, error: unknown) => void;
}

export interface Https {
  readonly certificates: Certificates;
  /** Undefined: all certificates come from files. */
  readonly orders: AcmeOrders | undefined;
  /** Begins to order, once the edge listens. Idempotent. */
  start(hosts: () => readonly string[]): void;
  /** Reads the certificate files that have changed; undefined if there are no such files. */
  readonly reloadFiles: (() => void) | undefined;
  certificateOf(host: string): HostCertificate;
}

/** A file that cannot be used is warned of. Undefined: nothing is set up for HTTPS. */
export function openHttps(options: HttpsOptions): Https | undefined {
  const { certificateFiles: files = [], acme, folder, warn, ...rest } = options;
  if (files.length === 0 && acme === undefined) return undefined;
  const certificates = new Certificates();
  const fromFiles = useCertificateFiles({
    files,
    certificates,
    clock: rest.clock,
    onError: (error) => warn('a certificate from a file', error),
  });
  let hosts: () => readonly string[] = () => [];
  const orders =
    acme &&
    new AcmeOrders({
      ...rest,
      ...acme,
      certificates,
      folder: join(folder, 'acme'),
      hosts: () => hosts(),
      onTrouble: (host, error) => warn(`ordering a certificate for ${host}`, error),
    });
  return {
    certificates,
    orders,
    start(claimed) {
      hosts = claimed;
      orders?.start();
    },
    reloadFiles: files.length > 0 ? fromFiles.reload : undefined,
    certificateOf(host) {
      if (orders) return orders.certificateOf(host);
      const endMs = certificates.endOf(host);
      const validUntil = endMs === undefined ? null : new Date(endMs).toISOString();
      const missing = ['no file of `[[certificates]]` is for this host', ...fromFiles.problems()];
      const hasEnded = endMs !== undefined && endMs <= rest.clock.now();
      const ended = hasEnded ? 'the certificate in its file has ended' : null;
      const problem = endMs === undefined ? missing.join('. ').replace(/\.$/, '') : ended;
      return { host, validUntil, problem, nextTryAt: null };
    },
  };
}
