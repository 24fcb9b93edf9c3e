/** Sets up HTTPS for clients, with certificates from files and from an ACME CA. */
import { join } from 'node:path';
import type { Clock } from '../../../machines/kernel/clock.ts';
import type { Random } from '../../../machines/kernel/random.ts';
import { AcmeOrders, type HostCertificate } from './acme.ts';
import type { AcmeSettings } from './acme-client.ts';
import { useCertificateFiles, type CertificateFile } from './certificate-files.ts';
import { Certificates } from './certificates.ts';

export interface HttpsSettings {
  readonly certificateFiles?: readonly CertificateFile[];
  /** Requests certificates for the hosts that apps claim. Default: off. */
  readonly acme?: {
    readonly email: string;
    readonly directoryUrl: string;
    readonly binding?: NonNullable<AcmeSettings['binding']>;
  };
}

interface HttpsOptions extends HttpsSettings {
  /** The directory for ACME certificates, inside the state directory. */
  readonly folder: string;
  /** Whether the edge listens on port 80. */
  readonly hasPort80: boolean;
  readonly clock: Clock;
  readonly random: Random;
  readonly warn: (subject: string, error: unknown) => void;
}

export interface Https {
  readonly certificates: Certificates;
  /** Undefined if all certificates come from files. */
  readonly orders: AcmeOrders | undefined;
  /**
   * Loads the stored certificates of `hosts`, awaits `listen`, and then starts requesting
   * certificates. Clients may already be waiting on an inherited socket, and the CA needs an edge
   * that listens.
   */
  start<Result>(hosts: () => readonly string[], listen: () => Promise<Result>): Promise<Result>;
  /** Reloads the certificate files that have changed. Undefined if no files are configured. */
  readonly reloadFiles: (() => void) | undefined;
  /** Returns the reasons why any certificate files are not in use. */
  fileProblems(): readonly string[];
  certificateOf(host: string): HostCertificate;
}

/** Returns undefined if HTTPS is not configured. An unusable file only causes a warning. */
export function openHttps(options: HttpsOptions): Https | undefined {
  const { certificateFiles: files = [], acme, folder, warn, ...rest } = options;
  if (files.length === 0 && acme === undefined) return undefined;
  const certificates = new Certificates();
  const fromFiles = useCertificateFiles({
    files,
    certificates,
    clock: rest.clock,
    onError: (error) => warn('a certificate file', error),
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
      onError: (host, error) => warn(`requesting a certificate for ${host}`, error),
    });
  return {
    certificates,
    orders,
    async start(claimed, listen) {
      hosts = claimed;
      orders?.loadSaved();
      const listening = await listen();
      orders?.start();
      return listening;
    },
    reloadFiles: files.length > 0 ? fromFiles.reload : undefined,
    fileProblems: () => fromFiles.problems(),
    certificateOf(host) {
      if (orders) return orders.certificateOf(host);
      const endMs = certificates.expiryOf(host);
      const validUntil = endMs === undefined ? null : new Date(endMs).toISOString();
      const missing = ['no file in `[[certificates]]` covers this host', ...fromFiles.problems()];
      const hasEnded = endMs !== undefined && endMs <= rest.clock.now();
      const ended = hasEnded ? 'the certificate in the file has expired' : null;
      const problem = endMs === undefined ? missing.join('. ').replace(/\.$/, '') : ended;
      return { host, validUntil, problem, nextTryAt: null };
    },
  };
}
