/** Evidence by the kernel's report files, from a fake of them to a verifier that knows nothing of it. */
import { randomBytes } from 'node:crypto';
import { describe, expect, it } from 'vitest';
import {
  chooseIssuer,
  createHardwareIssuer,
} from '../../../../runtime/coordinator/attest/hardware-issuer.ts';
import { certificateTable } from '../../../../runtime/coordinator/attest/sev-snp/report.ts';
import { readTsmReport, tsmProvider } from '../../../../runtime/coordinator/attest/tsm-report.ts';
import { createValidator } from '../../../../runtime/coordinator/attest/validator.ts';
import { pemOf } from '../../../../runtime/coordinator/attested-tls/tls-identity.ts';
import { NOW_MS } from '../../../support/attest/der-kit.ts';
import { fakeTsm } from '../../../support/attest/fake-tsm.ts';
import { MEASUREMENT, snpReport, syntheticAmd } from '../../../support/attest/synthetic-amd.ts';
import { published, syntheticIntel, tdxQuote } from '../../../support/attest/synthetic-intel.ts';
import { vector } from '../../../support/attest/vectors.ts';
import { needs } from '../../../support/needs.ts';

const { signal } = new AbortController();
const reportData = randomBytes(64);
const clock = { now: () => NOW_MS };
const echo = (bytes: Uint8Array): Uint8Array => Buffer.concat([Buffer.from('report '), bytes]);
const hardwareError = expect.objectContaining({ code: 'MESH_ERR_ATTEST_HARDWARE' });

describe('readTsmReport', () => {
  it('returns a report for the given report data, and removes its request', async () => {
    const files = fakeTsm('tdx_guest', echo);
    const report = await readTsmReport(reportData, signal, { files });
    expect(report).toEqual({
      provider: 'tdx_guest',
      report: echo(reportData),
      auxiliary: new Uint8Array(),
    });
    expect(files.open.size).toBe(0);
  });

  it('serves concurrent requests, each with its own report data', async () => {
    const files = fakeTsm('sev_guest', echo, Buffer.of());
    const inputs = Array.from({ length: 8 }, () => randomBytes(64));
    const reports = await Promise.all(inputs.map((one) => readTsmReport(one, signal, { files })));
    expect(reports.map(({ report }) => report)).toEqual(inputs.map(echo));
  });

  it('retries after EBUSY and EINTR, and fails on EIO', async () => {
    const files = fakeTsm('sev_guest', echo, Buffer.of());
    files.faults.push('EBUSY', 'EINTR');
    expect((await readTsmReport(reportData, signal, { files })).report).toEqual(echo(reportData));
    files.faults.push('EIO');
    await expect(readTsmReport(reportData, signal, { files })).rejects.toEqual(hardwareError);
    expect(files.open.size).toBe(0);
  });

  it('rejects a report if another writer may have changed the request', async () => {
    const files = fakeTsm('sev_guest', echo, Buffer.of());
    files.intrude = true;
    await expect(readTsmReport(reportData, signal, { files })).rejects.toEqual(hardwareError);
  });
});

describe('tsmProvider', () => {
  it.each([
    ['sev_guest', 'sev_guest'],
    ['arm_cca_guest', undefined],
    [undefined, undefined],
  ])('maps the kernel provider %s to %s', async (provider, found) => {
    expect(await tsmProvider({ files: fakeTsm(provider, echo) })).toBe(found);
  });

  it('returns undefined if the kernel has no TSM directory', async () => {
    expect(await tsmProvider({ folder: '/nowhere/tsm' })).toBeUndefined();
  });
});

