/** Finds the child spec that a stored actor belongs to, without starting the tree. */
import {
  isSupervisorSpec,
  resumeOf,
  type AnyChildSpec,
} from '../../../../supervisor/child-spec.ts';
import { FormerPaths, isWithin } from '../../../../supervisor/former-paths.ts';
import type { Journal, SupervisorSpec } from '../../../../supervisor/index.ts';
import { parsed } from '../../../../supervisor/keyed/records.ts';

type Placement =
  /** `place` is undefined for an added child whose spec only `startChild` knows. */
  | { readonly type: 'placed'; readonly place: string | undefined }
  /**
   * `name` is the first part of the actor's name that the tree lacks. If its supervisor is in the
   * tree, `vacancy` is the name that its spec would have.
   */
  | { readonly type: 'missing'; readonly name: string; readonly vacancy: string | undefined };

const isDurable = (spec: AnyChildSpec): boolean =>
  !isSupervisorSpec(spec) && resumeOf(spec) !== undefined;

export class Places {
  /** All specs by stored name. A template has the name of a child with its ID. */
  readonly specs = new Map<string, AnyChildSpec>();
  readonly formerPaths: FormerPaths;
  readonly #journal: Journal;
  /** The names in `specs` that belong only to templates and their descendants. They are few. */
  readonly #templates = new Set<string>();

  constructor(root: SupervisorSpec, journal: Journal) {
    this.#journal = journal;
    this.formerPaths = FormerPaths.in(root);
    this.#add(root, root.id, true);
  }

  #add(spec: AnyChildSpec, path: string, isFixed: boolean): void {
    const name = this.formerPaths.toStored(path);
    if (isFixed) this.#templates.delete(name);
    else if (!this.specs.has(name)) this.#templates.add(name);
    this.specs.set(name, spec);
    if (!isSupervisorSpec(spec)) return;

    const { children = [], templates = [], strategy } = spec;
    const hasFixedChildren = isFixed && strategy !== 'simple_one_for_one';
    for (const child of children) this.#add(child, `${path}/${child.id}`, hasFixedChildren);
    for (const template of templates) this.#add(template, `${path}/${template.id}`, false);
  }

  isTemplate(name: string): boolean {
    return this.#templates.has(name);
  }

  /** Whether this is the stored name of a child with a fixed path. */
  isFixed(name: string): boolean {
    return this.specs.has(name) && !this.isTemplate(name);
  }

  find(actor: string): Placement {
    const own = !this.isTemplate(actor) && this.formerPaths.isInUse(actor) && this.specs.get(actor);
    return own && isDurable(own) ? { type: 'placed', place: actor } : this.#search(actor);
  }

  /** Descends from the actor's nearest ancestor with a fixed path. */
  #search(actor: string): Placement {
    const ids = actor.split('/');
    const names = ids.map((_, at) => ids.slice(0, at + 1).join('/'));
    const start = names.findLastIndex((name) => this.isFixed(name));
    const missing = (from: number, vacancy?: string): Placement => {
      const { moves } = this.formerPaths;
      const isGone = (name: string) => !moves.some((move) => isWithin(move.formerPath, name));
      return { type: 'missing', name: names.slice(from).find(isGone) ?? actor, vacancy };
    };

    let place = names[start];
    if (place === undefined || !this.formerPaths.isInUse(actor)) return missing(start + 1);
    for (let at = start + 1; at < ids.length; at++) {
      const spec = this.specs.get(place);
      if (!spec) return { type: 'placed', place: undefined };
      if (!isSupervisorSpec(spec)) return missing(at);

      const id = this.#specIdOf(spec, ids[at] as string, `${ids[0]}//child/${names[at]}`);
      if (id === undefined) return missing(at, `${place}/${ids[at]}`);
      place = `${place}/${id}`;
    }

    const spec = this.specs.get(place);
    if (!spec) return { type: 'placed', place: undefined };
    return isDurable(spec) ? { type: 'placed', place } : missing(start);
  }

  /** Returns an empty ID for an added child without a template. */
  #specIdOf(
    { strategy, children = [], templates = [] }: SupervisorSpec,
    id: string,
    notePath: string,
  ) {
    if (strategy === 'simple_one_for_one') return children[0]?.id;
    if ([...children, ...templates].some((child) => child.id === id)) return id;

    const note = this.#journal.load(notePath);
    return note && ((parsed(note.record ?? '{}') as { template?: string }).template ?? '');
  }
}
