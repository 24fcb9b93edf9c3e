/** The main thread's side of the inspector. Only this thread can query the actors. */
import { setImmediate as nextTurn, setTimeout as pause } from 'node:timers/promises';
import type { Worker } from 'node:worker_threads';
import { CodedError, errorMessage, type ErrorJson } from '../../../machines/kernel/coded-error.ts';
import type { Tree } from '../../../supervisor/index.ts';
import { detailedChartOf } from '../charts/action-text.ts';
import { drawnChart, type Chart } from '../charts/chart.ts';
import { coverageDir } from '../../system/coverage-dir.ts';
import type { AppSource } from './apps/app-source.ts';
import type { ListenOptions } from './apps/listen.ts';
import { inspectError } from './errors.ts';
import type { InspectorOptions } from './inspector.types.ts';
import type { HeldDetails } from './recorder/details.ts';
import { DELTA_PERIOD_MS } from './recorder/ring.ts';
import { Recorder } from './recorder/recorder.ts';
import { Trees, rootOf } from './recorder/trees.ts';
import type { InspectorRequest, ToMain, ToServer } from './server/link.types.ts';
import { feedStately } from './stately.ts';
import type { ActorDetails, Json, MachineRow, ServerMessage } from './ui/wire.types.ts';
import { coverageView } from './views/coverage-view.ts';
import { previewOf, runCommand, storedActorView } from './views/cluster-commands.ts';
import {
  clusterView,
  keyedActorAbove,
  savedDetails,
  withStoredActors,
} from './views/cluster-view.ts';
import { declaredMachines } from './views/declared-machines.ts';
import { flowsView } from './views/flows-view.ts';
import type { InspectorExtension, SessionExtension } from './extension.ts';

/** The inspector's data sources besides the tree. */
export interface InspectorSources {
  /** The data source of the extension's pages, if the tree is a mesh. The inspector only passes it on. */
  readonly mesh?: object;
  /** A directory of coverage files to show, besides `MESH_HOME/coverage`. */
  readonly coverageDir?: string;
  /**
   * Whether to start recording before the first viewer opens the actors. Recording has a constant
   * cost per event. Default true.
   */
  readonly recordsAtOnce?: boolean;
  /** Called for each user action, in addition to the row in the event log. */
  readonly onAudit?: (path: string, text: string) => void;
}

/** One tree of a page. */
export interface Member
  extends InspectorSources, Pick<InspectorOptions, 'allowSend' | 'flows' | 'title'> {
  readonly tree: Tree;
}

/** What a page starts with. One that only listens for apps has no tree. */
export interface Sources extends Omit<Member, 'tree'> {
  readonly tree?: Tree | undefined;
  /** Called when an app is refused or disconnected, in addition to the row in the event log. */
  readonly onProblem?: (text: string) => void;
}

/** How often stopped actors are removed while there are no viewers. */
const FORGET_PERIOD_MS = 2_000;
/** The polling interval for a watched keyed actor that is not awake in this process. */
const SAVED_PERIOD_MS = 1_000;
/** A restart budget refills without any event, so a watched supervisor is resent this often. */
const SUPERVISOR_PERIOD_MS = 1_000;
/** The most paused moments. Each keeps every actor's snapshot and steps from being collected. */
const PAUSES_MAX = 8;

type Send = Extract<ToMain, { type: 'send' }>;

export class Session {
  readonly #trees = new Trees();
  /** By tree name. */
  readonly #members = new Map<string, Member>();
  /** The connected apps by name, and whether the page may send to each. */
  readonly #apps = new Map<string, { readonly source: AppSource; readonly allowSend: boolean }>();
  #listener: { readonly url: string; close(): void } | undefined;
  #worker: Worker | undefined;
  #extension: SessionExtension | undefined;
  #hasViewers = false;
  readonly #feeds = new Map<number, () => void>();
  /** The tree that the next Stately receiver gets. */
  statelyTree: Tree | undefined;
  /** By viewer, oldest first. */
  readonly #pauses = new Map<number, HeldDetails>();
  readonly #followed = new Set<string>();
  #recording: Recorder | undefined;
  #watched: readonly string[] = [];
  #supervisorsSentAtMs = 0;
  #timer: NodeJS.Timeout | undefined;
  #closing: Promise<void> | undefined;

  /** The member whose mesh the dashboard shows, or else the first. */
  #sources: Sources;
  /** The member whose keyed actors the Cluster page shows, or else the first. */
  #clustered: Sources;

  /** Recording starts at once, so that the tree's first steps are captured while the server starts. */
  constructor(tree: Tree | undefined, sources: Sources) {
    this.#sources = this.#clustered = { ...sources, tree };
    if (tree) this.add({ ...sources, tree });
    else this.#record();
  }

