/**
 * Records how a package was built and published. The CLI does both in its own process, so every step
 * is inferred from the file in the repo. The file is only described here, not verified.
 */
import { readdirSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { jsonIn } from '../../machines/kernel/json.ts';
import { byteCount, counted } from '../../machines/kernel/quantities.ts';
import { parseSporeManifest, type SporeManifest } from '../../machines/workload/manifest.schema.ts';
import { MANIFEST_BYTES_MAX } from '../../machines/workload/spore-limits.ts';
import { FlowRecord, type FlowSource } from '../library/flows/flow-log.ts';
import { readStart } from './spore/file-identity.ts';
import { LOCAL_CRC_OFFSET, MANIFEST_OFFSET } from './spore/layout.ts';
import { keyId } from './spore/signing.ts';

const SUFFIX = '.spore';

/** The publish flows of one mesh. */
export class PublishFlows {
  readonly #tree: FlowSource;
  readonly #repo: string;
  /** The files that are in the repo and need no flow. */
  #known = new Set<string>();
  /** The files from before the mesh started. They get a flow when they are deployed. */
  readonly #earlier: Set<string>;

  constructor(tree: FlowSource, repo: string) {
    [this.#tree, this.#repo] = [tree, repo];
    this.#earlier = new Set((this.#known = this.#files()));
  }

  /** Records the packages that are new in the repo. */
  find(): void {
    const files = this.#files();
    const found = [...files.difference(this.#known)].map((file) => file.slice(0, -SUFFIX.length));
    this.#known = files;
    const timeOf = (digest: string): number => this.#stats(digest)?.mtimeMs ?? 0;
    for (const digest of found.toSorted((a, b) => timeOf(a) - timeOf(b))) this.#record(digest);
  }

  /** Makes sure that a package has its flow, and returns when it was written to the repo. */
  deployed(digest: string): number | undefined {
    if (this.#earlier.delete(digest + SUFFIX)) this.#record(digest);
    this.find();
    return this.#stats(digest)?.mtimeMs;
  }

  #stats = (digest: string) =>
    statSync(join(this.#repo, digest + SUFFIX), { throwIfNoEntry: false });

  #files(): Set<string> {
    try {
      return new Set(readdirSync(this.#repo).filter((file) => file.endsWith(SUFFIX)));
    } catch {
      // The repo is created with the first package, and reports its own errors when it is used.
      return this.#known;
    }
  }

  #record(digest: string): void {
    const [stats, manifest] = [this.#stats(digest), manifestOf(join(this.#repo, digest + SUFFIX))];
    if (stats === undefined || manifest === undefined) return;
    const { files = 1, binary_sha256, binary_size, created_at, public_key } = manifest.integrity;
    const [atMs, short] = [stats.mtimeMs, digest.slice(0, 12)];
    const flow = new FlowRecord(atMs)
      .open('publish', `Build and publish ${manifest.name} ${manifest.version}`)
      .declare(...['CLI', 'Spore', 'Repo'].map((name) => ({ id: name.toLowerCase(), name })));
    for (const [from, to, name, detail] of [
      ['cli', 'cli', 'Read manifest', `${counted(files, 'file')}, ${byteCount(binary_size)}`],
      ['cli', 'spore', 'Pack', `${manifest.name} ${manifest.version}`],
      ['spore', 'spore', 'Hash contents', binary_sha256.slice(0, 12)],
      ['spore', 'spore', 'Fill manifest', created_at],
      ['spore', 'spore', 'Sign', `key ${keyId(Buffer.from(public_key, 'base64')).slice(0, 12)}`],
      ['spore', 'cli', 'Spore file', `zip, ${byteCount(stats.size)}`],
      ['cli', 'repo', 'Put', manifest.name],
      ['repo', 'repo', 'Hash and store', `${short}….spore`],
      ['repo', 'cli', 'Digest', short],
    ] as const) {
      const isReply = to === 'cli' && from !== to;
      flow.step(this.#tree, {
        from,
        to,
        name,
        detail,
        atMs,
        isInferred: true,
        ...(isReply && { isReply }),
      });
    }
    flow.setOutcome('succeeded');
  }
}

/** The manifest is the first entry of the zip file, and is not compressed. */
function manifestOf(path: string): SporeManifest | undefined {
  try {
    const start = readStart(path, MANIFEST_OFFSET + MANIFEST_BYTES_MAX);
    const end = MANIFEST_OFFSET + start.readUInt32LE(LOCAL_CRC_OFFSET + 4);
    return parseSporeManifest(jsonIn(start.toString('utf8', MANIFEST_OFFSET, end)));
  } catch {
    // A damaged package gets no flow. Deploying it reports what is wrong.
    return undefined;
  }
}
