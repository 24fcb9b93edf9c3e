import type { MetaCodec } from '../../actors/gossip/ports/services.ts';
import type { CodedError } from '../../machines/kernel/coded-error.ts';
import { isShallow } from '../../machines/kernel/json.ts';
import { envelopeError } from '../../machines/gossip/envelope-errors.ts';
import { canonicalJsonBytes } from '../system/canonical-json.ts';

const utf8 = new TextDecoder('utf-8', { fatal: true, ignoreBOM: true });

/**
 * Encodes meta message bodies as RFC 8785 JSON. Decoding accepts only text that survives a round
 * trip through `JSON.parse` and `JSON.stringify` unchanged, which rejects duplicate keys,
 * whitespace and alternative spellings. A body can be 512 KiB of untrusted input, and a custom
 * parser would block the thread ten times longer.
 */
export const metaCodec: MetaCodec = {
  encode: (message) => canonicalJsonBytes(message),
  decode(body) {
    const bytes = Buffer.from(body, 'base64');
    if (bytes.toString('base64') !== body) throw malformed('the body is not canonical base64');
    let value: unknown;
    let again: string;
    let text: string;
    try {
      text = utf8.decode(bytes);
      value = JSON.parse(text);
      again = JSON.stringify(value);
    } catch (cause) {
      throw malformed('the body is not valid JSON', cause);
    }
    if (again !== text) throw malformed('the body is not canonical JSON');
    if (!isShallow(value)) throw malformed('the body is nested too deeply');
    return value;
  },
};

const malformed = (what: string, cause?: unknown): CodedError =>
  envelopeError('MESH_ERR_ENVELOPE_MALFORMED', `Invalid meta message: ${what}.`, { cause });
