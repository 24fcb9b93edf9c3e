/** A page that shows actors under `createActor`, which report through a real socket. */
import { createActor, createMachine } from 'xstate';
import { listenForApps } from '../../../../runtime/library/inspector/apps/listen.ts';
import { Trees } from '../../../../runtime/library/inspector/recorder/trees.ts';
import { connectInspector } from '../../../../runtime/library/live/client.ts';
import { until } from '../../../support/until.ts';
import { RecordedPage } from './recorded-page.ts';
import type { Viewer } from './view.ts';

const markerMachine = createMachine({ id: 'marker' });
/** Ports are reused, and `connectInspector` would return the observer of an earlier run. */
let runs = 0;

export class AppPage {
  readonly inspect;
  readonly #page: RecordedPage;
  /** Why the inspector has disconnected the app, or left out its actors. */
  readonly #notices: readonly string[];
  readonly #marker;
  readonly #close: () => void;
  #marks = 0;

  static async open(viewer: Viewer): Promise<AppPage> {
    const trees = new Trees();
    const page = new RecordedPage(viewer);
    page.onTree(trees);
    const notices: string[] = [];
    const session = {
      addApp: (source) => trees.add(source),
      removeApp: (name) => trees.remove(name),
      audit: (_, text) => notices.push(text),
    };
    const app = new AppPage(page, notices, await listenForApps(session, { port: 0 }));
    await app.facts();
    return app;
  }

  constructor(page: RecordedPage, notices: readonly string[], { url, close }) {
    this.inspect = connectInspector({ url, name: `run-${++runs}` });
    this.#page = page;
    this.#notices = notices;
    this.#marker = createActor(markerMachine, { inspect: this.inspect }).start();
    this.#close = close;
  }

  /** Frames keep their order, so the page has everything once it has the marker's event. */
  async facts() {
    const type = `mark ${++this.#marks}`;
    this.#marker.send({ type });
    await until(
      () => this.#notices.length > 0 || this.#page.read().log.some(({ text }) => text === type),
    );
    return this.#notices.length > 0 ? { running: this.#notices[0] } : this.#page.facts();
  }

  async [Symbol.asyncDispose](): Promise<void> {
    this.#marker.stop();
    this.#close();
  }
}
