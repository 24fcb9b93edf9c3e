/**
 * Recovers codes from the sentences of earlier servers, libraries and records, which have none.
 * These patterns describe what was released, so they stay as they are when a message is reworded.
 */
import type { Diagnosis, DiagnosisCode } from '../../machines/workload/diagnosis.ts';
import { RELEASE_REFUSED } from '../../machines/workload/errors.ts';
import type { Reason } from '../../machines/workload/plan.ts';
import type { AppStatus } from '../workload/mesh-status.ts';

/** The first match wins, and its group is the value of the diagnosis. */
type Wordings = readonly (readonly [DiagnosisCode, RegExp])[];

const REFUSALS: Wordings = [
  ['unkept', /to "keep" in mesh\.json/],
  ['orphans', /does not run the stored actors/],
  ['stranded', /MESH_ACCEPT=stranded/],
];

const MESSAGES: Wordings = [
  ['data_missing', /The data of (\S+) is missing/],
  ['no_network', /cannot have (?:its own network|a network of its own)/],
];

const PROBES: Wordings = [
  ['other_port', /^connection refused: it listens on port (\d+)/],
  ['refused', /^connection refused/],
  ['reset', /^connection reset before/],
  ['tls_reset', /^connection reset during the TLS/],
  ['tls_only', /^the port speaks only TLS/],
  ['invalid_response', /^no valid (?:response|answer)(?: \((\w+))?/],
  ['unfinished_body', /^HTTP (\d+), (?:but the body was not complete|and the body did not end)/],
  ['http_status', /^HTTP (\d+)/],
];

function match(wordings: Wordings, text: string): Diagnosis | undefined {
  for (const [code, pattern] of wordings) {
    const [matched, value] = pattern.exec(text) ?? [];
    if (matched !== undefined) return { code, ...(value && { value }) };
  }
  return undefined;
}

export function earlierDiagnosis({ code, message, lastProbe }: Reason): Diagnosis | undefined {
  if (code === RELEASE_REFUSED) return match(REFUSALS, message);
  return match(MESSAGES, message) ?? match(PROBES, lastProbe ?? '');
}

export function earlierWhyCode(why: string | null): AppStatus['whyCode'] {
  if (why?.startsWith('Its data ')) return 'volume_unavailable';
  return /^The run (?:at|of) /.test(why ?? '') ? 'run_failed' : undefined;
}
