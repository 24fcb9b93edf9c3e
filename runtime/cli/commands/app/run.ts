import { existsSync } from 'node:fs';
import { domainToASCII } from 'node:url';
import { isDigest } from '../../../../machines/kernel/ids.ts';
import type { HostClaim, Plan, Strategy } from '../../../../machines/workload/plan.ts';
import { assertAppName, startDeployment } from '../../../deploy/deployment.ts';
import { isImageSource, isSource } from '../../../deploy/source-kind.ts';
import { connectControl, type ControlClient } from '../../../mesh/control/client.ts';
import type { RunRequest } from '../../../mesh/control/mesh-control.ts';
import { AMOUNT_MAX, APP_INSTANCES_MAX } from '../../../mesh/control/operations.ts';
import type { Invocation, Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { count, text } from '../../../library/commands/option-values.ts';
import { imageOptions, originOption, parseVariables } from '../../app-options.ts';
import { eventPrinter } from '../../output/deploy-events.ts';
import { followDeployment } from '../../output/follow-deployment.ts';

const COUNTS = { min: 0, max: APP_INSTANCES_MAX };
const AMOUNTS = { min: 0, max: AMOUNT_MAX };

/** Sets the budget, publishes the plan and waits for the deployment to finish. */
export const run: Run = async (invocation) => {
  const { args, home } = invocation;
  const hosts = await hostsOf(invocation);
  const origin = originOption(invocation);
  const wanted = {
    ...rangeOf(invocation),
    ...planOf(invocation),
    ...(hosts && { hosts }),
    ...(origin && { origin }),
  };
  const control = connectControl(home);
  const source = args['source'] ?? '';
  const isImage = imageOptions(invocation) !== undefined || isImageSource(source);
  const start = isImage || (existsSync(source) && isSource(source)) ? startSource : startPackage;
  return followDeployment(invocation, control, await start(invocation, control, source, wanted));
};

type Start = (
  invocation: Invocation,
  control: ControlClient,
  source: string,
  wanted: Omit<RunRequest, 'digest'>,
) => Promise<Plan>;

const startSource: Start = async (invocation, control, folder, wanted) => {
  const [{ startFolder }, { withDeployContext }] = await Promise.all([
    import('../../../deploy/deploy-folder.ts'),
    import('../../worker-pool.ts'),
  ]);
  const process = text(invocation.options['process']);
  return withDeployContext(invocation, ({ pool, onProgress }) =>
    startFolder(
      { ...control, pool },
      { ...wanted, folder, image: imageOptions(invocation), process, onProgress },
    ),
  );
};

/**
 * To prevent accidental downgrades, a package must be newer than the deployed one unless `--older`
 * is given.
 */
const startPackage: Start = async (invocation, control, source, wanted) => {
  // Fail early if the mesh is not running, before anything is verified or stored.
  const info = await control.info();
  const digest = await digestOf(invocation, source);
  const request = {
    ...wanted,
    digest,
    ...(invocation.options['older'] !== true && { newerOnly: true }),
  };
  return startDeployment(control, info, request, { onProgress: eventPrinter(invocation.out) });
};

function rangeOf(invocation: Invocation): Pick<RunRequest, 'min' | 'max'> {
  const min = count(invocation, 'min', COUNTS);
  const max = count(invocation, 'max', COUNTS);
  if ((min ?? 1) > (max ?? Infinity))
    throw cliError(
      'MESH_ERR_CLI_USAGE',
      `--min ${String(min ?? 1)} is greater than --max ${String(max)}.`,
    );
  return { ...(min === undefined ? {} : { min }), ...(max === undefined ? {} : { max }) };
}

/** Builds the plan from the command-line options. Throws MESH_ERR_CLI_USAGE. */
export function planOf(
  invocation: Invocation,
): Omit<RunRequest, 'digest' | 'newerOnly' | 'min' | 'max'> {
  const app = invocation.args['app'] ?? '';
  assertAppName(app);
  const strategy = text(invocation.options['strategy']) as Strategy | undefined;
  const budget = Object.fromEntries(
    [
      ['maxInstances', count(invocation, 'maxInstances', COUNTS)] as const,
      ['cpuMilli', count(invocation, 'cpu', AMOUNTS)] as const,
      ['memoryMb', count(invocation, 'memory', AMOUNTS)] as const,
    ].filter(([, value]) => value !== undefined),
  );
  const env = parseVariables(text(invocation.options['env'])?.split('\0') ?? []);
  return {
    app,
    ...(Object.keys(env).length === 0 ? {} : { env }),
    ...(strategy === undefined ? {} : { strategy }),
    ...(invocation.options['anyName'] === true ? { anyName: true } : {}),
    ...(invocation.options['takeHost'] === true ? { takesHosts: true } : {}),
    ...(Object.keys(budget).length === 0 ? {} : { budget }),
  };
}

async function digestOf(invocation: Invocation, spore: string): Promise<string> {
  if (isDigest(spore)) return spore;
  const { withDeployContext } = await import('../../worker-pool.ts');
  if (existsSync(spore)) {
    const { publishFile } = await import('../../../deploy/publish.ts');
    return withDeployContext(invocation, (context) =>
      publishFile(context, spore, invocation.args['app']),
    );
  }
  const { isDigestOrPrefix, publishedDigest } = await import('../../../deploy/digests.ts');
  if (isDigestOrPrefix(spore))
    return withDeployContext(invocation, (context) => publishedDigest(context, spore));
  throw cliError(
    'MESH_ERR_CLI_USAGE',
    `"${spore}" is neither an existing file nor a package digest.`,
    /^\w[\w.:/-]*[:@][\w.:-]+$/.test(spore)
      ? { hint: `For an image, write docker://${spore}` }
      : {},
  );
}

/**
 * Parses `--host` and `--path`. `--host none` removes all hosts from the app. Throws
 * MESH_ERR_CLI_USAGE.
 */
export async function hostsOf({ options }: Invocation): Promise<HostClaim[] | undefined> {
  const path = text(options['path']);
  const input = text(options['host']);
  if (input === undefined) {
    if (options['takeHost'] === true)
      throw cliError(
        'MESH_ERR_CLI_USAGE',
        '--take-host requires --host, which specifies the hosts to move.',
      );
    if (path === undefined) return undefined;
    throw cliError(
      'MESH_ERR_CLI_USAGE',
      '--path requires --host, because the path applies to those hosts.',
    );
  }
  return parseHostClaims(input, path);
}

/** Parses a comma-separated list of hosts. Throws MESH_ERR_CLI_USAGE. */
export async function parseHostClaims(input: string, path?: string): Promise<HostClaim[]> {
  if (input === 'none') return [];
  const { hostClaimSchema } = await import('../../../workload/fabric/arguments.schema.ts');
  const claims = input.split(',').map((one) => {
    const [, port, scheme, name = ''] = /^(?:([^=/]*)=)?(?:\s*(http):\/\/)?(.*)$/s.exec(one) ?? [];
    const claim = hostClaimSchema.safeParse({
      ...(port !== undefined && { port: port.trim() }),
      ...(scheme !== undefined && { scheme }),
      // Browsers request `münchen.example` in its ASCII form (RFC 5891). The conversion drops
      // anything after the host, so such names are left for the schema to reject.
      host: (/[/\\?#]/.test(name) ? name : domainToASCII(name.trim()) || name).replace(/\.$/, ''),
      path: `/${(path ?? '').replace(/^\/|\/$/g, '')}`,
    });
    if (claim.success) return claim.data;
    const [issue] = claim.error.issues;
    const option = issue?.path[0] === 'path' ? `--path "${path ?? ''}"` : `--host "${one}"`;
    throw cliError('MESH_ERR_CLI_USAGE', `${option} ${issue?.message ?? 'is invalid'}.`);
  });
  return [...new Map(claims.map((claim) => [claim.host, claim])).values()];
}
