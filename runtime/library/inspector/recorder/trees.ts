/**
 * The trees of one inspector page, addressed as if they were one. A path starts with its tree's
 * name, which is the root's ID, followed by `~2` if another tree already has that ID.
 */
import type { EventObject } from 'xstate';
import type {
  SupervisorReport,
  Tree,
  TreeInspection,
  TreeNode,
} from '../../../../supervisor/index.ts';
import type { Throttle } from '../../../../supervisor/inspection/inspection.ts';

/** What the recorder needs of a tree. A connected app has no supervisors and no stored actors. */
export interface ActorSource
  extends
    Pick<Tree, 'path' | 'inspect' | 'onReport'>,
    Partial<Pick<Tree, 'cluster' | 'snapshotOf' | 'supervisor' | 'whichChildren'>> {
  readonly isApp?: true;
  send(path: string, event: EventObject): boolean;
}

/** The event of an entry that is not a step. It says that an app has updated an actor's timers or guards. */
export const UPDATED: EventObject = { type: '(updated)' };

export interface NamedTree {
  readonly name: string;
  readonly tree: ActorSource;
  /** Shown instead of the name. */
  readonly label: string | undefined;
}

export interface TreesObserver {
  onEntry(seen: TreeInspection): void;
  onReport(report: SupervisorReport): void;
  onRemoved(name: string): void;
  budgetFor(name: string): Throttle | undefined;
}

export const rootOf = (path: string): string => path.split('/', 1)[0] ?? path;

export class Trees {
  readonly #trees = new Map<string, NamedTree>();
  /** Each observer's functions that unsubscribe it, by tree name. */
  readonly #observers = new Map<TreesObserver, Map<string, () => void>>();

  constructor(first?: Tree) {
    if (first) this.add(first);
  }

  all(): NamedTree[] {
    return [...this.#trees.values()];
  }

  get(name: string): NamedTree | undefined {
    return this.#trees.get(name);
  }

  /** Returns the tree's name. */
  add(tree: ActorSource, label?: string): string {
    let name = tree.path;
    for (let count = 2; this.#trees.has(name); count++) name = `${tree.path}~${count}`;
    const named = { name, tree, label };
    this.#trees.set(name, named);
    for (const [observer, stops] of this.#observers) stops.set(name, subscribe(named, observer));
    return name;
  }

  remove(name: string): void {
    this.#trees.delete(name);
    for (const [observer, stops] of this.#observers) {
      stops.get(name)?.();
      stops.delete(name);
      observer.onRemoved(name);
    }
  }

  /** Observes all present and later trees. Returns a function that unsubscribes. */
  observe(observer: TreesObserver): () => void {
    const stops = new Map(this.all().map((named) => [named.name, subscribe(named, observer)]));
    this.#observers.set(observer, stops);
    return () => {
      this.#observers.delete(observer);
      for (const end of stops.values()) end();
    };
  }

  /** Calls `use` with the tree of a path, and with the path as that tree knows it. */
  at<Result>(path: string, use: (tree: ActorSource, own: string) => Result): Result | undefined {
    const { name = '', tree } = this.#trees.get(rootOf(path)) ?? {};
    return tree && use(tree, tree.path + path.slice(name.length));
  }

  snapshotOf = (path: string) => this.at(path, (tree, own) => tree.snapshotOf?.(own));
  supervisor = (path: string) => this.at(path, (tree, own) => tree.supervisor?.(own));
  whichChildren = (path: string) => this.at(path, (tree, own) => tree.whichChildren?.(own)) ?? [];
  isInApp = (path: string): boolean => this.get(rootOf(path))?.tree.isApp === true;
}

function renamedNode(node: TreeNode, path: string): TreeNode {
  if (node.path === path) return node;
  const children = node.children.map((child) => renamedNode(child, `${path}/${child.id}`));
  return { ...node, path, children };
}

/** A tree that keeps its own name is observed directly, at no extra cost per event. */
function subscribe({ name, tree }: NamedTree, observer: TreesObserver): () => void {
  const { onEntry, onReport } = observer;
  const options: object = { throttle: observer.budgetFor(name) };
  const pathOf = (path: string): string =>
    rootOf(path) === tree.path ? name + path.slice(tree.path.length) : path;
  const renamed = <Item extends object>(item: Item): Item => {
    const copy = { ...item } as Record<string, unknown>;
    for (const field of ['path', 'source', 'child'])
      if (typeof copy[field] === 'string') copy[field] = pathOf(copy[field]);
    return copy as Item;
  };
  const entryOf = (seen: TreeInspection): TreeInspection => {
    if (seen.type === 'tree.described')
      return { ...seen, tree: renamedNode(seen.tree, name), actors: seen.actors.map(renamed) };
    if (seen.type !== 'transition.taken') return renamed(seen);
    return Object.assign(renamed(seen), { state: seen.state, timers: () => seen.timers?.() ?? [] });
  };
  const stops =
    name === tree.path
      ? [tree.inspect(onEntry, options), tree.onReport(onReport)]
      : [
          tree.inspect((seen) => onEntry(entryOf(seen)), options),
          tree.onReport((one) => onReport(renamed(one))),
        ];
  return () => {
    for (const end of stops) end();
  };
}
