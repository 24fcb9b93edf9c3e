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
 * TLS options with which an instance connects to another app of its mesh: they show its own certificate,
 * and accept only a server whose certificate has the SPIFFE ID of that app, wherever it listens. Files
 * are read at each call, so a renewed certificate is used at once. MESH_ERR_CERTIFICATE_NO_COORDINATOR
 * where the process was given no certificate.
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
