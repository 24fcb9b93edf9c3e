/**
 * `mesh receive [APP]`: the server side of file transfers over SSH. It adds packages to the
 * repository, keeps other files until the connection closes, and sends back files that a command
 * wrote.
 */
import { existsSync, readdirSync, statSync } from 'node:fs';
import { mkdir, open, rm } from 'node:fs/promises';
import { join } from 'node:path';
import { codeOf } from '../../../machines/kernel/coded-error.ts';
import { type Digest } from '../../../machines/kernel/ids.ts';
import { FOLDER_BYTES_MAX } from '../../../machines/workload/spore-limits.ts';
import { accessError } from '../../mesh/access/errors.ts';
import { authorize } from '../../mesh/access/authorize.ts';
import { activeUser } from '../../mesh/access/revocation.ts';
import { mayChange } from '../../mesh/access/permissions.ts';
import { trustSigner } from '../../mesh/access/signers.ts';
import { connectControl } from '../../mesh/control/client.ts';
import { writeFailure } from '../../system/durable.ts';
import { ensureHome, type HomePaths } from '../../system/home.ts';
import { VERSION } from '../../system/version.ts';
import { readUnverifiedManifest } from '../../workload/spore/pieces.ts';
import { RepoFolder } from '../../workload/spore/repo-folder.fs.ts';
import { removeLeftovers, tempName } from '../../workload/spore/repo-temp.fs.ts';
import { sizeLimits } from '../../workload/spore/verify.ts';
import { type Invocation, type Run } from '../command.ts';
import { restrictedUser } from '../../mesh/access/current-user.ts';
import { EXIT, exitCodeOf } from '../exit-code.ts';
import { byteCount } from '../../library/commands/output/format.ts';
import { retainedSettingsOf } from '../../deploy/database-presets.ts';
import { asCoded } from '../../library/commands/errors.ts';
import { withDeployContext } from '../worker-pool.ts';
import { publishReceived, trustFor } from '../../deploy/publish.ts';
import { assertDiskSpace, pushTooLarge, sizeOnDisk } from '../../deploy/push-limits.ts';
import { runningImage, runningManifest, servingFilesIn } from '../../deploy/running-image.ts';
import { Channel } from './channel.ts';
import { requestSchema, type ReceiveResponse, type PackageRequest } from './messages.ts';
import { receiveFile, sendFile, type Offer } from './transfer.ts';

/** How many earlier packages are searched for reusable pieces. */
const KNOWN_MAX = 8;
/** Half of what the channel allows for a message. */
const LISTING_BYTES_MAX = 512 * 1024;

/** Keeps the shortest paths, which also stand for their folders. */
function withinMessage(paths: readonly string[]): string[] {
  let bytes = 0;
  return paths
    .toSorted((a, b) => a.length - b.length)
    .filter((path) => (bytes += Buffer.byteLength(JSON.stringify(path)) + 1) <= LISTING_BYTES_MAX);
}

export const run: Run = async (invocation) => {
  // For a non-root user, reading `home` reruns the command as root in a child process. That must
  // happen before anything is sent.
  const [home] = await Promise.allSettled([(async () => invocation.home)()]);
  using channel = new Channel(process.stdin, process.stdout, { peer: 'the client' });
  channel.greet();
  let files: ReceivedFiles | undefined;
  try {
    if (home.status === 'rejected') throw home.reason;
    files = new ReceivedFiles(invocation, channel);
    const app = invocation.args['app'];
    const user = restrictedUser();
    if (user !== undefined && (app === undefined || !mayChange(user, app)))
      throw accessError(
        'MESH_ERR_ACCESS_REFUSED',
        `${user.name} may not deploy ${app ?? 'all apps'}.`,
      );
    const limits = await connectControl(home.value)
      .info()
      .then((info) => info.limits)
      .catch((error: unknown) => {
        if (codeOf(error) === 'MESH_ERR_CONTROL_UNREACHABLE') return null;
        throw error;
      });
    // On multiple servers, the app may run on another CPU.
    const arch = existsSync(ensureHome(home.value).server) ? {} : { arch: process.arch };
    const image =
      limits && app ? await runningImage(connectControl(home.value), home.value, app) : undefined;
    const running = limits && app && runningManifest(connectControl(home.value), home.value, app);
    const imageInfo = {
      image,
      kept: running ? retainedSettingsOf(await running) : undefined,
      imageArch: process.arch,
    };
    const serving = limits && app && servingFilesIn(connectControl(home.value), home.value, app);
    await channel.send({
      version: VERSION,
      // Without this, a client of 0.6.0 refuses `mesh apply --plan`.
      takesPreviews: true,
      limits,
      ...arch,
      ...imageInfo,
      ...(serving && { files: withinMessage(await serving) }),
      ...files.lastPrograms(),
    });
    while (await files.handleRequest());
    return EXIT.ok;
  } catch (error) {
    // The client prints the error. If it has disconnected, the error cannot be reported.
    await channel.send({ error: asCoded(error).toJSON() }).catch(() => undefined);
    return exitCodeOf(error);
  } finally {
    await files?.remove();
  }
};

class ReceivedFiles {
  readonly #paths: HomePaths;
  readonly #invocation: Invocation;
  readonly #channel: Channel;
  /** Created when the first file is stored. If this process is killed, a later run removes it. */
  readonly #folder: string;

  constructor(invocation: Invocation, channel: Channel) {
    this.#paths = ensureHome(invocation.home);
    this.#invocation = invocation;
    this.#channel = channel;
    this.#folder = join(this.#paths.repo, tempName());
  }

  lastPrograms(): { readonly programs?: string } {
    const [last] = this.#knownPackages();
    const programs =
      last === undefined ? undefined : readUnverifiedManifest(last)?.runtime?.env?.PATH;
    return typeof programs === 'string' ? { programs } : {};
  }

