/**
 * Translates between the paths of a tree and the names under which they are stored. The two differ
 * at and below a child with `formerPath`. A running tree uses only its own paths.
 */
import { actorPathOf } from './child-path.ts';
import { isSupervisorSpec, type AnyChildSpec } from './child-spec.ts';

export interface Move {
  readonly path: string;
  readonly formerPath: string;
}

export const isWithin = (path: string, above: string): boolean =>
  path.startsWith(above) && (path.length === above.length || path[above.length] === '/');

export const rootOf = (path: string): string => path.split('/', 1)[0] as string;

const fixedChildSpecs = (spec: AnyChildSpec): readonly AnyChildSpec[] =>
  isSupervisorSpec(spec) && spec.strategy !== 'simple_one_for_one' ? (spec.children ?? []) : [];

/** Lists a spec and its descendants that have a fixed path, parents first. */
export function fixedChildren(spec: AnyChildSpec, path = spec.id): [string, AnyChildSpec][] {
  const listed: [string, AnyChildSpec][] = [];
  const add = (child: AnyChildSpec, childPath: string): void => {
    listed.push([childPath, child]);
    for (const below of fixedChildSpecs(child)) add(below, `${childPath}/${below.id}`);
  };
  add(spec, path);
  return listed;
}

/** Whether any of `fixedChildren` has moved. Most trees have no move, and need not build that list. */
export const hasMoves = (spec: AnyChildSpec): boolean =>
  spec.formerPath !== undefined || (isSupervisorSpec(spec) && fixedChildSpecs(spec).some(hasMoves));

export class FormerPaths {
  readonly moves: readonly Move[];
  /** The first segments of the former paths. */
  readonly roots: readonly string[];

  constructor(moves: readonly Move[] = []) {
    this.moves = moves;
    this.roots = moves.map(({ formerPath }) => rootOf(formerPath));
  }

  static in(spec: AnyChildSpec): FormerPaths {
    if (!hasMoves(spec)) return new FormerPaths();
    return new FormerPaths(
      fixedChildren(spec).flatMap(([path, { formerPath }]) =>
        formerPath === undefined ? [] : { path, formerPath },
      ),
    );
  }

  readonly toStored = (path: string): string => this.#translate(path, 'path', 'formerPath');

  /** A path of the tree is returned unchanged. */
  readonly toCurrent = (name: string): string => this.#translate(name, 'formerPath', 'path');

  /** False for what was stored under a child's new path before the child declared its former one. */
  readonly isInUse = (name: string): boolean => this.toStored(this.toCurrent(name)) === name;

  /** The longest match applies. Reply addresses, which contain `//`, are not translated. */
  #translate(path: string, from: keyof Move, to: keyof Move): string {
    if (this.moves.length === 0) return path;

    let match: Move | undefined;
    for (const move of this.moves)
      if (isWithin(path, move[from]) && move[from].length > (match?.[from].length ?? 0))
        match = move;
    return match && !actorPathOf(path).includes('//')
      ? match[to] + path.slice(match[from].length)
      : path;
  }
}
