import type { Tree } from '../../../supervisor/index.ts';
import { inspectError } from './errors.ts';
import { joinInspector, startInspector } from './inspector.ts';
import type { Inspector, InspectorOptions } from './inspector.types.ts';
import type { InspectorSources } from './session.ts';

/** A one-time link to a tree's inspector. */
export interface Invitation {
  readonly url: string;
  readonly port: number;
  /** A one-time URL for an `@statelyai/inspect` receiver. Present if `stately` was set. */
  readonly statelyUrl?: string;
}

/** The options for creating a link to an inspector. */
export interface InvitationOptions extends InspectorOptions {
  /** Whether to also open a WebSocket for the `@statelyai/inspect` protocol. Default false. */
  readonly stately?: boolean;
}

export interface SendRequest {
  /** The actor's path in the tree. */
  readonly path: string;
  readonly event: { readonly type: string; readonly [key: string]: unknown };
}

/** Manages a tree's inspectors: at most one that is read-only and one that can send events. */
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
   * Sends an event from the CLI and records it in the event log. Rejects with
   * MESH_ERR_INSPECT_UNKNOWN if it cannot be delivered.
   */
  async send({ path, event }: SendRequest): Promise<void> {
    const isTaken = this.#tree.send(path, event);
    const text = `sent ${event.type} from the command line${isTaken ? '' : ': not delivered'}`;
    for (const started of this.#running.values()) (await started).audit(path, text);
    if (isTaken) return;
    throw inspectError(
      'MESH_ERR_INSPECT_UNKNOWN',
      `Cannot send ${event.type} to ${path}: the actor does not exist or is not accepting events.`,
    );
  }

  /**
   * Returns a one-time link. It starts an inspector if needed, and restarts it if another port is
   * requested.
   */
  async invite({ stately = false, ...options }: InvitationOptions = {}): Promise<Invitation> {
    const inspector = await this.open(options, startInspector);
    const invitation = { url: inspector.invite(), port: inspector.port };
    return stately ? { ...invitation, statelyUrl: inspector.inviteStately() } : invitation;
  }

  /** Returns the inspector that `invite` links to. By default, a new one joins the page of this process. */
  async open(
    options: InspectorOptions,
    start: typeof startInspector = joinInspector,
  ): Promise<Inspector> {
    const mode = options.allowSend ?? false;
    const running = await this.#running.get(mode);
    const hasOtherFlows = options.flows !== undefined && options.flows !== this.#flows.get(mode);
    if (running && (hasOtherFlows || (options.port ?? running.port) !== running.port)) {
      this.#running.delete(mode);
      await running.close();
    }
    return (
      this.#running.get(mode) ??
      this.#track(mode, options, start(this.#tree, options, this.#sources))
    );
  }

  /** Tracks the inspector until it exits, so that the next link starts a new one after a crash. */
  #track(
    mode: boolean,
    options: InspectorOptions,
    started: Promise<Inspector>,
  ): Promise<Inspector> {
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
      // A failed start was already reported to its caller.
      if (one.status === 'fulfilled') await one.value.close();
  }
}