  /** Returns false when the client has closed the connection. */
  async handleRequest(): Promise<boolean> {
    const request = await this.#channel.receive(requestSchema);
    if (request === undefined) return false;
    const user = restrictedUser();
    // Restricted users may only store packages, and cannot find out which files exist on the
    // server.
    if (user !== undefined && request.do !== 'package' && request.do !== 'look')
      throw accessError('MESH_ERR_ACCESS_REFUSED', `${user.name} may only send packages.`);
    switch (request.do) {
      case 'package':
        await this.#channel.send(await this.#receivePackage(request));
        break;
      case 'file': {
        const path = await this.#reservePath(request.name);
        const isWhole = await this.#receive(request.offer, path);
        await this.#channel.send({ state: isWhole ? 'done' : 'damaged', path });
        break;
      }
      case 'place':
        await this.#channel.send({ state: 'done', path: await this.#reservePath(request.name) });
        break;
      case 'fetch':
        await sendFile(this.#channel, join(this.#folder, request.name), {
          isWhole: true,
          offer: async (offer) => {
            await this.#channel.send(offer);
            return true;
          },
          onProgress: () => undefined,
        });
        break;
      case 'look':
        await this.#channel.send({
          state: 'done',
          exists: user === undefined && existsSync(request.path),
        });
    }
    return true;
  }

  async remove(): Promise<void> {
    await rm(this.#folder, { recursive: true, force: true });
  }

  async #reservePath(name: string): Promise<string> {
    await mkdir(this.#folder, { recursive: true, mode: 0o700 });
    return join(this.#folder, name);
  }

  async #receivePackage({ signer, ownPath, offer }: PackageRequest): Promise<ReceiveResponse> {
    const { home, out, args } = this.#invocation;
    const app = args['app'];
    const digest = offer.digest as Digest;
    const stored = join(this.#paths.repo, `${digest}.spore`);
    const temp = join(this.#paths.repo, tempName());
    if (offer.bytes > sizeLimits({}).sporeBytesMax)
      throw pushTooLarge(`The package (${byteCount(offer.bytes)})`, byteCount(FOLDER_BYTES_MAX));
    try {
      const isStored = new RepoFolder(this.#paths.repo).protect(digest);
      if (!isStored && !(await this.#receive(offer, temp))) return { state: 'damaged' };
      const file = isStored ? stored : temp;
      const user = restrictedUser();
      if (user !== undefined && readUnverifiedManifest(file)?.name !== app)
        throw accessError(
          'MESH_ERR_ACCESS_REFUSED',
          `This package does not belong to ${app ?? 'an app'}.`,
        );
      if (!isStored) this.#assertFits(file, offer.bytes);
      const trust = async (publicKey: Uint8Array): Promise<void> =>
        user === undefined
          ? trustFor(home, app ?? '', { publicKey, signer: signer ?? '' })
          : trustSigner(home, user.name, publicKey, app ?? null, (users) =>
              authorize(activeUser(users, user), 'run', { app: app ?? '' }),
            );
      const by = signer === null || app === undefined ? {} : { trustSigner: trust };
      const what = { file, digest, app, ownPath, ...by };
      const { programs } = await withDeployContext({ home, out }, (context) =>
        publishReceived(context, what),
      );
      const atMs = Date.now();
      const found = programs === undefined ? {} : { programs };
      return { state: 'done', digest, path: stored, atMs, ...found };
    } finally {
      await rm(temp, { force: true });
    }
  }

  /**
   * Checks the sizes in the manifest before anything is unpacked. Verification later rejects a
   * package that is larger than its manifest says.
   */
  #assertFits(file: string, packedBytes: number): void {
    const { binary_size: size, files } = readUnverifiedManifest(file)?.integrity ?? {};
    const bytes = Number(size) || 0;
    if (bytes > FOLDER_BYTES_MAX)
      throw pushTooLarge(`The unpacked package (${byteCount(bytes)})`, byteCount(FOLDER_BYTES_MAX));
    // The package is copied while it is verified.
    assertDiskSpace('The package', packedBytes, this.#paths.repo);
    assertDiskSpace(
      'The unpacked package',
      sizeOnDisk(bytes, Number(files) || 0),
      this.#paths.instances,
    );
  }

  /** Receives a file and returns whether it matches the offer. */
  async #receive(offer: Offer, path: string): Promise<boolean> {
    const { repo } = this.#paths;
    await mkdir(repo, { recursive: true, mode: 0o700 });
    removeLeftovers(repo);
    assertDiskSpace('The upload', offer.bytes, repo);
    try {
      await using out = await open(path, 'wx+', 0o600);
      await this.#channel.send({ state: 'wanted' });
      return await receiveFile(this.#channel, offer, { out, known: this.#knownPackages() });
    } catch (error) {
      throw codeOf(error)?.startsWith('MESH_ERR_') === true
        ? error
        : writeFailure(`Storing in ${repo}`, error);
    }
  }

  /**
   * The app's packages, newest first. Other apps' packages are excluded, so that a client cannot
   * probe their contents.
   */
  #knownPackages(): readonly string[] {
    const { repo } = this.#paths;
    const app = this.#invocation.args['app'];
    if (!existsSync(repo)) return [];
    return readdirSync(repo)
      .filter((name) => name.endsWith('.spore'))
      .map((name) => join(repo, name))
      .map((path) => ({ path, storedMs: statSync(path, { throwIfNoEntry: false })?.mtimeMs ?? 0 }))
      .toSorted((a, b) => b.storedMs - a.storedMs)
      .filter(({ path }) => readUnverifiedManifest(path)?.name === app)
      .slice(0, KNOWN_MAX)
      .map(({ path }) => path);
  }
}
