import { existsSync, statSync } from 'node:fs';
import { domainToASCII } from 'node:url';
import { codeOf } from '../../../../machines/kernel/coded-error.ts';
import { isDigest, isName } from '../../../../machines/kernel/ids.ts';
import { logLineText } from '../../../../machines/kernel/terminal-text.ts';
import type { HostClaim, Strategy } from '../../../../machines/workload/plan.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import type { RunRequest } from '../../../mesh/control/mesh-control.ts';
import { AMOUNT_MAX, APP_INSTANCES_MAX } from '../../../mesh/control/operations.ts';
import type { MeshInfo } from '../../../workload/mesh-status.ts';
import { readStart } from '../../../workload/spore/file-identity.ts';
import { KIND_BYTES, whatIs } from '../../../workload/spore/file-kind.ts';
import { findStartOfFile } from '../../../workload/start-command.ts';
import type { Invocation, Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { count, text, variablesIn } from '../../option-values.ts';
import { originHere, originOf, withOrigin } from '../../../deploy/origin.ts';
import { followDeployment } from '../../output/follow-deployment.ts';
import { noteLimit } from '../../output/machine-notes.ts';

/** Of a manifest that says nothing, which is no limit. */
const CPU_DEFAULT = 100;
const COUNTS = { min: 0, max: APP_INSTANCES_MAX };
const AMOUNTS = { min: 0, max: AMOUNT_MAX };

/** Sets the budget, publishes the plan, and follows it to its end. */
export const run: Run = async (invocation) => {
  const { args, home } = invocation;
  const hosts = await hostsOf(invocation);
  const wanted = { ...rangeOf(invocation), ...planOf(invocation), ...(hosts && { hosts }) };
  const control = connectControl(home);
  // Before anything is verified and stored for a mesh that does not run.
  const mesh = await control.info();
  const source = args['source'] ?? '';
  const said = text(invocation.options['origin']);
  // Git looks while files are packed. What a stored spore was made of is known from its first deployment.
  const [origin, what] = await Promise.all([
    said === undefined && existsSync(source) && isSource(source) ? originOf(source) : said,
    whatIsRun(invocation, mesh, source),
  ]);
  const request = { ...wanted, ...what };
  const plan = await withOrigin(originHere(origin), (origin) =>
    control.run({ ...request, ...(origin && { origin }) }),
  ).catch((error: unknown) => {
    noteRelease(invocation, error);
    throw error;
  });
  if (plan.nutrients.cpuMilli !== CPU_DEFAULT) noteLimit(invocation.out, mesh, 'cpu_milli');
  return followDeployment(invocation, control, plan);
};

/** What a release command said before it failed. */
export function noteRelease({ out }: Pick<Invocation, 'out'>, error: unknown): void {
  if (codeOf(error) !== 'MESH_ERR_FABRIC_RELEASE' || out.json) return;
  const { logTail = [] } = (error as { details?: { logTail?: readonly string[] } }).details ?? {};
  for (const line of logTail) out.note(`  ${logLineText(line)}`);
}

function rangeOf(invocation: Invocation): Pick<RunRequest, 'min' | 'max'> {
  const min = count(invocation, 'min', COUNTS);
  const max = count(invocation, 'max', COUNTS);
  if ((min ?? 1) > (max ?? Infinity))
    throw cliError('MESH_ERR_CLI_USAGE', `--min ${String(min ?? 1)} is over --max ${String(max)}.`);
  return { ...(min === undefined ? {} : { min }), ...(max === undefined ? {} : { max }) };
}

/** MESH_ERR_CLI_USAGE. */
export function planOf(
  invocation: Invocation,
): Omit<RunRequest, 'digest' | 'newerOnly' | 'min' | 'max'> {
  const app = invocation.args['app'] ?? '';
  if (!isName(app))
    throw cliError(
      'MESH_ERR_CLI_USAGE',
      `"${app}" cannot be the name of an app: lower-case letters, digits and inner hyphens.`,
    );
  const strategy = text(invocation.options['strategy']) as Strategy | undefined;
  const budget = Object.fromEntries(
    [
      ['maxInstances', count(invocation, 'maxInstances', COUNTS)] as const,
      ['cpuMilli', count(invocation, 'cpu', AMOUNTS)] as const,
      ['memoryMb', count(invocation, 'memory', AMOUNTS)] as const,
    ].filter(([, value]) => value !== undefined),
  );
  const env = variablesIn(text(invocation.options['env'])?.split('\0') ?? []);
  return {
    app,
    ...(Object.keys(env).length === 0 ? {} : { env }),
    ...(strategy === undefined ? {} : { strategy }),
    ...(invocation.options['anyName'] === true ? { anyName: true } : {}),
    ...(invocation.options['takeHost'] === true ? { takesHosts: true } : {}),
    ...(Object.keys(budget).length === 0 ? {} : { budget }),
  };
}

/** A spore may be an old one that somebody brings back; what is packed here is what its user has now. */
async function whatIsRun(
  invocation: Invocation,
  mesh: MeshInfo,
  source: string,
): Promise<Pick<RunRequest, 'digest' | 'newerOnly'>> {
  const { args, options } = invocation;
  if (!existsSync(source) || !isSource(source)) {
    const digest = await digestOf(invocation, source);
    return options['older'] === true ? { digest } : { digest, newerOnly: true };
  }
  const { publishSource } = await import('../../../deploy/publish.ts');
  const process = text(options['process']);
  return {
    digest: await publishSource(invocation, {
      app: args['app'] ?? '',
      path: source,
      process,
      mesh,
      // Of a commit; its files were written just now.
      createdAt: text(options['createdAt']),
    }),
  };
}

async function digestOf({ args, home }: Invocation, spore: string): Promise<string> {
  if (isDigest(spore)) return spore;
  if (existsSync(spore))
    return (await import('../../../deploy/publish.ts')).publishFile(home, spore, args['app']);
  const { isDigestOrBeginning, publishedDigest } = await import('../../../deploy/digests.ts');
  if (isDigestOrBeginning(spore)) return publishedDigest(spore, home);
  throw cliError('MESH_ERR_CLI_USAGE', `There is no file "${spore}", and it is not a digest.`);
}

/** A folder or a program, which is packed first; anything else has to be a spore. */
export function isSource(path: string): boolean {
  if (statSync(path).isDirectory()) return true;
  const isSpore = whatIs(path, readStart(path, KIND_BYTES)) === 'a spore';
  return !isSpore && findStartOfFile(path, '') !== undefined;
}

/** Of `--host` and `--path`; `none` takes all hosts from the app. MESH_ERR_CLI_USAGE. */
export async function hostsOf({ options }: Invocation): Promise<HostClaim[] | undefined> {
  const path = text(options['path']);
  const said = text(options['host']);
  if (said === undefined) {
    if (options['takeHost'] === true)
      throw cliError('MESH_ERR_CLI_USAGE', '--take-host needs --host: it moves those hosts.');
    if (path === undefined) return undefined;
    throw cliError('MESH_ERR_CLI_USAGE', '--path needs --host: it is a path of that host.');
  }
  if (said === 'none') return [];
  const { hostClaimSchema } = await import('../../../workload/fabric/arguments.schema.ts');
  const claims = said.split(',').map((one) => {
    const [, port, name = ''] = /^(?:([^=/]*)=)?(.*)$/s.exec(one) ?? [];
    const claim = hostClaimSchema.safeParse({
      ...(port !== undefined && { port: port.trim() }),
      // As browsers ask for it: `münchen.example` has an ASCII form (RFC 5891). What follows a host is dropped.
      host: (/[/\\?#]/.test(name) ? name : domainToASCII(name.trim()) || name).replace(/\.$/, ''),
      path: `/${(path ?? '').replace(/^\/|\/$/g, '')}`,
    });
    if (claim.success) return claim.data;
    const [issue] = claim.error.issues;
    const option = issue?.path[0] === 'path' ? `--path "${path ?? ''}"` : `--host "${one}"`;
    throw cliError('MESH_ERR_CLI_USAGE', `${option} ${issue?.message ?? 'is wrong'}.`);
  });
  return [...new Map(claims.map((claim) => [claim.host, claim])).values()];
}
