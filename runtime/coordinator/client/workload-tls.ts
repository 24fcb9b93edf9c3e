import { X509Certificate } from 'node:crypto';
import { readFileSync } from 'node:fs';
import type { PeerCertificate } from 'node:tls';
import { certificateError } from '../../../machines/workload/certificate-errors.ts';
import { spiffeIdIn, spiffeIdOfApp, trustDomainOf } from './spiffe-id.ts';

/** Options for `tls.connect`, `https.request` or an `https.Agent`. */
export interface WorkloadTlsOptions {
  readonly key: string;
  readonly cert: string;
  readonly ca: string;
  readonly minVersion: 'TLSv1.3';
  /** Makes an `https.Agent` keep separate connections and sessions for each app. */
  readonly servername: string;
  checkServerIdentity(host: string, certificate: PeerCertificate): Error | undefined;
}

/**
 * Returns the TLS options for calling another app in the same mesh. They present this instance's
 * certificate, and accept only a server with the SPIFFE ID of `app`, at any address. The files are read
 * on every call, so a renewed certificate is used immediately. Throws
 * MESH_ERR_CERTIFICATE_NO_COORDINATOR if this process has no certificate.
 *
 * @example
 * https.get({ host, port, path: '/hello', ...workloadTls('hello') }, (response) => …);
 */
export function workloadTls(
  app: string,
  environment: Readonly<Record<string, string | undefined>> = process.env,
): WorkloadTlsOptions {
  const read = (name: string): string => {
    const path = environment[name];
    if (path !== undefined) return readFileSync(path, 'utf8');
    throw certificateError(
      'MESH_ERR_CERTIFICATE_NO_COORDINATOR',
      `Cannot connect to ${app}: ${name} is not set, so this process has no certificate.`,
    );
  };
  const cert = read('MESH_CERT_FILE');
  const own = spiffeIdIn({ subjectaltname: new X509Certificate(cert).subjectAltName ?? '' }) ?? '';
  const due = spiffeIdOfApp(own, app);
  return {
    cert,
    key: read('MESH_KEY_FILE'),
    ca: read('MESH_CA_FILE'),
    minVersion: 'TLSv1.3',
    servername: `${app}.${trustDomainOf(own)}`,
    checkServerIdentity: (_, certificate) => {
      const found = spiffeIdIn(certificate);
      if (found === due) return undefined;
      const shown = found ?? 'no SPIFFE ID';
      return certificateError(
        'MESH_ERR_CERTIFICATE_OTHER_APP',
        `Cannot connect to ${app}: expected ${due}, but the server presented ${shown}.`,
      );
    },
  };
}
