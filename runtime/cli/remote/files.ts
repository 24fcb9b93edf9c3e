/** The client of `mesh receive`, which gives access to files on a server. */
import { open } from 'node:fs/promises';
import { basename } from 'node:path';
import { type z } from 'zod';
import { shellWord } from '../../../machines/kernel/shell-word.ts';
import { CodedError, codeOf } from '../../../machines/kernel/coded-error.ts';
import { writeAtomically } from '../../system/durable.ts';
import { OLDEST_RELEASE, isTooOld } from '../../system/oldest-release.ts';
import { controlError } from '../../system/socket/errors.ts';
import { VERSION } from '../../system/version.ts';
import { cliError } from '../errors.ts';
import { createByteProgress } from '../output/progress.ts';
import { asCoded } from '../../library/commands/errors.ts';
import type { Output } from '../../library/commands/output/output.ts';
import { Channel } from './channel.ts';
import { responseSchema, helloSchema, type ReceiveResponse } from './messages.ts';
import { meshCommand, outputOf, startSsh, type SshRun } from './ssh.ts';
import { offerSchema, receiveFile, sendFile, type Offer } from './transfer.ts';

/** Matches the temporary path of a file on the server while it is being verified. */
const TEMP_PATH = /(?<!\S)\S*\/\.put-[\w.-]+\.tmp/g;

export class RemoteFiles implements AsyncDisposable {
  readonly hello: z.infer<typeof helloSchema>;
  readonly #out: Output;
  readonly #channel: Channel;
  readonly #run: SshRun;

  private constructor(
    out: Output,
    channel: Channel,
    run: SshRun,
    hello: z.infer<typeof helloSchema>,
  ) {
    this.#out = out;
    this.#channel = channel;
    this.#run = run;
    this.hello = hello;
  }

  /**
   * `app` is the app that the files are for. Throws MESH_ERR_CLI_HOST, MESH_ERR_CONTROL_TOO_OLD,
   * or an error sent by the server.
   */
  static async connect(out: Output, host: string, app?: string): Promise<RemoteFiles> {
    const command = meshCommand(['receive', ...(app === undefined ? [] : [app])]);
    const run = await startSsh(host, command, { stdio: ['pipe', 'pipe'], buffersStderr: true });
    const { stdout, stdin } = run.child;
    if (stdout === null || stdin === null) throw new Error('ssh has no streams.');
    const channel = new Channel(stdout, stdin, { peer: host });
    try {
      await channel.awaitGreeting();
    } catch (error) {
      channel[Symbol.dispose]();
      // An ssh failure takes precedence over the missing greeting.
      await run.ended;
      if (codeOf(error) === 'MESH_ERR_CLI_TRANSFER') {
        await refuseOldServer(host);
        run.flushStderr();
      }
      throw error;
    }
    run.flushStderr();
    const hello = await channel.receive(helloSchema);
    if (hello === undefined) throw closedError();
    if (isTooOld(hello.version)) {
      channel[Symbol.dispose]();
      throw oldServerError(host, hello.version);
    }
    if (hello.version !== VERSION)
      out.note(
        `${host} has mesh ${hello.version}, but the local version is ${VERSION}. To install it on the server, run: mesh --host ${shellWord(host)} setup`,
      );
    return new RemoteFiles(out, channel, run, hello);
  }

  get sentBytes(): number {
    return this.#channel.sentBytes;
  }

  /** Publishes a package on the server. See `requestSchema` for `signer`. */
  async publish(
    path: string,
    { name, ...signing }: { name: string; signer: string | null; ownPath: string | null },
  ): Promise<ReceiveResponse> {
    try {
      return await this.#put(name, path, (offer) => ({ do: 'package', ...signing, offer }));
    } catch (error) {
      const { message, ...rest } = asCoded(error).toJSON();
      const found = message.replace(TEMP_PATH, name);
      // Transfer errors already name the server.
      if (rest.code === 'MESH_ERR_CLI_TRANSFER') throw error;
      throw CodedError.fromJSON({ ...rest, message: `On ${this.#channel.peer}: ${found}` });
    }
  }

  /** Uploads a file and returns its remote path, which is valid until this connection closes. */
  async upload(path: string): Promise<string> {
    const name = basename(path);
    const response = await this.#put(name, path, (offer) => ({ do: 'file', name, offer }));
    return response.path ?? '';
  }

  /** Returns a remote path for a command to write a file to. Download the file with `fetch`. */
  async reservePath(name: string): Promise<string> {
    return (await this.#request({ do: 'place', name })).path ?? '';
  }

  /** Downloads the file that a command wrote to a path from `reservePath`. */
  async fetch(name: string, path: string): Promise<void> {
    await this.#channel.send({ do: 'fetch', name });
    const offer = await this.#channel.receive(offerSchema);
    if (offer === undefined) throw closedError();
    const write = async (_: unknown, temp: string): Promise<void> => {
      await using out = await open(temp, 'r+');
      if (!(await receiveFile(this.#channel, offer, { out, known: [] }))) throw closedError();
    };
    await writeAtomically(path, write, { mode: 0o600 });
  }

  /** Whether the file exists on the server. */
  async has(path: string): Promise<boolean> {
    return (await this.#request({ do: 'look', path })).exists === true;
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#channel[Symbol.dispose]();
    // Wait for the receiver to delete the uploaded files. The work is done, so its exit status does
    // not matter.
    await this.#run.ended.catch(() => undefined);
  }

  async #put(
    name: string,
    path: string,
    request: (offer: Offer) => object,
  ): Promise<ReceiveResponse> {
    const progress = createByteProgress(this.#out, `Sending ${name}`);
    try {
      for (const isWhole of [false, true]) {
        let response: ReceiveResponse | undefined;
        await sendFile(this.#channel, path, {
          isWhole,
          offer: async (offer) => {
            response = await this.#request(request(offer));
            return response.state === 'wanted';
          },
          onProgress: progress.onProgress,
        });
        if (response?.state === 'wanted') response = await this.#readResponse();
        if (response?.state === 'done') return response;
      }
    } catch (error) {
      if (codeOf(error) !== 'MESH_ERR_CLI_TRANSFER') throw error;
      // The server may have sent the reason why it stopped reading, such as a full disk.
      for (;;) if ((await this.#channel.skip()) === undefined) throw error;
    } finally {
      progress.end();
    }
    throw cliError('MESH_ERR_CLI_TRANSFER', `${name} was corrupted in transit twice.`);
  }

  async #request(request: object): Promise<ReceiveResponse> {
    await this.#channel.send(request);
    return this.#readResponse();
  }

  async #readResponse(): Promise<ReceiveResponse> {
    const response = await this.#channel.receive(responseSchema);
    if (response === undefined) throw closedError();
    return response;
  }
}

const closedError = () => cliError('MESH_ERR_CLI_TRANSFER', 'The server closed the connection.');

const oldServerError = (host: string, version: string) =>
  controlError(
    'MESH_ERR_CONTROL_TOO_OLD',
    `${host} has mesh ${version}, but this version needs ${OLDEST_RELEASE} or newer.`,
    {
      hint: `Upgrade the server to ${OLDEST_RELEASE} first. Or stop its mesh, and run: mesh --host ${shellWord(host)} setup`,
    },
  );

/** For a command that failed before the server could report its version. Throws MESH_ERR_CONTROL_TOO_OLD. */
export async function refuseOldServer(host: string): Promise<void> {
  const { output } = await outputOf(host, meshCommand(['--version']));
  const version = output.trim().split('\n').at(-1) ?? '';
  if (isTooOld(version)) throw oldServerError(host, version);
}
