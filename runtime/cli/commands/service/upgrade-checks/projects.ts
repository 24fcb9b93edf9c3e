import { hasReference } from '../../../../deploy/project-values.ts';
import { switchAdvice, switchOf } from '../../../../mesh/services/switched-names.ts';
import type { Check, Deployed, Finding } from './check.ts';

/** 0.6.0 reports the short names that lead an app to a service outside its project. */
function switchedNames(deployed: Deployed & { nameClashes?: readonly string[] }): Finding[] {
  const { app, plan, deployments, nameClashes = [] } = deployed;
  if (nameClashes.length === 0) return [];
  const project = deployments[0]?.origin?.project;
  const switches = nameClashes.map((name) => switchOf(name, `${project}-${name}`));
  return plan.intent === 'run'
    ? [{ refusal: switchAdvice(app, switches, 'start it after the upgrade.') }]
    : [`${switches.join(', and ')}. Before you start ${app}, check which of these has its data.`];
}

async function unexpandedVariables({ app, plan, control }: Deployed): Promise<Finding[]> {
  if (plan.ties?.partOf !== undefined) return [];
  const { env } = await control.settings(app);
  return Object.entries(env)
    .filter(([, value]) => hasReference(value))
    .map(
      ([name]) =>
        `${name} has the name of a variable as text, which \`mesh apply\` will refuse. In a project file, list ${name} under secrets, or write $$ to keep the text.`,
    );
}

export const PROJECTS_CHECKS: readonly Check[] = [switchedNames, unexpandedVariables];
