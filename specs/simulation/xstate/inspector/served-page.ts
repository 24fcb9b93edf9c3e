/** A page that gets its messages from the inspector's real server, and selects one actor after another. */
import { startInspector } from '../../../../runtime/library/inspector/inspector.ts';
import { is, plainPage, viewer } from '../../../support/inspector/inspector-world.ts';
import { sessionOf } from '../../../support/inspector/session.ts';
import { until } from '../../../support/until.ts';
import type { Watcher } from '../world.ts';
import { Page } from './page.ts';

export class ServedPage implements Watcher {
  readonly #page = new Page();
  readonly #cleanup = new AsyncDisposableStack();
  #inspector;
  #socket;

  async onTree(tree): Promise<void> {
    const { folder } = this.#cleanup.use(await plainPage());
    const inspector = (this.#inspector = await startInspector(tree, { pageDir: folder }));
    this.#cleanup.defer(() => inspector.close());
    this.#socket = this.#cleanup.use(
      await viewer(inspector.port, await sessionOf(inspector.invite())),
    );
    this.#socket.send({ type: 'resume', cursor: 0 });
    await this.#socket.first(is('all'));
  }

  async facts(step: number) {
    // The log keeps its order, so the page has everything once it has this row.
    const mark = `step ${step}`;
    this.#inspector.audit('', mark);
    await this.#receiveUntil(({ log }) => log.some(({ text }) => text === mark));

    this.#page.details.clear();
    for (const { path } of this.#page.actors) {
      this.#socket.send({ type: 'watch', path });
      await this.#receiveUntil(({ details }) => details.has(path));
    }
    this.#socket.send({ type: 'watch', path: null });
    return this.#page.facts({ isSelected: false });
  }

  [Symbol.asyncDispose](): Promise<void> {
    return this.#cleanup.disposeAsync();
  }

  #receiveUntil(test: (page: Page) => boolean) {
    return until(() => {
      for (const message of this.#socket.seen.splice(0)) this.#page.receive(message);
      return test(this.#page);
    });
  }
}
