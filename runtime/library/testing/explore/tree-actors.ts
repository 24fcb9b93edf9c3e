/** Finds the machines of a supervisor spec that the search can model, by path. */
import type { AnyStateMachine } from 'xstate';
import { actorPathOf, childIdsIn, childPartOf } from '../../../../supervisor/child-path.ts';
import { logicOf, nodesOf } from '../../../../supervisor/durable/releases/chart.ts';
import type { SavedMachine } from '../../../../supervisor/durable/releases/fit.ts';
import {
  isSupervisorSpec,
  type AnyChildSpec,
  type ChildSpec,
  type SupervisorSpec,
} from '../../../../supervisor/child-spec.ts';
import { kindAt } from '../../../../supervisor/keyed/kind.ts';
import { isMachine } from '../../../../supervisor/xstate/shape.ts';
import { ActorSteps, type ActorState } from './actor-steps.ts';
import type { ExploredState } from './explore.types.ts';
import { Reach } from './reach.ts';

/** The properties that serializers and assertion libraries look for on any object. */
const PROBE = /^(then|toJSON|asymmetricMatch|nodeType|length|[$@_][^/]*)$/;

function childAt(path: string, state: ActorState | undefined): SavedMachine | undefined {
  const child = childIdsIn(childPartOf(path)).reduce<SavedMachine | undefined>(
    (parent, id) => parent?.children?.[id]?.snapshot,
    state?.snapshot,
  );
  return child?.children && child;
}

const isInvokedAt = (logic: unknown, ids: readonly string[]): boolean =>
  isMachine(logic) &&
  (ids.length === 0 ||
    nodesOf(logic)
      .flatMap(({ invoke }) => invoke)
      .some(
        ({ id, src }) => id === ids[0] && isInvokedAt(logicOf(logic, src as string), ids.slice(1)),
      ));

export class TreeActors {
  /** The paths of the actors that start with the tree, in start order. */
  readonly fixed: string[] = [];
  /** One for each fixed actor, and one for all the actors of a keyed supervisor. */
  readonly reaches: Reach[] = [];
  readonly #byPath = new Map<string, ActorSteps>();
  readonly #kinds: {
    readonly path: string;
    readonly template: ChildSpec;
    readonly reach: Reach;
  }[] = [];
  readonly #nowMs = Date.now();
  readonly #unmodelled: Set<string>;
  /** The paths that a condition has read while no supervised actor had them. */
  readonly #missed = new Set<string>();

  constructor(spec: SupervisorSpec, unmodelled: Set<string>) {
    this.#unmodelled = unmodelled;
    this.#add(spec, spec.id);
  }

  #add(spec: AnyChildSpec, path: string): void {
    const skip = (text: string): void => void this.#unmodelled.add(text);
    if (!isSupervisorSpec(spec)) {
      if (!isMachine(spec.logic)) return skip(`${path} is not a local machine, so it is not run.`);
      if (typeof spec.resume === 'object' && spec.resume.beginAnew)
        skip(`${path} resumes from its snapshot, and not through beginAnew.`);
      this.fixed.push(path);
      this.#byPath.set(
        path,
        new ActorSteps(path, spec, this.#unmodelled, this.#reachOf(path, spec), this.#nowMs),
      );
      return;
    }
    const { strategy = 'one_for_one', keyed, children = [] } = spec;
    const template = children[0] as ChildSpec;
    if (strategy !== 'simple_one_for_one') {
      if (strategy !== 'one_for_one')
        skip(`The ${strategy} strategy of ${path} is ignored: its children crash one at a time.`);
      for (const child of children) this.#add(child, `${path}/${child.id}`);
    } else if (keyed && isMachine(template.logic))
      this.#kinds.push({ path, template, reach: this.#reachOf(path, template) });
    else skip(`The children of ${path} are not keyed machines, so none is started.`);
  }

  #reachOf(path: string, { logic }: ChildSpec): Reach {
    const reach = new Reach(path, logic as AnyStateMachine);
    this.reaches.push(reach);
    return reach;
  }

  /** Returns undefined if no modelled actor can have this path. */
  at(path: string): ActorSteps | undefined {
    let steps = this.#byPath.get(path);
    const kind = steps ? undefined : kindAt(this.#kinds, path);
    if (kind)
      this.#byPath.set(
        path,
        (steps = new ActorSteps(path, kind.template, this.#unmodelled, kind.reach, this.#nowMs)),
      );
    return steps;
  }

  /** Child machines are not enumerable, because invariants count and iterate over the actors. */
  viewOf(states: Readonly<Record<string, ActorState>>): ExploredState<unknown>['actors'] {
    const entries = Object.entries(states).map(([path, { snapshot }]) => [path, snapshot] as const);
    return new Proxy(Object.fromEntries(entries), {
      get: (actors, path) => {
        if (typeof path === 'symbol' || path in actors) return Reflect.get(actors, path) as unknown;
        this.#missed.add(path);
        return childAt(path, states[actorPathOf(path)]);
      },
    });
  }

  /** The paths that conditions have read, but no machine can have. */
  unknownPaths(isSearchComplete: boolean): string[] {
    return [...this.#missed].filter((path) => {
      const steps = this.at(actorPathOf(path));
      if (!steps) return !PROBE.test(path);
      if (!childPartOf(path) || !isSearchComplete) return false;
      return (
        !isInvokedAt(steps.child.logic, childIdsIn(childPartOf(path))) &&
        !steps.states.some((state) => childAt(path, state))
      );
    });
  }

  async checkDeterminism(): Promise<void> {
    for (const steps of this.#byPath.values()) await steps.checkDeterminism();
  }
}
