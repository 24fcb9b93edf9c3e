/** Chooses the hint for a database error, by its SQLSTATE, its Node.js code or its message. */
import { codeOf, errorMessage } from '../../machines/kernel/coded-error.ts';

/** A failure that the library detects itself, with the SQLSTATEs that describe it. */
export class DatabaseFailure extends Error {
  readonly sqlStates: readonly string[];

  constructor(message: string, sqlStates: readonly string[]) {
    super(message);
    this.sqlStates = sqlStates;
  }
}

export const STATEMENT_TIMEOUT = '57014';

export const isTimeout = (error: unknown): boolean =>
  error instanceof DatabaseFailure && error.sqlStates.includes(STATEMENT_TIMEOUT);

/** The texts are those of drivers, poolers and servers. The first match applies. */
const HINTS: readonly (readonly [RegExp, string])[] = [
  [/require_auth/, 'Check require_auth or PGREQUIREAUTH, and the method in pg_hba.conf.'],
  [
    /client certificate|certificate authentication|PGSSLKEY|^ERR_OSSL|^ERR_SSL_.*ALERT_(UNKNOWN_CA|.*CERTIFICATE)/,
    'Check the client certificate in sslcert or PGSSLCERT, its key in sslkey or PGSSLKEY, and sslpassword.',
  ],
  [
    /^28P01|password authentication|SASL/,
    'Check the user and password in the URL, and percent-encode special characters.',
  ],
  [
    /no encryption|SSL off|SSL.* required|connection is insecure/,
    'The server may require TLS. Add sslmode=verify-full to the URL, and check pg_hba.conf.',
  ],
  [/^28000/, 'Check that the role exists, and that pg_hba.conf lets it connect from this address.'],
  [/^3D000/, 'Create the database, or correct its name in the URL.'],
  [/^42501/, 'Use the role that owns the schema, or grant this role the missing privilege.'],
  [
    /^(42P01|3F000)|no such table/,
    'Check the schema in the journal options. If its tables were dropped, restore a backup.',
  ],
  [
    /^53300|max_client_conn/,
    'Raise the connection limit, or use a pooler. Each process opens up to 12 connections.',
  ],
  [/^53100|disk is full/, "Free space on the database's disk, or raise its storage limit."],
  [/^25006/, 'Point the URL to the primary, or list all servers in it.'],
  [
    /^(57014|55P03|40P01)/,
    "Check the server's load, its statement_timeout, and pg_stat_activity for locks.",
  ],
  [
    /^XX00[12]|disk image is malformed/,
    'The database is corrupt. Check its disk, and restore a backup.',
  ],
  [/does not support SSL/, 'Enable TLS on the server, or remove sslmode from the URL.'],
  [
    /^ERR_TLS_CERT_ALTNAME/,
    "Use a host name that is in the server's certificate, and sslrootcert=FILE for a private CA. To accept any server, use sslmode=no-verify.",
  ],
  [/^CERT_HAS_EXPIRED/, "Renew the server's certificate, and check this computer's clock."],
  [
    /^CERT_REVOKED|CRL/,
    "Check the server's certificate, and the lists in sslcrl, PGSSLCRL or ~/.postgresql/root.crl.",
  ],
  [
    /certificate/,
    "Add sslrootcert=FILE to the URL, with the CA certificate of the database's provider. It replaces PGSSLROOTCERT and ~/.postgresql/root.crt. To accept any server, use sslmode=no-verify.",
  ],
  [/^(ENOENT|EACCES).*, open /, 'Check that the file exists, and that this user may open it.'],
  [/ENOTFOUND|EAI_AGAIN/, 'Check the host name in the URL, and DNS.'],
  [/ECONNREFUSED/, 'Check that the database is running, and the host and port in the URL.'],
  [
    /ETIMEDOUT|E(HOST|NET)UNREACH|connection timeout|timeout expired/,
    "Check the host in the URL, the firewall, and the provider's list of allowed addresses.",
  ],
];

export function hintFor(error: unknown): string | undefined {
  const texts = [`${codeOf(error) ?? ''} ${errorMessage(error)}`];
  if (error instanceof DatabaseFailure) texts.push(...error.sqlStates);

  return HINTS.find(([pattern]) => texts.some((text) => pattern.test(text)))?.[1];
}