describe('createHardwareIssuer', () => {
  const unused = () => Promise.reject(new Error('Nobody asks for it.'));

  it('makes SEV-SNP evidence with the certificates of its chip', async () => {
    const amd = syntheticAmd();
    const files = fakeTsm(
      'sev_guest',
      (bound) => snpReport(amd, { reportData: bound, version: 3, cpu: [0x19, 1] }),
      Buffer.of(),
    );
    const asked: unknown[] = [];
    const issuer = await createHardwareIssuer(
      {
        amdChipKey: async (...of) => {
          asked.push(of);
          return amd.chip.certificate;
        },
        amdAuthorities: async () =>
          pemOf(amd.intermediate.certificate) + pemOf(amd.root.certificate),
        tdx: unused,
      },
      { files },
    );
    const evidence = await issuer?.issue(reportData, signal);
    const minimumTcb = { bootloader: 0, tee: 0, snp: 0, microcode: 0 };
    const measurement = MEASUREMENT.toString('hex');
    const sevSnp = [{ name: 'image', product: 'Milan' as const, measurement, minimumTcb }];
    const verifier = createValidator(
      { hardware: 'required', sevSnp },
      { clock, amdRoots: amd.roots },
    );
    expect(evidence && (await verifier.validate(evidence, reportData, signal))).toMatchObject({
      isHardware: true,
      measurements: ['image'],
    });
    expect(asked).toMatchObject([['Milan', amd.chipId.toString('hex'), { snp: 22 }]]);
  });

  it("creates TDX evidence with Intel's collateral", async () => {
    const intel = syntheticIntel();
    const files = fakeTsm('tdx_guest', (bound) => tdxQuote(intel, { reportData: bound }));
    const tdx = async () => published(intel);
    const issuer = await createHardwareIssuer(
      { amdChipKey: unused, amdAuthorities: unused, tdx },
      { files },
    );
    const evidence = await issuer?.issue(reportData, signal);
    const mr = '00'.repeat(48);
    const rtMrs: [string, string, string, string] = [mr, mr, mr, mr];
    const image = { mrTd: mr, rtMrs, xfam: '00'.repeat(8), tcbStatuses: ['UpToDate' as const] };
    const options = { clock, intelRoots: intel.roots };
    const verifier = createValidator({ hardware: 'required', tdx: [image] }, options);
    expect(evidence && (await verifier.validate(evidence, reportData, signal))).toMatchObject({
      isHardware: true,
    });
  });

  it('returns undefined on a server without attestation hardware', async () => {
    const sources = { amdChipKey: unused, amdAuthorities: unused, tdx: unused };
    const files = fakeTsm(undefined, echo);
    expect(await createHardwareIssuer(sources, { files })).toBeUndefined();
  });
});

describe('evidence of real hardware', needs('vectors'), () => {
  it("contains the kernel's quote unchanged, and fetches collateral for its platform", async () => {
    const quote = vector('dcap-qvl/tdx_quote');
    const asked: string[] = [];
    const issuer = await createHardwareIssuer(
      {
        amdChipKey: () => Promise.reject(new Error()),
        amdAuthorities: () => Promise.reject(new Error()),
        tdx: async (...of) => {
          asked.push(of.join(' '));
          return published(syntheticIntel());
        },
      },
      { files: fakeTsm('tdx_guest', () => quote) },
    );
    const evidence = await issuer?.issue(reportData, signal);
    const body = JSON.parse(Buffer.from(evidence?.bytes ?? []).toString()) as { quote: string };
    expect(Buffer.from(body.quote, 'base64').equals(quote)).toBe(true);
    expect(asked).toEqual(['platform b0c06f000000']);
  });
});

describe('certificateTable', () => {
  it("finds the host's keys, and skips entries that point outside the table", () => {
    const entry = (guid: string, from: number, length: number): Buffer => {
      const bytes = Buffer.alloc(24);
      bytes.write(guid, 'hex');
      bytes.writeUInt32LE(from, 16);
      bytes.writeUInt32LE(length, 20);
      return bytes;
    };
    const vcek = entry('63da758de6644564adc5f4b93be8accd', 72, 3);
    const vlek = entry('a8074bc2a25a483eaae639c045a0b8a1', 72, 4_000_000_000);
    const table = Buffer.concat([vcek, vlek, Buffer.alloc(24), Buffer.from('key')]);
    expect([...certificateTable(table)]).toEqual([['vcek', Buffer.from('key')]]);
    expect(certificateTable(Buffer.alloc(0)).size).toBe(0);
  });
});

describe('chooseIssuer', () => {
  const issuerOf = (type: string) => ({ type, issue: async () => ({ type, bytes: Buffer.of() }) });
  const typeOf = async (accepted: readonly string[] | undefined, hardware?: string) => {
    let probes = 0;
    const issuer = chooseIssuer(issuerOf('software'), async () => {
      probes++;
      return hardware === undefined ? undefined : issuerOf(hardware);
    });
    const { type } = await issuer.issue(reportData, signal, accepted);
    return [type, probes];
  };

  it('chooses hardware attestation if it is available and the manifest accepts it', async () => {
    expect(await typeOf(['software', 'tdx'], 'tdx')).toEqual(['tdx', 1]);
    expect(await typeOf(['sev'], 'tdx')).toEqual(['software', 1]);
    expect(await typeOf(['tdx'])).toEqual(['software', 1]);
    // Without a manifest that accepts any, nobody asks the kernel.
    expect(await typeOf(['software'], 'tdx')).toEqual(['software', 0]);
    expect(await typeOf(undefined, 'tdx')).toEqual(['software', 0]);
  });
});
