/**
 * TDX quotes (Intel, "TDX DCAP Quoting Library API", appendix A.3: versions 4 and 5):
 *
 *     header    48 bytes: version 2, key type 2 (2: ECDSA P-256), TEE type 4 (0x81), reserved 4,
 *               QE vendor 16, user data 20
 *     body      version 4: TD report 1.0, 584 bytes
 *               version 5: type 2 (2: TD report 1.0, 3: TD report 1.5), size 4, report
 *     length    4 bytes, of the rest:
 *     signature 64 over header and body, attestation key 64, certification data (type 6, size 4):
 *               QE report 384, its signature 64, QE authentication data (size 2), certification
 *               data (type 5, size 4): PCK certificate chain in PEM, leaf first
 *
 * Bytes after the declared length are ignored: quote providers return whole buffers.
 */
import type { X509Certificate } from 'node:crypto';
import { evidenceReader, type Der, type DerReader } from '../../x509/der.ts';
import { ByteReader } from '../byte-reader.ts';

/** The size limit of a quote, including trailing padding. */
const QUOTE_BYTES_MAX = 32 * 1024;

const KEY_TYPE_ECDSA_P256 = 2;
const TEE_TYPE_TDX = 0x81;
const INTEL_QE_VENDOR = '939a7233f79c4ca9940a0db3957f0607';
const CERTIFICATION_QE_REPORT = 6;
const CERTIFICATION_PCK_CHAIN = 5;
const BODY_BYTES: Readonly<Record<number, number>> = { 2: 584, 3: 648 };
const PEM = /-----BEGIN CERTIFICATE-----[A-Za-z0-9+/=\s]{1,8192}?-----END CERTIFICATE-----/g;

/** The TDX module's report on a trust domain. Hex values are in lower case and in byte order. */
export interface TdReport {
  /** The security versions of the module and its underlying components. */
  readonly teeTcbSvn: Buffer;
  readonly mrSeam: string;
  readonly mrSignerSeam: string;
  readonly seamAttributes: string;
  readonly tdAttributes: string;
  readonly xfam: string;
  readonly mrTd: string;
  readonly mrConfigId: string;
  readonly rtMrs: readonly [string, string, string, string];
  readonly reportData: Buffer;
}

/** The SGX report on the quoting enclave. */
export interface QeReport {
  readonly miscSelect: Buffer;
  readonly attributes: Buffer;
  readonly mrSigner: string;
  readonly isvProdId: number;
  readonly isvSvn: number;
  readonly reportData: Buffer;
}

/** The parts of a quote. Do not trust them until the signatures are verified. */
export interface TdxQuote {
  readonly td: TdReport;
  readonly signed: Buffer;
  /** r ‖ s, 32 bytes each (IEEE P1363). */
  readonly signature: Buffer;
  /** x ‖ y. */
  readonly attestationKey: Buffer;
  readonly qe: QeReport;
  readonly qeSigned: Buffer;
  readonly qeSignature: Buffer;
  readonly qeAuthData: Buffer;
  /** PEM, leaf first. */
  readonly pckChain: readonly string[];
}

/** Parses a quote. Throws MESH_ERR_ATTEST_MALFORMED with the offset of the first error. */
export function parseTdxQuote(bytes: Uint8Array): TdxQuote {
  const reader: ByteReader = new ByteReader(bytes, 'a TDX quote');
  if (bytes.length > QUOTE_BYTES_MAX)
    reader.fail(`expected at most ${QUOTE_BYTES_MAX} bytes, got ${bytes.length}`);
  const version = readHeader(reader);
  const td = readTdReport(reader, version);
  const signed = Buffer.from(bytes.buffer, bytes.byteOffset, reader.offset);
  const declared = reader.u32();
  const rest: ByteReader = new ByteReader(reader.take(declared), "a TDX quote's signature");
  const signature = rest.take(64);
  const attestationKey = rest.take(64);
  expectCertification(rest, CERTIFICATION_QE_REPORT);
  const qeSigned = rest.take(384);
  const qeSignature = rest.take(64);
  const qeAuthData = rest.take(rest.u16());
  expectCertification(rest, CERTIFICATION_PCK_CHAIN);
  const pckChain = rest.take(rest.left).toString('latin1').match(PEM) ?? [];
  return {
    td,
    signed,
    signature,
    attestationKey,
    qe: readQeReport(qeSigned),
    qeSigned,
    qeSignature,
    qeAuthData,
    pckChain,
  };
}

