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

/** Lists a spec and its descendants that have a fixed path, parents first. */
export function fixedChildren(spec: AnyChildSpec, path = spec.id): [string, AnyChildSpec][] {
  const children =
    isSupervisorSpec(spec) && spec.strategy !== 'simple_one_for_one' && spec.children;
  const below = (children || []).flatMap((child) => fixedChildren(child, `${path}/${child.id}`));
  return [[path, spec], ...below];
}

export class FormerPaths {
  readonly moves: readonly Move[];
  /** The first segments of the former paths. */
  readonly roots: readonly string[];

  constructor(moves: readonly Move[] = []) {
    this.moves = moves;
    this.roots = moves.map(({ formerPath }) => rootOf(formerPath));
  }

  static in(spec: AnyChildSpec): FormerPaths {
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
    let match: Move | undefined;
    for (const move of this.moves)
      if (isWithin(path, move[from]) && move[from].length > (match?.[from].length ?? 0))
        match = move;
    return match && !actorPathOf(path).includes('//')
      ? match[to] + path.slice(match[from].length)
      : path;
  }
}
