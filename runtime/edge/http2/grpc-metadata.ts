/** gRPC metadata often has names such as `tenant_id`, which the edge drops from other requests. */
import { requestRoleOf } from '../wire/fields.ts';
import type { RequestFields } from '../wire/request-head.ts';
import { GRPC } from './heads.ts';

/** An authenticating proxy in front of the edge may remove only the hyphenated form of these names. */
const IDENTITY = /^(?:x-)?(?:remote|auth-request|authentik|webauth)-/;

const linesOf = (text: string): string[] => text.split('\r\n').slice(0, -1);
const nameOf = (line: string): string => line.slice(0, line.indexOf(':')).toLowerCase();

/**
 * Adds that metadata to the head at the start of `piece`. Some WSGI servers speak h2c too, so a name
 * stays out if its form with hyphens is in the request, or is one that the edge controls.
 */
export function withGrpcMetadata(piece: string | Buffer, fields: RequestFields): string | Buffer {
  if (fields.underscored === '' || !GRPC.test(fields.lines)) return piece;

  const present = new Set(linesOf(fields.lines).map(nameOf));
  const metadata = linesOf(fields.underscored).filter((line) => {
    const name = nameOf(line).replaceAll('_', '-');
    if (present.has(name) || IDENTITY.test(name)) return false;
    return requestRoleOf(name, 0, name.length) === undefined;
  });

  const text = typeof piece === 'string' ? piece : piece.toString('latin1');
  const headEnd = text.indexOf('\r\n\r\n');
  const head = [text.slice(0, headEnd), ...metadata].join('\r\n');
  return Buffer.from(head + text.slice(headEnd), 'latin1');
}
