/** Stores uploaded recordings and streams them to browsers. */
import { randomUUID } from 'node:crypto';
import type { WebSocket } from 'ws';
import { inspectError } from '../errors.ts';
import { RECORDING_BYTES_MAX } from '../recording/bounds.ts';
import { readRecording } from '../recording/read-recording.ts';
import { Replay, type Moment } from '../recording/replay.ts';
import type { OpenedRecording } from '../ui/views.types.ts';
import type { ServerMessage, ClientMessage } from '../ui/wire.types.ts';
import type { Viewers } from './viewers.ts';
import { refuseFrame, write } from './websocket-router.ts';

/** The most recordings kept. Each can take about 200 MiB of memory. */
const RECORDINGS_MAX = 2;

export class Recordings {
  readonly #replays = new Map<string, Replay>();
  #default: Replay | undefined;
  #isReading = false;

  /** Loads the default recording, for a server that was started to replay it. */
  async loadDefault(text: string): Promise<void> {
    this.#default = new Replay(await readRecording(text));
  }

  /**
   * Reads a recording and stores it under a new id, evicting the oldest. Rejects with
   * MESH_ERR_INSPECT_BUSY while another is being read, or with the errors of `readRecording`.
   */
  async open(read: () => Promise<string>): Promise<OpenedRecording> {
    if (this.#isReading)
      throw inspectError('MESH_ERR_INSPECT_BUSY', 'Another recording is being read.');
    this.#isReading = true;
    try {
      return this.#add(new Replay(await readRecording(await read())));
    } finally {
      this.#isReading = false;
    }
  }

  #add(replay: Replay): OpenedRecording {
    const id = randomUUID();
    this.#replays.set(id, replay);
    for (const oldest of this.#replays.keys())
      if (this.#replays.size > RECORDINGS_MAX) this.#replays.delete(oldest);
    return { id, recording: replay.info };
  }

  /** Returns the recording with this id, or the default recording if no id is given. */
  get(id: string | null | undefined): Replay | undefined {
    return id === null || id === undefined ? this.#default : this.#replays.get(id);
  }
}

/** One browser's connection to a recording. */
export class ReplayViewer {
  readonly #replay: Replay;
  readonly #socket: WebSocket;
  readonly #moment: Moment;
  #cursor = 0;
  #watched: string | null = null;

  constructor(replay: Replay, socket: WebSocket, parse: Viewers['parse']) {
    this.#replay = replay;
    this.#socket = socket;
    this.#moment = replay.moment();
    socket.on('message', (data) => this.#onMessage(parse(socket, data)));
    // The close event that follows does the cleanup.
    socket.on('error', () => socket.terminate());
  }

  #onMessage(message: ClientMessage | undefined): void {
    if (message === undefined) return;
    switch (message.type) {
      case 'resume':
        this.#sendAll();
        return;
      case 'ping':
        write(this.#socket, JSON.stringify({ type: 'pong' }));
        return;
      case 'watch':
        this.#watched = message.path;
        this.#sendDetails();
        return;
      case 'at':
        this.#goTo(message.seq);
        return;
      case 'follow':
        if (message.view !== null) void this.#sendView(message.view);
        return;
      case 'pause':
      case 'send':
        refuseFrame(this.#socket, 'MESH_ERR_INSPECT_READ_ONLY', 'A recording is read-only.');
    }
  }

  /** Always sends the full state, because the browser may have been showing another source. */
  #sendAll(): void {
    this.#moment.goTo(null);
    this.#send({
      type: 'all',
      title: this.#replay.info.title,
      canSend: false,
      cursor: ++this.#cursor,
      actors: this.#moment.rows(),
      log: this.#replay.log,
      recording: this.#replay.info,
    });
  }

  #goTo(seq: number | null): void {
    const { actors, gone } = this.#moment.goTo(seq);
    const at = this.#moment.seq;
    this.#send({ type: 'delta', cursor: ++this.#cursor, actors, gone, log: [], at });
    this.#sendDetails();
  }

  #sendDetails(): void {
    const path = this.#watched;
    if (path === null) return;
    const details = this.#replay.detailsAt(this.#moment, path);
    this.#send(details ? { type: 'details', details } : { type: 'absent', path });
  }

  async #sendView(view: string): Promise<void> {
    const body = await this.#replay.reply({ what: 'view', view });
    this.#send({ type: 'view', view, body });
  }

  #send(message: ServerMessage): void {
    // A recording's log is sent as one large message, and only on request.
    write(this.#socket, JSON.stringify(message), RECORDING_BYTES_MAX);
  }
}
