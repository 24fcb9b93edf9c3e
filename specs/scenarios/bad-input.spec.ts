/** What each command says to input that it cannot use: a code, a hint, and its exit code. */
import { mkdirSync, writeFileSync } from 'node:fs';
import { describe, expect, it } from 'vitest';
import { COMMANDS } from '../../runtime/cli/command-table.ts';
import { EXIT, type ExitCode } from '../../runtime/cli/exit-code.ts';
import { serveControl } from '../../runtime/mesh/control/server.ts';
import { startMesh } from '../../runtime/mesh/mesh.ts';
import { startCommandHost, type CommandHost } from '../support/mesh/command-host.ts';
import { mesh } from '../support/mesh/command.ts';
import { scratch, type Scratch } from '../support/scratch.ts';

const DIGEST = '0'.repeat(64);
const MANIFEST = '{"name":"hello","version":"1.0.0","runtime":{"command":"{binary}"}}';

type Row = readonly [line: string, code: string, exit: ExitCode];

const USAGE = 'MESH_ERR_CLI_USAGE';

/** DIGEST is one that nobody published; the files are those of `writeFiles`. */
const ROWS: readonly Row[] = [
  ['dev --port 99999', USAGE, EXIT.usage],
  ['dev --nodes 0', USAGE, EXIT.usage],
  ['up --port abc', USAGE, EXIT.usage],
  ['up --port 8090 --listen :8090', USAGE, EXIT.usage],
  ['up --listen :8091 --certificate absent.pem', USAGE, EXIT.usage],
  ['up --nodes -1', USAGE, EXIT.usage],
  ['up shop', USAGE, EXIT.usage],
  ['up shop ./absent', USAGE, EXIT.usage],
  ['up Not/A/Name .', USAGE, EXIT.usage],
  ['up --host shop.example.com', USAGE, EXIT.usage],
  ['up --env A=b', USAGE, EXIT.usage],
  ['up shop . --env A', USAGE, EXIT.usage],
  ['up --admin-port 70000', USAGE, EXIT.usage],
  ['up --on-runtime-death perhaps', USAGE, EXIT.usage],
  ['up --coordinator nowhere', USAGE, EXIT.usage],
  ['up --coordinator 127.0.0.1:7443', USAGE, EXIT.usage],
  ['up --coordinator-key abc', USAGE, EXIT.usage],
  ['upgrade extra', USAGE, EXIT.usage],
  ['service install --port 99999 --print', USAGE, EXIT.usage],
  ['service uninstall extra', USAGE, EXIT.usage],
  ['service status extra', USAGE, EXIT.usage],
  ['setup --email nobody', USAGE, EXIT.usage],
  ['access add absent.pub', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  ['access add junk', 'MESH_ERR_ACCESS_KEY', EXIT.verification],
  ['access ls extra', USAGE, EXIT.usage],
  ['access set nobody --app shop', 'MESH_ERR_ACCESS_UNKNOWN', EXIT.notFound],
  ['access rm nobody', 'MESH_ERR_ACCESS_UNKNOWN', EXIT.notFound],
  ['access link nobody', 'MESH_ERR_INSPECT_NO_HOST', EXIT.failed],
  ['access logout nobody', 'MESH_ERR_INSPECT_NO_HOST', EXIT.failed],
  ['git create Not.A.Name', USAGE, EXIT.usage],
  ['git ls extra', USAGE, EXIT.usage],
  ['git rm absent', USAGE, EXIT.usage],
  ['notify add nowhere', 'MESH_ERR_NOTICE_INVALID', EXIT.usage],
  ['notify ls extra', USAGE, EXIT.usage],
  ['notify test nobody', 'MESH_ERR_NOTICE_UNKNOWN', EXIT.notFound],
  ['notify rm nobody', 'MESH_ERR_NOTICE_UNKNOWN', EXIT.notFound],
  ['keygen Alice', 'MESH_ERR_KEY_NAME', EXIT.usage],
  ['keygen ../alice', 'MESH_ERR_KEY_NAME', EXIT.usage],
  ['keygen alice', 'MESH_ERR_KEY_EXISTS', EXIT.conflict],
  ['trust add absent.pub', 'MESH_ERR_KEY_UNREADABLE', EXIT.failed],
  ['trust add junk', 'MESH_ERR_KEY_MALFORMED', EXIT.verification],
  ['trust add alice.pub --app Not.A.Name', 'MESH_ERR_TRUST_ENTRY', EXIT.usage],
  ['trust ls extra', USAGE, EXIT.usage],
  ['trust rm nobody', 'MESH_ERR_TRUST_UNKNOWN', EXIT.notFound],
  ['apply absent.toml', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  ['apply good.json', 'MESH_ERR_CLI_PROJECT_INVALID', EXIT.usage],
  ['db add oracle --for shop', USAGE, EXIT.usage],
  ['db add postgres', USAGE, EXIT.usage],
  ['export extra', USAGE, EXIT.usage],
  ['convert good.json', 'MESH_ERR_CLI_PROJECT_INVALID', EXIT.usage],
  ['init absent', USAGE, EXIT.usage],
  ['build service -m good.json', USAGE, EXIT.usage],
  ['build absent -m good.json -k alice.key', 'MESH_ERR_SPORE_UNREADABLE', EXIT.failed],
  ['build untrusted.spore -m good.json -k alice.key', USAGE, EXIT.usage],
  ['build empty -m good.json -k alice.key', 'MESH_ERR_SPORE_UNREADABLE', EXIT.failed],
  ['build folder -m good.json -k alice.key', 'MESH_ERR_SPORE_MANIFEST', EXIT.usage],
  ['build service -m absent.json -k alice.key', 'MESH_ERR_SPORE_UNREADABLE', EXIT.failed],
  ['build service -m junk -k alice.key', 'MESH_ERR_SPORE_JSON', EXIT.usage],
  ['build service -m bad.json -k alice.key', 'MESH_ERR_SPORE_MANIFEST', EXIT.usage],
  ['build service -m good.json -k absent.key', 'MESH_ERR_KEY_UNREADABLE', EXIT.failed],
  ['build service -m good.json -k junk', 'MESH_ERR_KEY_MALFORMED', EXIT.verification],
  ['build service -m good.json -k alice.pub', 'MESH_ERR_KEY_MALFORMED', EXIT.verification],
  ['build service -m good.json -k alice.key --created-at yesterday', USAGE, EXIT.usage],
  [
    'build service -m good.json -k alice.key -o folder/absent/x.spore',
    'MESH_ERR_SPORE_WRITE',
    EXIT.failed,
  ],
  ['verify absent.spore', 'MESH_ERR_SPORE_UNREADABLE', EXIT.failed],
  ['verify folder', 'MESH_ERR_SPORE_UNREADABLE', EXIT.failed],
  ['verify junk', 'MESH_ERR_CLI_VERIFICATION_FAILED', EXIT.verification],
  ['verify empty', 'MESH_ERR_CLI_VERIFICATION_FAILED', EXIT.verification],
  ['verify untrusted.spore', 'MESH_ERR_CLI_VERIFICATION_FAILED', EXIT.verification],
  ['verify untrusted.spore --digest abc', USAGE, EXIT.usage],
  ['publish absent.spore', 'MESH_ERR_SPORE_UNREADABLE', EXIT.failed],
  ['publish folder', 'MESH_ERR_SPORE_UNREADABLE', EXIT.failed],
  ['publish junk', 'MESH_ERR_SPORE_CONTAINER', EXIT.verification],
  ['publish untrusted.spore', 'MESH_ERR_SPORE_UNTRUSTED', EXIT.verification],
  ['run Hello DIGEST', USAGE, EXIT.usage],
  ['run hello abc', USAGE, EXIT.usage],
  ['run hello DIGEST', 'MESH_ERR_REPO_UNKNOWN', EXIT.notFound],
  ['run hello 0000', 'MESH_ERR_REPO_UNKNOWN', EXIT.notFound],
  ['run hello junk', 'MESH_ERR_SPORE_CONTAINER', EXIT.verification],
  ['run hello DIGEST --min two', USAGE, EXIT.usage],
  ['run hello DIGEST --min 3 --max 1', USAGE, EXIT.usage],
  ['run hello DIGEST --strategy all_at_once', USAGE, EXIT.usage],
  ['run hello DIGEST --cpu -5', USAGE, EXIT.usage],
  ['ps extra', USAGE, EXIT.usage],
  ['top extra', USAGE, EXIT.usage],
  ['traffic shop --since never', USAGE, EXIT.usage],
  ['node rename alpha', USAGE, EXIT.usage],
  ['status nobody', 'MESH_ERR_FABRIC_UNKNOWN_APP', EXIT.notFound],
  ['help nothing', USAGE, EXIT.usage],
  ['status Not.A.Name', 'MESH_ERR_CONTROL_INVALID_REQUEST', EXIT.usage],
  ['history nobody', 'MESH_ERR_FABRIC_UNKNOWN_APP', EXIT.notFound],
  ['logs nobody --lines -1', USAGE, EXIT.usage],
  ['logs nobody --lines 5', 'MESH_ERR_FABRIC_UNKNOWN_APP', EXIT.notFound],
  ['logs ../etc', USAGE, EXIT.usage],
  ['logs nobody --since yesterday', USAGE, EXIT.usage],
  ['logs nobody --since 10m --follow', 'MESH_ERR_FABRIC_UNKNOWN_APP', EXIT.notFound],
  ['tree extra', USAGE, EXIT.usage],
  ['rollback nobody', 'MESH_ERR_FABRIC_UNKNOWN_APP', EXIT.notFound],
  ['rollback nobody first', USAGE, EXIT.usage],
  ['scale nobody --min 1', 'MESH_ERR_FABRIC_UNKNOWN_APP', EXIT.notFound],
  ['scale nobody --min 3 --max 1', USAGE, EXIT.usage],
  ['scale nobody', USAGE, EXIT.usage],
  ['restart nobody', 'MESH_ERR_FABRIC_UNKNOWN_APP', EXIT.notFound],
  ['stop nobody', 'MESH_ERR_FABRIC_UNKNOWN_APP', EXIT.notFound],
  ['rm nobody', 'MESH_ERR_FABRIC_UNKNOWN_APP', EXIT.notFound],
  ['coordinator init --listen nowhere', USAGE, EXIT.usage],
  ['coordinator init --store paper', USAGE, EXIT.usage],
  ['coordinator init --folder made', 'MESH_ERR_COORDINATOR_INITIALISED', EXIT.conflict],
  ['coordinator init --folder p --peer-keys junk', 'MESH_ERR_KEY_MALFORMED', EXIT.verification],
  ['coordinator start', 'MESH_ERR_COORDINATOR_CONFIG', EXIT.notFound],
  ['coordinator start --folder spoilt', 'MESH_ERR_COORDINATOR_CONFIG', EXIT.notFound],
  ['coordinator start --folder made --recovery-wait-ms 1', USAGE, EXIT.usage],
  ['coordinator set-manifest absent.json', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  ['coordinator set-manifest junk', 'MESH_ERR_COORDINATOR_MANIFEST_INVALID', EXIT.usage],
  ['coordinator set-manifest made/manifest.json --previous abc', USAGE, EXIT.usage],
  [
    'coordinator set-manifest made/manifest.json --folder made',
    'MESH_ERR_TRANSPORT_CONNECT',
    EXIT.unreachable,
  ],
  ['coordinator sign absent', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  ['coordinator manifest extra', USAGE, EXIT.usage],
  ['coordinator allow junk', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  [
    'coordinator allow untrusted.spore --folder made',
    'MESH_ERR_CLI_VERIFICATION_FAILED',
    EXIT.verification,
  ],
  ['coordinator verify --manifest junk', 'MESH_ERR_COORDINATOR_MANIFEST_INVALID', EXIT.usage],
  ['coordinator verify --folder made', 'MESH_ERR_TRANSPORT_CONNECT', EXIT.unreachable],
  ['coordinator recover --key absent.key', 'MESH_ERR_KEY_UNREADABLE', EXIT.failed],
  [
    'coordinator recover --key made/keys/workload-owner.key',
    'MESH_ERR_KEY_MALFORMED',
    EXIT.verification,
  ],
  ['coordinator recover --folder made', USAGE, EXIT.usage],
  [
    'coordinator recover --folder made --share junk',
    'MESH_ERR_COORDINATOR_SEED_MALFORMED',
    EXIT.verification,
  ],
  ['coordinator status --address nowhere', USAGE, EXIT.usage],
  ['coordinator status --address 127.0.0.1:1', 'MESH_ERR_TRANSPORT_CONNECT', EXIT.unreachable],
  ['coordinator status --folder folder', 'MESH_ERR_COORDINATOR_CONFIG', EXIT.notFound],
  ['coordinator add-owner', USAGE, EXIT.usage],
  ['cert ls shop extra', USAGE, EXIT.usage],
  ['cert revoke', USAGE, EXIT.usage],
  ['cert rotate extra', USAGE, EXIT.usage],
  ['cert show absent.pem', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  ['cert show junk', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  ['cert show -', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  ['inspect --port 99999', USAGE, EXIT.usage],
  ['inspect record --for soon', USAGE, EXIT.usage],
  ['inspect record --for 1s -o junk', 'MESH_ERR_CLI_OUTPUT', EXIT.failed],
  ['inspect listen --port 99999', USAGE, EXIT.usage],
  ['inspect open absent.jsonl', 'MESH_ERR_INSPECT_RECORDING', EXIT.failed],
  ['inspect open junk', 'MESH_ERR_INSPECT_RECORDING', EXIT.failed],
  ['send mesh/worker-pool junk', USAGE, EXIT.usage],
  ['send mesh/worker-pool absent.json', USAGE, EXIT.usage],
  ['send mesh/worker-pool {"kind":"x"}', USAGE, EXIT.usage],
  ['send', USAGE, EXIT.usage],
  ['send mesh/worker-pool {"type":"x"}', 'MESH_ERR_INSPECT_READ_ONLY', EXIT.failed],
  ['cluster ls absent.sqlite', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  ['cluster ls absent.sqlite --find 4 --state open', 'MESH_ERR_CLI_USAGE', EXIT.usage],
  ['cluster count absent.sqlite --older-than soon', 'MESH_ERR_CLI_USAGE', EXIT.usage],
  ['cluster show shop/a absent.sqlite', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  ['cluster history shop/a mysql://db', 'MESH_ERR_CLUSTER_SETUP', EXIT.failed],
  ['cluster pause shop/a absent.sqlite', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  ['cluster resume shop/a absent.sqlite', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  ['cluster retry shop/a absent.sqlite', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  ['cluster delete shop absent.sqlite --older-than 1h', 'MESH_ERR_CLI_USAGE', EXIT.usage],
  ['cluster repair shop/a absent.json absent.sqlite', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  ['cluster dead-letters shop absent.sqlite --limit 0', 'MESH_ERR_CLI_USAGE', EXIT.usage],
  ['cluster replay 1 absent.sqlite', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  ['cluster import absent.sqlite mysql://db', 'MESH_ERR_CLUSTER_SETUP', EXIT.failed],
  ['cluster restore shop/a mysql://db', 'MESH_ERR_CLUSTER_SETUP', EXIT.failed],
  ['journal ls absent.sqlite', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  ['journal show absent.sqlite shop/a', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  ['journal retry absent.sqlite shop/a', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  ['journal repair absent.sqlite shop/a absent.json', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  ['journal discard absent.sqlite shop/a', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  ['journal restore absent.sqlite shop/a', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  ['journal backup absent.sqlite copy.sqlite', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  ['machine ls extra', USAGE, EXIT.usage],
  ['machine graph nobody', 'MESH_ERR_CHART_UNKNOWN', EXIT.notFound],
  ['machine graph rollout --format pdf', USAGE, EXIT.usage],
  ['machine check absent.json rollout', 'MESH_ERR_CHART_OLD', EXIT.failed],
  ['machine check good.json rollout', 'MESH_ERR_CHART_OLD', EXIT.failed],
  ['relay start --port 70000', USAGE, EXIT.usage],
  ['peer start', 'MESH_ERR_PEER_RELAY', EXIT.usage],
  ['peer start --relay somewhere', USAGE, EXIT.usage],
  ['peer start --feed-port no', USAGE, EXIT.usage],
  ['peer id --mesh-id My.Mesh', USAGE, EXIT.usage],
  ['peer invite Not/A/Name', USAGE, EXIT.usage],
  ['peer invitations extra', USAGE, EXIT.usage],
  ['peer revoke nobody', 'MESH_ERR_PEER_UNKNOWN', EXIT.notFound],
  ['peer join peer1-cut', 'MESH_ERR_PEER_INVITATION', EXIT.failed],
  ['msg ls --kind secret', USAGE, EXIT.usage],
  ['peer add absent.pub', 'MESH_ERR_PEER_KEY', EXIT.usage],
  ['peer add junk', 'MESH_ERR_KEY_MALFORMED', EXIT.verification],
  ['peer add DIGEST', 'MESH_ERR_PEER_KEY', EXIT.usage],
  ['peer add DIGEST --name Not/A/Name', USAGE, EXIT.usage],
  ['peer status extra', USAGE, EXIT.usage],
  ['peer ls extra', USAGE, EXIT.usage],
  ['peer rotate extra', USAGE, EXIT.usage],
  ['peer replace nobody DIGEST', 'MESH_ERR_PEER_KEY', EXIT.usage],
  ['peer rm nobody', 'MESH_ERR_PEER_UNKNOWN', EXIT.notFound],
  ['msg post', USAGE, EXIT.usage],
  ['msg post hello --ttl 604801', USAGE, EXIT.usage],
  ['msg post hello --reply-to abc', USAGE, EXIT.usage],
  ['msg resend abc', 'MESH_ERR_PEER_MESSAGE_UNKNOWN', EXIT.notFound],
  ['msg send nobody hello', 'MESH_ERR_PEER_UNKNOWN', EXIT.notFound],
  ['msg ls --lines 0', USAGE, EXIT.usage],
  ['msg feed --port 70000', USAGE, EXIT.usage],
  ['msg feed', 'MESH_ERR_PEER_NOT_RUNNING', EXIT.unreachable],
  ['msg tail', 'MESH_ERR_PEER_NOT_RUNNING', EXIT.unreachable],
  ['msg tail --after -1', USAGE, EXIT.usage],
  ['sync', 'MESH_ERR_PEER_RELAY', EXIT.usage],
  ['sync --timeout 0', USAGE, EXIT.usage],
  ['machine test nobody', 'MESH_ERR_CHART_UNKNOWN', EXIT.notFound],
  ['machine test sync --min lots', USAGE, EXIT.usage],
  ['machine test sync --update', USAGE, EXIT.usage],
  ['machine test rollout --model absent.mjs', 'MESH_ERR_CHART_MODULE', EXIT.failed],
  ['tour extra', USAGE, EXIT.usage],
  ['invite', 'MESH_ERR_MACHINE_ALONE', EXIT.failed],
  ['node ls extra', USAGE, EXIT.usage],
  ['node rm nobody', 'MESH_ERR_MACHINE_ALONE', EXIT.failed],
  ['node drain nobody', 'MESH_ERR_MACHINE_ALONE', EXIT.failed],
  ['node promote nobody', 'MESH_ERR_MACHINE_ALONE', EXIT.failed],
  ['node demote nobody', 'MESH_ERR_MACHINE_ALONE', EXIT.failed],
  ['node replace nobody', 'MESH_ERR_MACHINE_ALONE', EXIT.failed],
  ['leave', 'MESH_ERR_MACHINE_ALONE', EXIT.failed],
  ['env set hello junk', USAGE, EXIT.usage],
  ['env ls', USAGE, EXIT.usage],
  ['env rm hello', USAGE, EXIT.usage],
  ['secret set hello PASSWORD --from-file absent', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  ['secret set hello', USAGE, EXIT.usage],
  ['exec nobody ls', 'MESH_ERR_FABRIC_UNKNOWN_APP', EXIT.notFound],
  ['job ls nobody', 'MESH_ERR_FABRIC_INVALID', EXIT.usage],
  ['job run nobody', 'MESH_ERR_FABRIC_INVALID', EXIT.usage],
  ['data export nobody', USAGE, EXIT.usage],
  ['data import nobody junk', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  ['data undo nobody', 'MESH_ERR_CLI_INPUT', EXIT.failed],
  ['data replaced No_Name', 'MESH_ERR_CONTROL_INVALID_REQUEST', EXIT.usage],
  ['data prune No_Name', 'MESH_ERR_CONTROL_INVALID_REQUEST', EXIT.usage],
  ['data move nobody beta', 'MESH_ERR_MACHINE_ALONE', EXIT.failed],
  ['data init nobody', 'MESH_ERR_FABRIC_UNKNOWN_APP', EXIT.notFound],
  ['backup', 'MESH_ERR_BACKUP_REFUSED', EXIT.failed],
  ['backup ls nowhere', USAGE, EXIT.usage],
  ['restore --app nobody', 'MESH_ERR_BACKUP_REFUSED', EXIT.failed],
  ['peer mute nobody', 'MESH_ERR_PEER_UNKNOWN', EXIT.notFound],
  ['peer block nobody', 'MESH_ERR_PEER_UNKNOWN', EXIT.notFound],
  ['peer unblock nobody', 'MESH_ERR_PEER_UNKNOWN', EXIT.notFound],
  ['group create Not/A/Name', 'MESH_ERR_PEER_GROUP', EXIT.failed],
  ['group invite nobody alice', 'MESH_ERR_SEALED_GROUP_KEY', EXIT.verification],
  ['group join nobody', 'MESH_ERR_PEER_GROUP', EXIT.failed],
  ['group rotate nobody', 'MESH_ERR_SEALED_GROUP_KEY', EXIT.verification],
  ['group leave nobody', 'MESH_ERR_SEALED_GROUP_KEY', EXIT.verification],
  ['group ls extra', USAGE, EXIT.usage],
  ['group send nobody hello', 'MESH_ERR_SEALED_GROUP_KEY', EXIT.verification],
  ['msg reply abc hello', 'MESH_ERR_PEER_MESSAGE_UNKNOWN', EXIT.notFound],
  ['msg keep abc', 'MESH_ERR_PEER_MESSAGE_UNKNOWN', EXIT.notFound],
  ['explain MESH_ERR_NO_SUCH', 'MESH_ERR_CLI_UNKNOWN_CODE', EXIT.notFound],
  ['doctor --nodes none', USAGE, EXIT.usage],
  ['completion tcsh', USAGE, EXIT.usage],
  ['no-such-command', USAGE, EXIT.usage],
  ['--progress loud ps', USAGE, EXIT.usage],
  ['ps --config absent.toml', 'MESH_ERR_CLI_CONFIG_UNREADABLE', EXIT.usage],
];

async function writeFiles(dir: Scratch): Promise<void> {
  writeFileSync(dir.file('service'), '#!/bin/sh\n');
  writeFileSync(dir.file('junk'), 'no spore, no key, no manifest');
  writeFileSync(dir.file('empty'), '');
  writeFileSync(dir.file('good.json'), MANIFEST);
  writeFileSync(dir.file('bad.json'), MANIFEST.replace('hello', 'Not A Name'));
  mkdirSync(dir.file('folder'));
  mkdirSync(dir.file('spoilt'));
  writeFileSync(dir.file('spoilt/coordinator.json'), '{"version":2}');
  await mesh(['keygen', 'alice'], { cwd: dir.path });
  await mesh(['coordinator', 'init', '--folder', 'made'], { cwd: dir.path });
  await mesh(['build', '-m', 'good.json', 'service', '-k', 'alice.key', '-o', 'untrusted.spore'], {
    cwd: dir.path,
  });
}

async function refusalOf(commands: CommandHost, line: string): Promise<Row | string> {
  const args = line.replace('DIGEST', DIGEST).split(' ');
  const { exitCode, stdout } = await commands.run([...args, '--json']);
  const { error } = JSON.parse(stdout) as { error?: { code: string; hint: string } };
  return (error?.hint ?? '').length > 0
    ? [line, error?.code ?? '', exitCode as ExitCode]
    : `${line}: no hint in ${stdout}`;
}

describe('mesh COMMAND with invalid input', () => {
  it('prints an error code and a hint, and exits with the matching exit code', async () => {
    using dir = scratch();
    await writeFiles(dir);
    const running = await startMesh({ home: dir.file('.mesh'), port: 0, nodes: 1 });
    const server = await serveControl(running, { home: dir.file('.mesh') });
    try {
      await using commands = startCommandHost(dir.path);
      const found: (Row | string)[] = [];
      for (const [line] of ROWS) found.push(await refusalOf(commands, line));
      expect(found).toEqual(ROWS);
    } finally {
      await server.close();
      await running.stop();
    }
  });

  it('has a test case for every command', () => {
    const shown = ROWS.map(([line]) => line);
    const missing = COMMANDS.filter(
      ({ name, isHidden }) =>
        isHidden !== true && !shown.some((line) => line === name || line.startsWith(`${name} `)),
    );
    expect(missing.map(({ name }) => name)).toEqual([]);
  });
});