function readHeader(reader: ByteReader): number {
  const version = reader.u16();
  if (version !== 4 && version !== 5) reader.fail(`unknown version ${version}`);
  const keyType = reader.u16();
  if (keyType !== KEY_TYPE_ECDSA_P256) reader.fail(`unknown key type ${keyType}`);
  const teeType = reader.u32();
  if (teeType !== TEE_TYPE_TDX) reader.fail(`TEE type ${teeType} is not TDX`);
  reader.take(4); // reserved, or the security versions of QE and PCE, which the PCK certifies
  const vendor = reader.hex(16);
  if (vendor !== INTEL_QE_VENDOR) reader.fail(`unknown quoting enclave vendor ${vendor}`);
  reader.take(20); // user data: an id that quote providers use
  return version;
}

function readTdReport(reader: ByteReader, version: number): TdReport {
  const type = version === 4 ? 2 : reader.u16();
  const due = BODY_BYTES[type] ?? reader.fail(`unknown body type ${type}`);
  const size = version === 4 ? due : reader.u32();
  if (size !== due) reader.fail(`expected ${due} bytes for body type ${type}, got ${size}`);
  const from = reader.offset;
  const head = {
    teeTcbSvn: reader.take(16),
    mrSeam: reader.hex(48),
    mrSignerSeam: reader.hex(48),
    seamAttributes: reader.hex(8),
    tdAttributes: reader.hex(8),
    xfam: reader.hex(8),
    mrTd: reader.hex(48),
    mrConfigId: reader.hex(48),
  };
  reader.take(96); // MROWNER and MROWNERCONFIG, which are not checked
  const report: TdReport = {
    ...head,
    rtMrs: [reader.hex(48), reader.hex(48), reader.hex(48), reader.hex(48)],
    reportData: reader.take(64),
  };
  reader.take(size - (reader.offset - from)); // version 1.5: a second TCB, the service domain
  return report;
}

/** Intel, "SGX Developer Reference", REPORTBODY. */
function readQeReport(bytes: Buffer): QeReport {
  return {
    miscSelect: bytes.subarray(16, 20),
    attributes: bytes.subarray(48, 64),
    mrSigner: bytes.subarray(128, 160).toString('hex'),
    isvProdId: bytes.readUInt16LE(256),
    isvSvn: bytes.readUInt16LE(258),
    reportData: bytes.subarray(320, 384),
  };
}

function expectCertification(reader: ByteReader, due: number): void {
  const type = reader.u16();
  if (type !== due) reader.fail(`expected certification data of type ${due}, got ${type}`);
  const size = reader.u32();
  if (size !== reader.left) reader.fail(`${size} bytes are declared, but ${reader.left} are left`);
}

/*
 * The extensions in which a PCK certificate describes the platform (Intel, "SGX PCK Certificate and
 * Certificate Revocation List Profile Specification", §1.3.5).
 */

const SGX = '1.2.840.113741.1.13.1';
const TCB = `${SGX}.2`;
const PCE_SVN = `${TCB}.17`;
const PCE_ID = `${SGX}.3`;
const FMSPC = `${SGX}.4`;
const COMPONENTS = 16;

/** The platform that a PCK certificate was issued for. */
export interface TdxPlatform {
  /** Family, model, stepping, platform, custom SKU: 12 lower-case hex digits. */
  readonly fmspc: string;
  readonly pceId: string;
  readonly pceSvn: number;
  /** 16 security versions. */
  readonly components: readonly number[];
}

/** Extracts the platform from a PCK certificate. Throws MESH_ERR_ATTEST_MALFORMED. */
export function tdxPlatformOf(certificate: X509Certificate): TdxPlatform {
  const der: DerReader = evidenceReader('a PCK certificate');
  const extension =
    der.extensions(certificate.raw).get(SGX) ?? der.fail('the SGX extension is missing');
  const facts = pairsOf(der, der.parse(extension));
  const tcb = pairsOf(der, facts.get(TCB));
  const components = Array.from({ length: COMPONENTS }, (_, at) =>
    der.integer(tcb.get(`${TCB}.${at + 1}`)),
  );
  return {
    fmspc: der.octets(facts.get(FMSPC)).toString('hex'),
    pceId: der.octets(facts.get(PCE_ID)).toString('hex'),
    pceSvn: der.integer(tcb.get(PCE_SVN)),
    components,
  };
}

/** SEQUENCE OF SEQUENCE { id OBJECT IDENTIFIER, value ANY }. */
const pairsOf = (der: DerReader, node: Der | undefined): ReadonlyMap<string, Der> =>
  new Map(
    der.children(node).map((pair) => {
      const [id, value] = der.children(pair);
      return [der.oid(id), value ?? der.fail('a field has no value')];
    }),
  );
