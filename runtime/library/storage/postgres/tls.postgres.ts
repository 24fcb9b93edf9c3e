/**
 * With `sslmode=require`, psql accepts any certificate, and `pg` only a valid one. A process therefore
 * verifies a server if it can, and never stops once it has. Otherwise it connects with a warning.
 */
import { codeOf, errorMessage } from '../../../../machines/kernel/coded-error.ts';

const REQUIRE = /(?<=[?&]sslmode=)require(?=&|$)/;
/** With these parameters, the user has chosen what to verify. */
const EXPLICIT = /[?&](sslrootcert=|uselibpqcompat=|channel_binding=require)/;
const UNTRUSTED =
  /SELF_SIGNED_CERT|^UNABLE_TO_(GET_ISSUER|VERIFY_LEAF)|^CERT_HAS_EXPIRED|^ERR_TLS_CERT_ALTNAME/;

const modes = new Map<string, 'verify-full' | 'no-verify'>();

const isLenient = (url: string): boolean => REQUIRE.test(url) && !EXPLICIT.test(url);

/** Returns the URL for the next connection. */
export const withTlsMode = (url: string): string =>
  isLenient(url) ? url.replace(REQUIRE, modes.get(url) ?? 'verify-full') : url;

/** `connect` must use `withTlsMode`. */
export async function negotiateTls<Client>(
  { host, url }: { readonly host: string; readonly url: string },
  connect: () => Promise<Client>,
): Promise<Client> {
  if (modes.has(url) || !isLenient(url)) return connect();

  try {
    const client = await connect();
    if (!modes.has(url)) modes.set(url, 'verify-full');
    return client;
  } catch (error) {
    if (!UNTRUSTED.test(codeOf(error) ?? '') || modes.get(url) === 'verify-full') throw error;
    if (!modes.has(url))
      process.emitWarning(
        `The connection to PostgreSQL at ${host} is encrypted, but the server is not verified: ${errorMessage(error)}. ` +
          'To verify it, use sslmode=verify-full&sslrootcert=FILE. To accept this, use sslmode=no-verify.',
      );
    modes.set(url, 'no-verify');
    return connect();
  }
}
