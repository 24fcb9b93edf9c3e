/** Finds the states that a microstep has entered, by the rules of SCXML. XState does not report them. */
import type { AnyMachineSnapshot } from 'xstate';
import { isBelow, type StateNode } from '../../durable/releases/chart.ts';
import type { Taken } from '../../durable/step-log.ts';
import { activeNodesOf } from '../../xstate/internals.ts';

/** A transition exits and enters only states below its domain. Undefined is above the root. */
function domainOf({ source, target = [], reenter }: Taken): StateNode | undefined {
  if (!reenter && target.every((node) => node === source || isBelow(node, source))) return source;
  let domain = source.parent;
  while (domain && !target.every((node) => isBelow(node, domain))) domain = domain.parent;
  return domain ?? (reenter ? undefined : source.machine.root);
}

const contains = (domain: StateNode | undefined, node: StateNode | undefined): boolean =>
  domain === undefined || (node !== undefined && isBelow(node, domain));

/** XState reports the transitions before it drops those that would exit the same states. */
function domainsOf(transitions: readonly Taken[]): (StateNode | undefined)[] {
  let kept: (readonly [source: StateNode, domain: StateNode | undefined])[] = [];
  for (const transition of transitions) {
    const domain = domainOf(transition);
    const exitsNothing = domain !== undefined && Object.keys(domain.states).length === 0;
    if (!transition.target?.length || exitsNothing) continue;

    const rivals = kept.filter(
      ([, other]) => other === domain || contains(other, domain) || contains(domain, other),
    );
    if (rivals.every(([source]) => isBelow(transition.source, source)))
      kept = [...kept.filter((one) => !rivals.includes(one)), [transition.source, domain]];
  }
  return kept.map(([, domain]) => domain);
}

/** `snapshot` is the result of the microstep. Without transitions, it is the machine's start. */
export function enteredNodes(snapshot: AnyMachineSnapshot, transitions?: readonly Taken[]) {
  // A machine whose start has failed has no states.
  const active = activeNodesOf(snapshot) ?? [];
  if (!transitions) return active;

  const domains = transitions.length > 1 ? domainsOf(transitions) : transitions.map(domainOf);
  return active.filter((node) => domains.some((domain) => contains(domain, node)));
}
