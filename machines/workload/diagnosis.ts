/**
 * Codes that say more about a failure than its error code. The server that sees the failure adds
 * one to the reason, and a command of any release chooses its advice by it.
 */

/** The results of a failed health check that have a code. A text precedes those that it extends. */
const PROBE_TEXTS = {
  other_port: 'connection refused: it listens on port {}',
  refused: 'connection refused',
  reset: 'connection reset before a response',
  tls_reset: 'connection reset during the TLS handshake',
  tls_only: 'the port speaks only TLS, but the proxy sends plain HTTP',
  invalid_response: 'no valid response ({})',
  unfinished_body: 'HTTP {}, but the body was not complete',
  http_status: 'HTTP {}',
};

export type ProbeCode = keyof typeof PROBE_TEXTS;

/** Why a release was refused. `temporary`: it opens a journal or another database outside a volume. The library of 0.6.0 reports `unkept` instead. */
export const REFUSAL_CODES = ['misfits', 'stranded', 'orphans', 'unkept', 'temporary'] as const;
export type RefusalCode = (typeof REFUSAL_CODES)[number];

type DiagnosisCode = ProbeCode | RefusalCode | 'data_missing' | 'no_network';

export interface Diagnosis {
  readonly code: DiagnosisCode;
  readonly value?: string;
}

/** Words the result of a health check. Callers may append details. */
export const probeText = (code: ProbeCode, value: string | number = ''): string =>
  PROBE_TEXTS[code].replace('{}', () => String(value));

/** The inverse of `probeText`. Use it only for texts of this process, whose wording it shares. */
export function diagnoseProbe(text: string | null): Diagnosis | undefined {
  for (const code of Object.keys(PROBE_TEXTS) as ProbeCode[]) {
    const valueAt = PROBE_TEXTS[code].indexOf('{}');
    const value = valueAt < 0 ? undefined : text?.slice(valueAt).match(/^\w+/)?.[0];
    if (text?.startsWith(probeText(code, value))) return { code, ...(value && { value }) };
  }
  return undefined;
}
