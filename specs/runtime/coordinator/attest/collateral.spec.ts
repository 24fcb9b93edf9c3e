/** Collateral of synthetic vendors over a fetch that a spec controls: cached, renewed, and missed. */
import { readdirSync, utimesSync, writeFileSync, mkdirSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import {
  REFRESH_MS,
  RETRY_MS,
  createCollateral,
  signedDocument,
} from '../../../../runtime/coordinator/attest/collateral.ts';
import { createValidator } from '../../../../runtime/coordinator/attest/validator.ts';
import { collateralWarnings } from '../../../../runtime/coordinator/read-view.ts';
import { NOW_MS, revocationList } from '../../../support/attest/der-kit.ts';
import {
  MEASUREMENT,
  snpEvidence,
  snpReport,
  syntheticAmd,
} from '../../../support/attest/synthetic-amd.ts';
import { published, syntheticIntel, tdxQuote } from '../../../support/attest/synthetic-intel.ts';
import { vector } from '../../../support/attest/vectors.ts';
import { needs } from '../../../support/needs.ts';
import { scratch } from '../../../support/scratch.ts';

const amd = syntheticAmd();
const { signal } = new AbortController();
const refused = (code: string) => expect.objectContaining({ code });

/** A vendor that answers, or does not. */
function world(folder: string, respond: (url: URL) => Uint8Array<ArrayBuffer> | undefined) {
  const state = { nowMs: NOW_MS, isUp: true, asked: [] as string[] };
  const get = async (url: string): Promise<Response> => {
    state.asked.push(url);
    const bytes = state.isUp ? respond(new URL(url)) : undefined;
    return bytes === undefined ? new Response(null, { status: 503 }) : new Response(bytes);
  };
  const clock = { now: () => state.nowMs };
  const collateral = createCollateral({ folder, clock, fetch: get as typeof fetch });
  return { state, clock, collateral };
}

describe('createCollateral', () => {
  it('fetches a document once a day, and uses the cached copy while the vendor is unreachable', async () => {
    using folder = scratch();
    let edition = 1;
    const { state, collateral } = world(folder.file('c'), () => Uint8Array.of(edition));
    const read = async () => [...(await collateral.amdRevocationList('Milan'))];
    const [first, second] = await Promise.all([read(), read()]);
    expect([first, second, state.asked.length]).toEqual([[1], [1], 1]);
    utimesSync(folder.file('c/amd-Milan.crl'), NOW_MS / 1000, NOW_MS / 1000);
    edition = 2;
    expect(await read()).toEqual([1]);
    state.nowMs += REFRESH_MS;
    state.isUp = false;
    expect([await read(), await read(), state.asked.length]).toEqual([[1], [1], 2]);
    expect(collateral.states()).toMatchObject([{ failure: expect.stringContaining('503') }]);
    state.nowMs += RETRY_MS;
    state.isUp = true;
    expect(await read()).toEqual([2]);
    expect(collateral.states()).toMatchObject([{ failure: null }]);
  });

  it('names the missing file, and uses it once it is supplied', async () => {
    using folder = scratch();
    const { state, collateral } = world(folder.path, () => undefined);
    await expect(collateral.amdRevocationList('Genoa')).rejects.toMatchObject({
      code: 'MESH_ERR_ATTEST_COLLATERAL',
      hint: expect.stringContaining(folder.file('amd-Genoa.crl')),
    });
    expect(collateralWarnings(collateral.states(), state.nowMs)).toEqual([
      expect.stringMatching(/amd-Genoa\.crl.*503/),
    ]);
    writeFileSync(folder.file('amd-Genoa.crl'), 'x');
    expect(await collateral.amdRevocationList('Genoa')).toHaveLength(1);
    expect(readdirSync(folder.path)).toEqual(['amd-Genoa.crl']);
  });

  it('warns about a revocation list that is more than a week old', () => {
    const state = { name: 'amd-Milan.crl', fetchedAtMs: 0, failure: 'it is away' };
    const day = 24 * 3_600_000;
    expect(collateralWarnings([state], 6 * day)).toEqual([]);
    expect(collateralWarnings([state], 8 * day)).toEqual([
      'amd-Milan.crl is 8 days old: it is away.',
    ]);
  });
});

describe('a validator with collateral', () => {
  const reportData = Buffer.alloc(64, 7);
  const tcb = { bootloader: 0, tee: 0, snp: 0, microcode: 0 };
  const measurement = MEASUREMENT.toString('hex');
  const references = {
    hardware: 'required' as const,
    sevSnp: [{ product: 'Milan' as const, measurement, minimumTcb: tcb }],
  };
  const validate = (list: Uint8Array<ArrayBuffer> | undefined) => {
    using folder = scratch();
    mkdirSync(folder.path, { recursive: true });
    const { clock, collateral } = world(folder.file('c'), () => list);
    return createValidator(references, { clock, collateral, amdRoots: amd.roots }).validate(
      snpEvidence(snpReport(amd), amd.chain),
      reportData,
      signal,
    );
  };

  it('rejects an AMD key that is revoked or whose revocation cannot be checked', async () => {
    await expect(validate(new Uint8Array(revocationList(amd.root, [])))).resolves.toBeDefined();
    const revoked = new Uint8Array(revocationList(amd.root, [amd.intermediate]));
    await expect(validate(revoked)).rejects.toEqual(refused('MESH_ERR_ATTEST_REVOKED'));
    await expect(validate(undefined)).rejects.toEqual(refused('MESH_ERR_ATTEST_COLLATERAL'));
  });

  it("checks a quote against Intel's current collateral, not the collateral sent with it", async () => {
    const intel = syntheticIntel();
    const quote = tdxQuote(intel);
    const mr = '00'.repeat(48);
    const tdx = [
      {
        mrTd: mr,
        rtMrs: [mr, mr, mr, mr] as [string, string, string, string],
        xfam: '00'.repeat(8),
        tcbStatuses: ['UpToDate' as const],
      },
    ];
    const clock = { now: () => NOW_MS };
    const brought = { quote: quote.toString('base64'), collateral: published(intel) };
    const evidence = {
      type: '2.25.97386115462468114486524627899418469231.3',
      bytes: Buffer.from(JSON.stringify(brought)),
    };
    const asked: string[] = [];
    const collateral = {
      amdRevocationList: () => Promise.reject(new Error('Nobody asks for it.')),
      tdx: async (...of: string[]) => {
        asked.push(of.join(' '));
        return published(intel, { revokedPcks: [intel.pck] });
      },
    };
    const options = { clock, collateral, intelRoots: intel.roots };
    const judged = createValidator({ hardware: 'required', tdx }, options);
    await expect(judged.validate(evidence, reportData, signal)).rejects.toEqual(
      refused('MESH_ERR_ATTEST_REVOKED'),
    );
    expect(asked).toEqual(['platform 00906ed50000']);
  });
});

describe('signedDocument', needs('vectors'), () => {
  it.each([
    ['sample_tcbInfo_response', 'tcbInfo'],
    ['sample_qeIdentity_response', 'enclaveIdentity'],
  ])('extracts the exact signed text from an Intel response: %s', (name, field) => {
    const { text, signature } = signedDocument(vector(`tdx/${name}`), field);
    expect(JSON.parse(text)).toMatchObject({ tcbEvaluationDataNumber: 15 });
    expect(signature).toHaveLength(128);
  });
});