  get #tree(): Pick<Tree, 'cluster'> {
    return this.#clustered.tree ?? {};
  }

  get appsUrl(): string | undefined {
    return this.#listener?.url;
  }

  /** Shows the apps that connect, until the session closes. Rejects with MESH_ERR_INSPECT_PORT. */
  async listen(options: ListenOptions): Promise<void> {
    const { listenForApps } = await import('./apps/listen.ts');
    this.#listener = await listenForApps(this, options, this.#sources.onProblem);
    if (this.#closing) this.#listener.close();
  }

  /** Returns the app's name on this page. */
  addApp(source: AppSource, allowSend: boolean): string {
    this.#record();
    const name = this.#trees.add(source);
    this.#apps.set(name, { source, allowSend: allowSend && this.#sources.allowSend === true });
    this.#watchApps();
    this.#onMembers();
    return name;
  }

  removeApp(name: string): void {
    this.audit(name, 'disconnected');
    this.#apps.delete(name);
    this.#trees.remove(name);
  }

  #watchApps(): void {
    for (const [name, { source }] of this.#apps) {
      const own = this.#watched.filter((path) => rootOf(path) === name);
      source.watch(own.map((path) => path.slice(name.length + 1)));
    }
  }

  serveBy(worker: Worker, extension?: InspectorExtension): void {
    this.#extension = extension?.extendSession({
      publish: (message) => this.#notify({ type: 'view', message }),
      audit: (path, text) => this.#auditAction(path, text),
      assertMayChange: () => this.#assertMayChange(this.#sources),
    });

    this.#worker = worker;
    worker.on('message', (message: ToMain) => this.#onMessage(message));
    // A crash of the server thread must not affect the tree.
    worker.on('error', () => this.#stopPolling());
    worker.unref();
    this.#poll(false);
    this.#onMembers();
  }

  /** A page has room for one mesh and one tree with keyed actors, under their own names. */
  hasRoomFor({ tree, mesh }: Member): boolean {
    if (this.#closing || this.#trees.all().some((one) => one.tree === tree)) return false;
    if ((mesh && this.#sources.mesh) || (tree.cluster && this.#tree.cluster)) return false;
    return !(mesh ?? tree.cluster) || !this.#trees.get(tree.path);
  }

  /** Returns the tree's name on this page. */
  add(member: Member): string {
    const name = this.#trees.add(member.tree, this.#members.size > 0 ? member.title : undefined);
    this.#members.set(name, member);
    if (member.recordsAtOnce !== false) this.#record();
    this.#onMembers();
    return name;
  }

  /** Removes a tree, whose actors stay readable as ended ones. The last tree closes the session. */
  async remove(name: string): Promise<void> {
    // The entries of a tree that has just stopped arrive a turn later.
    if (this.#members.size > 1) await nextTurn();
    if (this.#members.size === 1) return this.close();
    this.#members.delete(name);
    this.#trees.remove(name);
    this.#onMembers();
  }

  #onMembers(): void {
    const members = [...this.#members.values()];
    const [first = this.#sources] = members;
    this.#sources = members.find(({ mesh }) => mesh) ?? first;
    const clustered = members.find(
      ({ tree }) => tree.cluster && this.#members.get(tree.path)?.tree === tree,
    );
    this.#clustered = clustered ?? first;
    this.#extension?.use(this.#sources.mesh);
    // On a team dashboard, the user's role decides instead.
    if (first.allowSend === undefined) return;
    const head = {
      title: this.#sources.title ?? this.#sources.tree?.path ?? '',
      hasMesh: this.#sources.mesh !== undefined,
      hasCluster: this.#tree.cluster !== undefined,
      appsUrl: this.appsUrl,
      sendsTo: [...this.#members, ...this.#apps].flatMap(([name, { allowSend }]) =>
        allowSend ? [name] : [],
      ),
      canChange: this.#sources.allowSend === true,
    };
    this.#notify({ type: 'head', head });
  }

  #record(): Recorder {
    return (this.#recording ??= new Recorder(this.#trees, undefined, () => !this.#hasViewers));
  }

  get #recorder(): Recorder {
    return this.#record().refresh();
  }

  audit(path: string, text: string): void {
    this.#recording?.audit(path, text);
  }

  /** Records a user's action. */
  #auditAction(path: string, text: string): void {
    this.audit(path, text);
    // The path of an app is its name.
    (this.#members.get(rootOf(path)) ?? this.#sources).onAudit?.(path, text);
  }

  close(): Promise<void> {
    return (this.#closing ??= this.#end());
  }

  async #end(): Promise<void> {
    if (this.#hasViewers) {
      // Viewers get the last steps, such as the crash that ended the tree.
      await nextTurn();
      this.#flush();
      await pause(DELTA_PERIOD_MS);
    }
    this.#stopPolling();
    this.#listener?.close();
    this.#recording?.close();
    for (const end of this.#feeds.values()) end();
    await this.#worker?.terminate();
  }

  #onMessage(message: ToMain): void {
    if (this.#closing) return;
    if (message.type === 'looking') this.#poll(message.isOn);
    else if (message.type === 'watching') this.#watch(message.paths);
    else if (message.type === 'following') this.#extension?.follow(message.views);
    else if (message.type === 'question') void this.#reply(message.id, message.question);
    else if (message.type === 'receiving') this.#feed(message.receiver, message.isOn);
    else if (message.type === 'send') this.#sendFor(message);
    else if (message.type === 'ping') this.#tell(message.viewer, { type: 'pong' });
    else if (message.type === 'pause') this.#pause(message.viewer, message.isOn);
    else if (message.type === 'held') {
      const { viewer, path } = message;
      this.#tell(viewer, { type: 'held', path, details: this.#pauses.get(viewer)?.get(path)?.() });
    }
  }

  /** No actor runs during this call, so the rows, the log and the details are of one moment. */
  #pause(viewer: number, isOn: boolean): void {
    this.#pauses.delete(viewer);
    if (!isOn) return;
    const [oldest = 0] = this.#pauses.keys();
    if (this.#pauses.size >= PAUSES_MAX) this.#pauses.delete(oldest);
    this.#pauses.set(viewer, this.#recorder.hold());
    this.#flush();
    this.#tell(viewer, { type: 'paused', atMs: Date.now(), machines: this.#recorder.machines() });
  }

  #feed(receiver: number, isOn: boolean): void {
    this.#feeds.get(receiver)?.();
    this.#feeds.delete(receiver);
    if (!isOn || !this.statelyTree) return;
    const notify = (frames: readonly string[]): void =>
      this.#notify({ type: 'stately', receiver, frames });
    this.#feeds.set(receiver, feedStately(this.statelyTree, notify));
  }

  #poll(isOn: boolean): void {
    clearInterval(this.#timer);
    this.#hasViewers = isOn;
    if (isOn) this.#notify({ type: 'all', delta: this.#recorder.all() });
    this.#timer = isOn
      ? setInterval(() => this.#flush(), DELTA_PERIOD_MS).unref()
      : setInterval(() => this.#recording?.forget(), FORGET_PERIOD_MS).unref();
  }

  #stopPolling(): void {
    clearInterval(this.#timer);
    this.#timer = undefined;
    this.#watched = [];
    this.#pauses.clear();
    this.#extension?.follow([]);
  }

  #flush(): void {
    if (performance.now() - this.#supervisorsSentAtMs >= SUPERVISOR_PERIOD_MS) {
      this.#supervisorsSentAtMs = performance.now();
      for (const path of this.#watched) if (this.#trees.supervisor(path)) this.#sendDetails(path);
    }
    const delta = this.#recorder.delta();
    if (delta === undefined) return;
    this.#notify({ type: 'delta', delta });
    const changed = new Set([...delta.actors.map(({ path }) => path), ...delta.gone]);
    for (const path of this.#watched) if (changed.has(path)) this.#sendDetails(path);
  }

  #watch(paths: readonly string[]): void {
    this.#watched = paths;
    this.#recorder.watch(new Set(paths));
    this.#watchApps();
    for (const path of paths) this.#sendDetails(path);
  }

  /** The key of an ended actor would also be a valid path of a keyed actor. */
  #isKeyed(path: string): boolean {
    if (keyedActorAbove(this.#tree, path) === undefined) return false;
    return this.#recorder.endedDetailsOf(path)?.ended?.path !== path;
  }

  #sendDetails(path: string): void {
    const details = this.#recorder.detailsOf(path);
    if (details === undefined && this.#isKeyed(path)) void this.#followSaved(path);
    else {
      const message = messageOf(path, details ?? this.#recorder.endedDetailsOf(path));
      this.#notify({ type: 'details', path, message });
    }
  }

  /**
   * A keyed actor in another process produces no inspection entries here, so poll its journal while
   * it is watched.
   */
  async #followSaved(path: string): Promise<void> {
    if (this.#followed.has(path)) return;
    this.#followed.add(path);
    const isWanted = (): boolean => this.#watched.includes(path) && !this.#recorder.detailsOf(path);
    while (isWanted()) {
      const message = await savedDetails(this.#clustered.tree, path, this.#recorder).then(
        (details) => messageOf(path, details),
        (error: unknown) => ({ type: 'absent', path, why: errorJson(error).message }) as const,
      );
      if (isWanted()) this.#notify({ type: 'details', path, message });
      await pause(SAVED_PERIOD_MS, undefined, { ref: false });
    }
    this.#followed.delete(path);
  }

  async #reply(id: number, request: InspectorRequest): Promise<void> {
    try {
      const body = (await this.#bodyOf(request)) as Json | undefined;
      this.#notify({ type: 'answer', id, body });
    } catch (error) {
      this.#notify({ type: 'answer', id, error: errorJson(error) });
    }
  }

  #bodyOf(request: InspectorRequest): unknown {
    switch (request.what) {
      case 'tree':
        return this.#recorder.peek().actors;
      case 'log':
        return this.#recorder.peek().log;
      case 'machines':
        return this.#machines();
      case 'actor':
        return (
          this.#recorder.detailsOf(request.path) ??
          (this.#isKeyed(request.path)
            ? savedDetails(this.#clustered.tree, request.path, this.#recorder)
            : this.#recorder.endedDetailsOf(request.path))
        );
      case 'cluster':
        return clusterView(this.#tree, request.find, request.page);
      case 'stored':
        return storedActorView(this.#tree, request.path, request.before);
      case 'preview':
        return previewOf(this.#tree, request.order);
      case 'command':
        this.#assertMayChange(this.#clustered);
        return runCommand(this.#tree, request.order, (path, text) => this.#auditAction(path, text));
      case 'machine':
        return this.#chart(request.key).then((chart) => drawnChart(chart));
      case 'coverage':
        return this.#chart(request.key).then(
          (chart) => chart && coverageView(chart, ...this.#coverageDirs()),
        );
      case 'view':
        return this.#extension?.reply(request);
      case 'flows':
      case 'flow':
      case 'flowChart':
      case 'sample':
        return flowsView(request, [...this.#members.values()]);
      default:
        // The types know only the inspector's own requests, so a missing case does not compile.
        return this.#extension?.reply(request satisfies never);
    }
  }

  #coverageDirs(): string[] {
    const own = [...this.#members.values()].flatMap((source) => source.coverageDir || []);
    return [...new Set([...own, coverageDir()])];
  }

  async #declaredMachines() {
    const builtIn = (await this.#extension?.machines()) ?? [];
    return declaredMachines(this.#trees, this.#recorder.actors(), builtIn);
  }

  /** The machines that have run, followed by those that are only declared. */
  async #machines(): Promise<MachineRow[]> {
    const declared = await this.#declaredMachines();
    const rows = await withStoredActors(this.#tree, this.#recorder);
    for (const { key } of rows) declared.delete(key);
    return [
      ...rows,
      ...declared.keys().map((key) => ({ key, name: key, actors: 0, standing: {} })),
    ];
  }

  async #chart(key: string): Promise<Chart | undefined> {
    const known = this.#recorder.charts.get(key);
    if (known) return known.chart;
    const machine = (await this.#declaredMachines()).get(key);
    return machine && detailedChartOf(machine);
  }

  /** The server lets a request through if any tree accepts changes. */
  #assertMayChange({ allowSend }: Pick<Member, 'allowSend'>): void {
    if (allowSend === false)
      throw inspectError('MESH_ERR_INSPECT_READ_ONLY', 'The inspector is read-only for this tree.');
  }

  #sendFor({ viewer, path, event }: Send): void {
    const root = rootOf(path);
    const maySend = (this.#members.get(root) ?? this.#apps.get(root))?.allowSend !== false;
    const ok = maySend && this.#trees.at(path, (tree, own) => tree.send(own, event)) === true;
    this.#auditAction(path, `sent ${event.type} from the inspector${ok ? '' : ': not delivered'}`);
    this.#tell(viewer, { type: 'sent', path, event: event.type, ok });
  }

  #tell(viewer: number, message: ServerMessage): void {
    this.#notify({ type: 'sent', viewer, message });
  }

  #notify(message: ToServer): void {
    this.#worker?.postMessage(message, []);
  }
}

const messageOf = (path: string, details: ActorDetails | undefined): ServerMessage =>
  details ? { type: 'details', details } : { type: 'absent', path };

function errorJson(error: unknown): ErrorJson {
  if (error instanceof CodedError) return error.toJSON();
  const reason = errorMessage(error);
  return inspectError('MESH_ERR_INSPECT_FAILED', `The request failed: ${reason}`).toJSON();
}
