import { errorsOf, type CodedError, type ErrorTable } from '../kernel/coded-error.ts';
import type { CertificateFailure } from './certificate-rules.ts';

/** Errors for the mesh certificates of instances and the proxy. */
export const CERTIFICATE_ERRORS = {
  MESH_ERR_CERTIFICATE_NO_COORDINATOR: {
    hint: 'Remove `coordinator = "none"` from the configuration, specify a Coordinator with --coordinator, or set `"identity": "optional"` in the manifest.',
    explain:
      'The manifest of the spore requires a mesh certificate for each instance, but this mesh ' +
      'has no Coordinator to issue one.',
  },
  MESH_ERR_CERTIFICATE_LINK: {
    hint: 'Give each address as HOST:PORT, and each key as 64 lower-case hex digits.',
    explain:
      'The Coordinator settings are invalid: an address without a port, no address, no key, ' +
      'or a key that is not an Ed25519 public key in hex. The key is required, because ' +
      'otherwise any server could pose as the Coordinator.',
  },
  MESH_ERR_CERTIFICATE_REFUSED: {
    hint: "Look up the Coordinator's error code in the message. If the manifest does not list the package, add it with `mesh coordinator allow FILE --set`.",
    explain:
      'The Coordinator refused to issue the certificate: the mesh manifest has no policy for ' +
      'this spore, does not list the key of this node, or requires hardware attestation. The ' +
      'message has the code of the Coordinator; `mesh explain` describes it.',
  },
  MESH_ERR_CERTIFICATE_DOWNGRADE: {
    hint: 'Allow the new version with `mesh coordinator allow DIGEST --set`, and run it again.',
    explain:
      'The running version has a mesh certificate but the new one would not, so its calls to other ' +
      'apps would fail. The old version keeps running. If the new version needs no certificate, ' +
      'set `"identity": "none"` in its manifest.',
  },
  MESH_ERR_CERTIFICATE_UNAVAILABLE: {
    retryable: true,
    hint: 'Check with `mesh coordinator status` whether a Coordinator is running and ready.',
    explain:
      'No Coordinator can be reached, or none can issue certificates now: it has no manifest, ' +
      'needs recovery, or is too busy. The mesh keeps trying. Existing certificates stay ' +
      'valid until they expire.',
  },
  MESH_ERR_CERTIFICATE_UNTRUSTED: {
    hint: 'Check the address and the key of the Coordinator in the settings.',
    explain:
      'The server at the address of the Coordinator did not prove that it has one of the ' +
      'configured keys. No request was sent to it.',
  },
  MESH_ERR_CERTIFICATE_UNSOUND: {
    hint: 'Use a Coordinator of the same version as this program.',
    explain:
      'The certificate issued by the Coordinator is invalid: it does not chain to the root, has ' +
      'the wrong profile, or is for a different key.',
  },
  MESH_ERR_CERTIFICATE_NAME: {
    hint: "Give the policy in the mesh manifest the app's name, or deploy the package under the policy's name.",
    explain:
      "With `serve.tls`, the proxy expects an instance to present the app's SPIFFE ID, but the " +
      'Coordinator issues certificates for this package under a different name. No request ' +
      'could reach the instance.',
  },
  MESH_ERR_CERTIFICATE_OTHER_APP: {
    hint: "Look up the app's address again; a different app may be listening there now.",
    explain:
      'The server presented a valid mesh certificate, but for a different app than the client ' +
      'expected. No data was sent.',
  },
  MESH_ERR_CERTIFICATE_NO_CALLER: {
    hint: 'Call the app from another app in the mesh, or through the proxy.',
    explain:
      'The app at this address accepts only mutual TLS. The mesh adds mutual TLS to calls from its ' +
      'own apps, but this connection did not come from one. Unless the mesh runs as root, it ' +
      'recognises only app instances, not cron jobs or `mesh exec` commands.',
  },
  MESH_ERR_CERTIFICATE_IO: {
    retryable: true,
    hint: 'Check the permissions and free space of the state directory.',
    explain: 'The files of a certificate could not be written; the cause has the error.',
  },
  MESH_ERR_CERTIFICATE_TIMEOUT: {
    retryable: true,
    hint: 'Check with `mesh coordinator status` whether the Coordinator answers.',
    explain:
      'The Coordinator did not issue or refuse a certificate in time. An instance that ' +
      'requires one is not started without it.',
  },
  MESH_ERR_CERTIFICATE_FAILED: {
    retryable: true,
    hint: 'Read the message, then the log of the runtime.',
    explain: 'Getting a certificate failed with an unexpected error.',
  },
} as const satisfies ErrorTable;

export const certificateError = errorsOf(CERTIFICATE_ERRORS);

/** The error for a new version that gets no certificate although the running version has one. */
export function downgradeError(
  { app, digest }: { readonly app: string; readonly digest: string },
  { code, message }: CertificateFailure,
): CodedError {
  const hint =
    code === 'MESH_ERR_CERTIFICATE_REFUSED'
      ? `Allow it with \`mesh coordinator allow ${digest} --set\`, then \`mesh run ${app} ${digest}\`.`
      : 'See `mesh coordinator status`, and try again when a Coordinator is ready.';
  return certificateError(
    'MESH_ERR_CERTIFICATE_DOWNGRADE',
    `${app} was not updated: the running version has a certificate, but the new version did not get one. ${message}`,
    { hint, details: { app, digest, code } },
  );
}
