/** The test model of the certificate machine. */
import type { certificateMachine } from '../../../machines/workload/certificate.machine.ts';
import type {
  CertificateContext,
  CertificateSubject,
  CertificateInfo,
} from '../../../machines/workload/certificate-rules.ts';
import type { ModelOptions } from '../../library/testing/model-paths.ts';

export const SUBJECT: CertificateSubject = {
  kind: 'instance',
  app: 'hello',
  node: 'node-1',
  instance: 'hello-1',
  digest: 'ab'.repeat(32),
};

/** A certificate that is issued at time 0 and is valid for one hour. */
export const INSTALLED: CertificateInfo = {
  spiffeId: 'spiffe://mesh.local/workload/hello',
  serialNumber: '4a',
  issuedAtMs: 0,
  notAfterMs: 3_600_000,
};

/** A permanent error and a retryable error. */
export const REFUSED = Object.assign(new Error('The app has no policy.'), {
  code: 'MESH_ERR_CERTIFICATE_REFUSED',
  retryable: false,
});
export const UNAVAILABLE = Object.assign(new Error('The Coordinator is unreachable.'), {
  code: 'MESH_ERR_CERTIFICATE_UNAVAILABLE',
  retryable: true,
});

export const certificateModel: ModelOptions<typeof certificateMachine> = {
  input: { subject: SUBJECT, jitter: 0.5 },
  samples: [
    { type: 'renewal.due' },
    { type: 'certificate.expired' },
    { type: 'renew' },
    { type: 'mesh.stop' },
  ],
  outputs: { readCertificate: [null, INSTALLED], obtainCertificate: [INSTALLED] },
  errors: { obtainCertificate: [UNAVAILABLE, REFUSED] },
  serialize: ({ certificate, failures, failure, renewals }: CertificateContext) => ({
    isThere: certificate !== null,
    failures: Math.min(failures, 2),
    failure: failure?.code,
    renewals: Math.min(renewals, 1),
  }),
};
