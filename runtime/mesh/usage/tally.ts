/**
 * A tally is an app's traffic and resource usage over a period, in a form that can be summed across
 * periods and servers.
 */
import { crc32 } from 'node:zlib';
import { AppCounters, type AppCountersSnapshot } from '../../edge/telemetry.ts';
import type { Period } from '../../dashboard/ui/views.types.ts';
import { percentileOf } from '../../dashboard/views/app-usage.ts';

const NO_COUNTS = {
  /** How long the mesh observed the app. */
  measuredMs: 0,
  requests: 0,
  clientErrors: 0,
  errors: 0,
  bytesOut: 0,
  pages: 0,
  restarts: 0,
  cpuMs: 0,
  memoryByteSeconds: 0,
};
type Counts = Readonly<typeof NO_COUNTS>;

/** A tally as plain JSON. */
export interface Tally extends Counts {
  /** The request count in each of the edge's latency buckets. */
  readonly latency: readonly number[];
  /** The smallest visitor hashes, in ascending order. */
  readonly visitors: readonly number[];
}

export const EMPTY: Tally = { ...NO_COUNTS, latency: [], visitors: [] };

const COUNTS = Object.keys(NO_COUNTS) as readonly (keyof Counts)[];
const NO_REQUESTS = new AppCounters().snapshot();

/**
 * Below this number, visitors are counted exactly. Above it, the count is estimated from the
 * largest kept hash (k minimum values), with a standard error of 3 %.
 */
const HASHES_MAX = 1_024;

function smallest(hashes: readonly number[]): number[] {
  const kept: number[] = [];
  for (const hash of Uint32Array.from(hashes).sort())
    if (hash !== kept.at(-1) && kept.push(hash) === HASHES_MAX) break;
  return kept;
}

const visitorsIn = (hashes: readonly number[]): number =>
  hashes.length < HASHES_MAX
    ? hashes.length
    : Math.round(((HASHES_MAX - 1) * 2 ** 32) / (hashes.at(-1) ?? 1));

/** A partial tally. Omitted fields count as zero. */
export type Addend = Partial<Omit<Tally, 'visitors'>> & { readonly visitors?: Iterable<number> };

/** Sums the tallies of several periods. */
export function sumOf(tallies: readonly Addend[]): Tally {
  const counts = { ...NO_COUNTS };
  const latency: number[] = [];
  let visitors: number[] = [];
  let limit = Infinity;
  for (const one of tallies) {
    for (const name of COUNTS) counts[name] += one[name] ?? 0;
    one.latency?.forEach((count, at) => (latency[at] = (latency[at] ?? 0) + count));
    for (const hash of one.visitors ?? []) if (hash < limit) visitors.push(hash);
    if (visitors.length < 2 * HASHES_MAX) continue;
    visitors = smallest(visitors);
    limit = visitors[HASHES_MAX - 1] ?? Infinity;
  }
  return { ...counts, latency, visitors: smallest(visitors) };
}

/** Combines the tallies of two servers for the same period. */
export const combine = (a: Tally, b: Tally): Tally => ({
  ...sumOf([a, b]),
  measuredMs: Math.max(a.measuredMs, b.measuredMs),
});

/** The edge's counts since `before`. A counter that went down has been reset. */
export function trafficSince(
  before: AppCountersSnapshot | undefined,
  now: AppCountersSnapshot,
): Partial<Tally> {
  const old = before === undefined || before.requests > now.requests ? NO_REQUESTS : before;
  return {
    requests: now.requests - old.requests,
    clientErrors: now.byClass['4xx'] - old.byClass['4xx'],
    errors: now.byClass['5xx'] - old.byClass['5xx'],
    bytesOut: Math.max(0, now.bytesOut - old.bytesOut),
    latency: now.latency.counts.map((count, at) => count - (old.latency.counts[at] ?? 0)),
  };
}

/**
 * Extracts the client, method, path and user agent from an access log line. Parsing it as JSON
 * would cost a tenth of a request's time. Quotes in client input are escaped, so a client cannot
 * forge a field.
 */
const REQUEST =
  /"client_ip":"([^"]*)","proto":"[^"]*","method":"([^"]*)","host":"[^"]*","uri":"([^"?]*)(?=["?]).*?"[,}](?:"headers":\{"User-Agent":\["(.*?)"\][,}])?/y;
/** Matches the end of the log line of a complete, successful request. */
const SUCCESS = /"status":(?:2\d\d|304)\}/y;
const SUCCESS_CHARS = '"status":200}'.length;
/** Matches a path that ends in a non-document file, such as an image or a script. */
const ASSET = /\.(?!(?:x?html?|php)$)[a-z][a-z0-9]{0,10}$/i;

/** Mixes the bits of a CRC, because similar strings have similar checksums. */
function hashOf(text: string): number {
  let hash = crc32(text);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85eb_ca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2_ae35);
  return (hash ^ (hash >>> 16)) >>> 0;
}

/** Counts page views and visitors in access log lines. */
export function visitsIn(lines: string): Pick<Tally, 'pages' | 'visitors'> {
  const hashes: number[] = [];
  let pages = 0;
  let [lastClient, lastAgent] = ['', ''];
  for (let from = 0, end; (end = lines.indexOf('\n', from)) > from; from = end + 1) {
    SUCCESS.lastIndex = end - SUCCESS_CHARS;
    if (!SUCCESS.test(lines)) continue;
    REQUEST.lastIndex = lines.indexOf('"client_ip"', from);
    const found = REQUEST.exec(lines);
    // Skip automated checks, such as ACME validation and load balancer probes.
    if (found === null || found[3]?.startsWith('/.well-known/')) continue;
    const [client = '', agent = ''] = [found[1], found[4]];
    if (found[2] === 'GET' && !ASSET.test(found[3] ?? '')) pages++;
    if (client !== lastClient || agent !== lastAgent) hashes.push(hashOf(`${client} ${agent}`));
    lastClient = client;
    lastAgent = agent;
  }
  return { pages, visitors: smallest(hashes) };
}

/** Converts a tally into the figures shown to users. */
export function periodOf(fromMs: number, tally: Tally): Period {
  const { measuredMs, requests, clientErrors, errors, bytesOut, pages, restarts } = tally;
  const hasRun = measuredMs > 0 && tally.memoryByteSeconds > 0;
  return {
    fromMs,
    measuredMs,
    visitors: visitorsIn(tally.visitors),
    pages,
    requests,
    clientErrors,
    errors,
    bytesOut,
    p95Ms: percentileOf(NO_REQUESTS.latency.boundsMs, tally.latency),
    cpuPercent: hasRun ? (100 * tally.cpuMs) / measuredMs : null,
    memoryBytes: hasRun ? Math.round((1_000 * tally.memoryByteSeconds) / measuredMs) : null,
    restarts,
  };
}
