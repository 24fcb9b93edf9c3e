/** A page that gets its messages straight from a recorder, as JSON, whenever the script has taken a step. */
import { Recorder } from '../../../../runtime/library/inspector/recorder/recorder.ts';
import type { Trees } from '../../../../runtime/library/inspector/recorder/trees.ts';
import type { Tree } from '../../../../supervisor/index.ts';
import type { Watcher } from '../world.ts';
import { Page } from './page.ts';
import type { Viewer } from './view.ts';

type Reviver = (key: string, value: unknown) => unknown;

const EVERY_PATH = Object.assign(new Set<string>(), { has: () => true });

export class RecordedPage implements Watcher {
  readonly #page = new Page();
  readonly #viewer: Viewer;
  readonly #reviver: Reviver | undefined;
  #recorder: Recorder;

  /** `reviver` changes the messages as they are parsed, to plant a bug. */
  constructor(viewer: Viewer, reviver?: Reviver) {
    this.#reviver = reviver;
    this.#viewer = viewer;
  }

  onTree(tree: Tree | Trees): void {
    this.#recorder = new Recorder(tree);
    if (this.#viewer.isSelected) this.#recorder.watch(EVERY_PATH);
    this.#receive({ type: 'all', ...this.#recorder.all() });
  }

  facts() {
    return this.read().facts(this.#viewer);
  }

  /** Returns the page after the changes since the last call. */
  read(): Page {
    const recorder = this.#recorder;
    const delta = recorder.delta();
    if (delta) this.#receive({ type: 'delta', ...delta });

    // Like the server, this sends an actor's details only if its row has changed.
    for (const { path } of [...(delta?.actors ?? []), ...(delta?.ended ?? [])]) {
      const details =
        recorder.detailsOf(path) ??
        recorder.crashedDetailsOf(path) ??
        recorder.endedDetailsOf(path);
      this.#receive({ type: 'details', details });
    }
    return this.#page;
  }

  #receive(message): void {
    this.#page.receive(JSON.parse(JSON.stringify(message), this.#reviver));
  }
}
