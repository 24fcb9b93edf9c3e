import type { Tree } from '../../supervisor/index.ts';
import { inspectError } from './errors.ts';
import { startInspector } from './inspector.ts';
import type { Inspector, InspectorOptions } from './inspector.types.ts';
import type { InspectorSources } from './session.ts';

/** Where the inspector of a tree can be opened, once. */
export interface Invitation {
  readonly url: string;
  readonly port: number;
  /** For a receiver of `@statelyai/inspect`, once; only where it was asked for. */
  readonly statelyUrl?: string;
}

/** What an inspector is asked for. */
export interface InvitationOptions extends InspectorOptions {
  /** Whether to open a socket that speaks the frames of `@statelyai/inspect`. Default false. */
  readonly stately?: boolean;
}

export interface SendRequest {
  /** Path of the actor, as in `mesh tree`. */
  readonly path: string;
  readonly event: { readonly type: string; readonly [key: string]: unknown };
}

/** The inspectors of one tree: at most one that only shows, and one that may also send. */
export class Inspectors {
  readonly #tree: Tree;
  readonly #sources: InspectorSources;
  readonly #running = new Map<boolean, Promise<Inspector>>();
  /** The option `flows` that each inspector was started with. Asking for another value restarts the inspector. */
  readonly #flows = new Map<boolean, InspectorOptions['flows']>();

  constructor(tree: Tree, sources: InspectorSources = {}) {
    this.#tree = tree;
    this.#sources = sources;
  }

  get isSending(): boolean {
    return this.#running.has(true);
  }

  /**
   * Sends an event that somebody asked for from outside, and writes that down for whoever looks.
   * MESH_ERR_INSPECT_UNKNOWN where nobody took it.
   */
  async send({ path, event }: SendRequest): Promise<void> {
    const isTaken = this.#tree.send(path, event);
    const text = `sent ${event.type} from the command line${isTaken ? '' : ': nobody took it'}`;
    for (const started of this.#running.values()) (await started).audit(path, text);
    if (isTaken) return;
    throw inspectError(
      'MESH_ERR_INSPECT_UNKNOWN',
      `Sending ${event.type} to ${path}: there is no such actor, or it takes no mail now.`,
    );
  }

  /** Starts one, or invites to the one that runs already, unless another port is wanted. */
  async invite({ stately = false, ...options }: InvitationOptions = {}): Promise<Invitation> {
    const inspector = await this.open(options);
    const invitation = { url: inspector.invite(), port: inspector.port };
    return stately ? { ...invitation, statelyUrl: inspector.inviteStately() } : invitation;
  }

  /** Returns the inspector that `invite` links to. */
  async open(options: InspectorOptions): Promise<Inspector> {
    const mode = options.allowSend ?? false;
    const running = await this.#running.get(mode);
    const hasOtherFlows = options.flows !== undefined && options.flows !== this.#flows.get(mode);
    if (running && (hasOtherFlows || (options.port ?? running.port) !== running.port)) {
      this.#running.delete(mode);
      await running.close();
    }
    return this.#running.get(mode) ?? this.#start(mode, options);
  }

  /** Remembers it until it ends, also by itself: then the next invitation starts another. */
  #start(mode: boolean, options: InspectorOptions): Promise<Inspector> {
    const started = startInspector(this.#tree, options, this.#sources);
    this.#running.set(mode, started);
    this.#flows.set(mode, options.flows ?? 'tree');
    const forget = (): void => {
      if (this.#running.get(mode) === started) this.#running.delete(mode);
    };
    void started.then(({ ended }) => ended.then(forget), forget);
    return started;
  }

  async close(): Promise<void> {
    const started = [...this.#running.values()];
    this.#running.clear();
    for (const one of await Promise.allSettled(started))
      // One that did not start has told whoever asked for it.
      if (one.status === 'fulfilled') await one.value.close();
  }
}
