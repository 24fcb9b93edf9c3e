/**
 * Downloads attestation collateral from AMD and Intel: revocation lists, certificates and TCB ratings. Documents
 * are cached on disk and refreshed at most daily, so a vendor outage does not block attestation. For an offline
 * server, copy the files in. Every document is signed by the vendor and verified when it is used.
 *
 *     amd-PRODUCT.crl           revocation list of AMD's root, DER
 *     amd-KIND-PRODUCT.pem      AMD's intermediate and root for VCEKs or VLEKs
 *     amd-vcek-ID.der           the certificate of one chip at one firmware
 *     tdx-CA-FMSPC.json         collateral of one kind of Intel platform (`collateral.schema.ts`)
 */
import { hash } from 'node:crypto';
import { mkdirSync } from 'node:fs';
import { readFile, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { attestError } from '../../../machines/coordinator/attest-errors.ts';
import type { SnpProduct, SnpTcb } from '../../../machines/coordinator/evidence.ts';
import { codeOf, errorMessage } from '../../../machines/kernel/coded-error.ts';
import type { Clock } from '../../../machines/kernel/clock.ts';
import { writeFileAtomic } from '../../system/durable.ts';
import type { CollateralState } from '../coordinator-view.ts';
import { tdxCollateralSchema, type TdxCollateral } from './tdx/collateral.schema.ts';

/** The Intel CA that certified a platform. */
export type PckAuthority = 'processor' | 'platform';

/** A source of vendor documents. Each method rejects with MESH_ERR_ATTEST_COLLATERAL. */
export interface Collateral {
  /** Returns the revocation list as DER. */
  amdRevocationList(product: SnpProduct): Promise<Uint8Array>;
  /** Returns the intermediate and then the root, as PEM. */
  amdAuthorities(kind: 'vcek' | 'vlek', product: SnpProduct): Promise<string>;
  /** Returns the chip's VCEK certificate as DER. */
  amdChipKey(product: SnpProduct, chipId: string, tcb: SnpTcb): Promise<Uint8Array>;
  tdx(authority: PckAuthority, fmspc: string): Promise<TdxCollateral>;
  /** Returns the state of each document requested since startup. */
  states(): readonly CollateralState[];
}

export interface CollateralOptions {
  /** The cache directory. It is created on the first write. */
  readonly folder: string;
  readonly clock: Pick<Clock, 'now'>;
  /** If false, only cached files are used. Default: true. */
  readonly isOnline?: boolean;
  readonly fetch?: typeof fetch;
  /** Base URLs to download from. Default: the vendors' own services. */
  readonly services?: Partial<typeof SERVICES>;
}

const SERVICES = {
  amd: 'https://kdsintf.amd.com',
  intel: 'https://api.trustedservices.intel.com',
  intelRoots: 'https://certificates.trustedservices.intel.com',
};

/** The age at which a document is refreshed. AMD and Intel publish new ones every few weeks. */
export const REFRESH_MS = 24 * 3_600_000;
/** The minimum delay before a failed download is retried. */
export const RETRY_MS = 5 * 60_000;
const FETCH_TIMEOUT_MS = 5_000;
const BYTES_MAX = 512 * 1024;

/** Creates the source. Documents are read and downloaded only on demand. */
export function createCollateral(options: CollateralOptions): Collateral {
  const { amd, intel, intelRoots } = { ...SERVICES, ...options.services };
  const cache = new DocumentCache(options);
  const get = async (url: string) => (await download(url, options.fetch ?? fetch)).bytes;
  return {
    states: () => cache.states(),
    amdRevocationList: (product) =>
      cache.read(`amd-${product}.crl`, () => get(`${amd}/vcek/v1/${product}/crl`)),
    amdAuthorities: async (kind, product) => {
      const name = `amd-${kind}-${product}.pem`;
      const pem = await cache.read(name, () => get(`${amd}/${kind}/v1/${product}/cert_chain`));
      return Buffer.from(pem).toString('latin1');
    },
    amdChipKey: (product, chipId, tcb) => {
      const query = tcbQuery(tcb, product);
      const id = hash('sha256', `${product}/${chipId}?${query}`);
      const hardwareId = product === 'Turin' ? chipId.slice(0, 16) : chipId;
      const url = `${amd}/vcek/v1/${product}/${hardwareId}?${query}`;
      return cache.read(
        `amd-vcek-${id.slice(0, 32)}.der`,
        () => get(url),
        Number.POSITIVE_INFINITY,
      );
    },
    tdx: async (authority, fmspc) => {
      const name = `tdx-${authority}-${fmspc}.json`;
      const fetchAll = () =>
        fetchTdx({ intel, intelRoots, authority, fmspc }, options.fetch ?? fetch);
      const text = Buffer.from(await cache.read(name, fetchAll)).toString('utf8');
      return parseTdx(name, text);
    },
  };
}

/** Encodes security versions as query parameters. See AMD 57230, "VCEK Endpoint". */
const tcbQuery = (tcb: SnpTcb, product: SnpProduct): string =>
  new URLSearchParams({
    blSPL: String(tcb.bootloader),
    teeSPL: String(tcb.tee),
    snpSPL: String(tcb.snp),
    ucodeSPL: String(tcb.microcode),
    ...(product === 'Turin' && { fmcSPL: String(tcb.fmc) }),
  }).toString();

function parseTdx(name: string, text: string): TdxCollateral {
  try {
    return tdxCollateralSchema.parse(JSON.parse(text));
  } catch (cause) {
    const found = `The collateral file ${name} is malformed.`;
    throw attestError('MESH_ERR_ATTEST_COLLATERAL', found, { cause });
  }
}

/** An on-disk cache of downloaded documents. */
class DocumentCache {
  readonly #options: CollateralOptions;
  readonly #states = new Map<string, CollateralState & { readonly triedAtMs: number }>();
  readonly #inFlight = new Map<string, Promise<Uint8Array>>();

  constructor(options: CollateralOptions) {
    this.#options = options;
  }

  states(): readonly CollateralState[] {
    return [...this.#states.values()].map(({ name, fetchedAtMs, failure }) => ({
      name,
      fetchedAtMs,
      failure,
    }));
  }

  /** Returns the newest available version. Concurrent callers share one download. */
  read(
    name: string,
    fetchNew: () => Promise<Uint8Array>,
    refreshMs = REFRESH_MS,
  ): Promise<Uint8Array> {
    const known = this.#inFlight.get(name);
    if (known !== undefined) return known;
    const reading = this.#read(name, fetchNew, refreshMs).finally(() =>
      this.#inFlight.delete(name),
    );
    this.#inFlight.set(name, reading);
    return reading;
  }

  async #read(name: string, fetchNew: () => Promise<Uint8Array>, refreshMs: number) {
    const { folder, clock, isOnline = true } = this.#options;
    const path = join(folder, name);
    const nowMs = clock.now();
    const cached = await readCached(path);
    const state = this.#states.get(name);
    const isFresh = cached !== undefined && nowMs - cached.atMs < refreshMs;
    const isTried =
      state !== undefined && state.failure !== null && nowMs - state.triedAtMs < RETRY_MS;
    let failure = isFresh ? null : (state?.failure ?? null);
    if (!isFresh && isOnline && !isTried)
      try {
        const bytes = await fetchNew();
        mkdirSync(folder, { recursive: true, mode: 0o700 });
        await writeFileAtomic(path, bytes);
        this.#states.set(name, { name, fetchedAtMs: nowMs, failure: null, triedAtMs: nowMs });
        return bytes;
      } catch (error) {
        failure = errorMessage(error);
      }
    const triedAtMs = isTried ? state.triedAtMs : nowMs;
    this.#states.set(name, { name, fetchedAtMs: cached?.atMs ?? null, failure, triedAtMs });
    if (cached !== undefined) return cached.bytes;
    throw attestError(
      'MESH_ERR_ATTEST_COLLATERAL',
      `The collateral file ${name} is not cached and could not be downloaded: ${failure ?? 'downloads are disabled'}.`,
      { hint: `Allow the connection to the vendor, or copy the file to ${path}` },
    );
  }
}

