/** Makes a plan smaller for as long as it still fails in the same way. */
import { objectsIn } from './grammar/fields.ts';
import type { Plan } from './grammar/plan.ts';
import { machinesIn, stepsIn, type Workflow } from './grammar/workflow.ts';

/** Removes a part from every release. */
const without = (plan: Plan, uid: number): Plan =>
  JSON.parse(JSON.stringify(plan), (_, value) =>
    Array.isArray(value) ? value.filter((item) => item?.uid !== uid) : value,
  );

const workflowsIn = ({ drafts }: Plan): Workflow[] =>
  drafts.flatMap(({ workflow }) => machinesIn(workflow));

function removableIn(machine: Workflow): { uid: number }[] {
  return [
    ...machine.spawned,
    ...stepsIn(machine).flatMap(({ step }) => [step, ...step.timers, ...step.calls]),
    ...objectsIn(machine.fields).flatMap(({ fields }) => fields.filter((one) => !one.isEssential)),
  ];
}

/** A step that nothing can end would fail for a reason of its own. */
function canFinish(machine: Workflow): boolean {
  const hasEnd = ({ kind, steps, calls, timers }) =>
    ['wait', 'child', 'paused'].includes(kind) ||
    steps.length > 0 ||
    (kind === 'call' && calls.some(({ isAside }) => !isAside)) ||
    (kind === 'sleep' && timers.some(({ isReminder }) => !isReminder));
  return machine.steps.length > 0 && stepsIn(machine).every(({ step }) => hasEnd(step));
}

export async function shrink(original: Plan, stillFails: (plan: Plan) => Promise<boolean>) {
  let plan = original;

  async function attempt(smaller: Plan): Promise<void> {
    if (workflowsIn(smaller).every(canFinish) && (await stillFails(smaller))) plan = smaller;
  }

  async function removeActions(actor: number, round: number): Promise<void> {
    const actions = () => plan.script[actor][round].split(' ').filter(Boolean);
    for (let at = actions().length - 1; at >= 0; at--) {
      const rounds = plan.script[actor].with(round, actions().toSpliced(at, 1).join(' '));
      if (actions()[at] !== 'begin')
        await attempt({ ...plan, script: plan.script.with(actor, rounds) });
    }
  }

  for (let actor = plan.script.length - 1; actor >= 0 && plan.script.length > 1; actor--)
    await attempt({ ...plan, script: plan.script.toSpliced(actor, 1) });

  for (const { uid } of workflowsIn(plan).flatMap(removableIn)) {
    const smaller = without(plan, uid);
    if (JSON.stringify(smaller) !== JSON.stringify(plan)) await attempt(smaller);
  }

  for (const [actor, rounds] of plan.script.entries())
    for (const round of rounds.keys()) await removeActions(actor, round);
  return plan;
}