async function readCached(path: string) {
  try {
    const { mtimeMs } = await stat(path);
    return { bytes: new Uint8Array(await readFile(path)), atMs: mtimeMs };
  } catch (error) {
    if (codeOf(error) === 'ENOENT') return undefined;
    throw error;
  }
}

async function download(url: string, get: typeof fetch) {
  const response = await get(url, {
    signal: AbortSignal.timeout(FETCH_TIMEOUT_MS),
    redirect: 'error',
  });
  if (!response.ok) throw new Error(`${url} returned status ${response.status}`);
  const pieces: Uint8Array[] = [];
  let length = 0;
  for await (const piece of response.body ?? []) {
    length += piece.length;
    if (length > BYTES_MAX) throw new Error(`${url} returned more than ${BYTES_MAX} bytes`);
    pieces.push(piece);
  }
  return { bytes: new Uint8Array(Buffer.concat(pieces)), headers: response.headers };
}

interface TdxSource {
  readonly intel: string;
  readonly intelRoots: string;
  readonly authority: PckAuthority;
  readonly fmspc: string;
}

/** Intel, "API Documentation: Trusted Services", PCS v4. */
async function fetchTdx({ intel, intelRoots, authority, fmspc }: TdxSource, get: typeof fetch) {
  const [tcb, qe, pckCrl, rootCrl] = await Promise.all([
    download(`${intel}/tdx/certification/v4/tcb?fmspc=${fmspc}`, get),
    download(`${intel}/tdx/certification/v4/qe/identity`, get),
    download(`${intel}/sgx/certification/v4/pckcrl?ca=${authority}&encoding=der`, get),
    download(`${intelRoots}/IntelSGXRootCA.der`, get),
  ]);
  const tcbInfo = signedDocument(tcb.bytes, 'tcbInfo');
  const qeIdentity = signedDocument(qe.bytes, 'enclaveIdentity');
  const signerChain = decodeURIComponent(tcb.headers.get('TCB-Info-Issuer-Chain') ?? '');
  const collateral: TdxCollateral = {
    tcbInfo: tcbInfo.text,
    tcbInfoSignature: tcbInfo.signature,
    qeIdentity: qeIdentity.text,
    qeIdentitySignature: qeIdentity.signature,
    signerChain,
    pckCrl: Buffer.from(pckCrl.bytes).toString('base64'),
    rootCrl: Buffer.from(rootCrl.bytes).toString('base64'),
  };
  return new TextEncoder().encode(JSON.stringify(tdxCollateralSchema.parse(collateral)));
}

/** Splits `{"FIELD":{…},"signature":"…"}`. The signature covers the exact text of the field. */
export function signedDocument(response: Uint8Array, field: string) {
  const text = Buffer.from(response).toString('utf8').trim();
  const start = `{"${field}":`;
  const end = text.lastIndexOf(',"signature":"');
  const signature = /^,"signature":"([0-9a-fA-F]{128})"\}$/.exec(text.slice(end))?.[1];
  if (!text.startsWith(start) || end < 0 || signature === undefined)
    throw new Error(`Intel's response is not a signed ${field}`);
  return { text: text.slice(start.length, end), signature };
}
