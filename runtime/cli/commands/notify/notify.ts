import { errorMessage } from '../../../../machines/kernel/coded-error.ts';
import { connectControl } from '../../../mesh/control/client.ts';
import type { NoticesView, ReceiverView } from '../../../mesh/alerts/alert-control.ts';
import {
  ADDRESS_CHARS_MAX,
  type AddReceiverRequest,
  type ReceiverKind,
} from '../../../mesh/alerts/channels.ts';
import { ALERT_KINDS, type TroubleKind } from '../../../mesh/alerts/incidents.ts';
import { readSavedText, savedText, trimmed } from '../../../system/saved-text.ts';
import type { Invocation, OptionValue, Run } from '../../command.ts';
import { cliError } from '../../errors.ts';
import { text } from '../../../library/commands/option-values.ts';
import { age, duration } from '../../../library/commands/output/format.ts';
import { table } from '../../../library/commands/output/table.ts';
import { readHidden, readStdin } from '../../stdin.ts';

/** Splits an option that was repeated or given with commas. */
const listOf = (value: OptionValue): readonly string[] | undefined =>
  text(value)
    ?.split(',')
    .map((one) => one.trim())
    .filter((one) => one !== '');

/**
 * Reads a secret from the first line of stdin, which keeps it out of the process list and off the
 * screen.
 */
async function lineFromStdin({ out }: Invocation, what: string): Promise<string> {
  const prompt = (): void => out.note(`Enter ${what} (input is hidden):`);
  const bytes = await (process.stdin.isTTY
    ? readHidden(ADDRESS_CHARS_MAX, prompt)
    : readStdin(ADDRESS_CHARS_MAX));
  return savedText(bytes, 'stdin', { isValue: true })
    .replace(/^\n+/, '')
    .replace(/\n[^]*$/, '');
}

function parseKinds(value: OptionValue): readonly TroubleKind[] | undefined {
  if (listOf(value)?.includes('all')) return ALERT_KINDS;
  return listOf(value)?.map((one) => {
    const kind = ALERT_KINDS.find((known) => known === one);
    if (kind !== undefined) return kind;
    throw cliError(
      'MESH_ERR_CLI_USAGE',
      `--only must be ${ALERT_KINDS.join(', ')} or all, not "${one}".`,
    );
  });
}

async function smtpOf(invocation: Invocation): Promise<Pick<AddReceiverRequest, 'smtp'>> {
  const { options } = invocation;
  const [server, user, from] = [options['smtp'], options['smtpUser'], options['from']].map(text);
  const file = text(options['passwordFile']);
  if (server === undefined && user === undefined && from === undefined && file === undefined)
    return {};
  const password =
    file !== undefined
      ? readPassword(file)
      : user === undefined
        ? undefined
        : await lineFromStdin(invocation, `the password of ${user}`);
  return {
    smtp: {
      ...(server !== undefined && { server }),
      ...(user !== undefined && { user }),
      ...(from !== undefined && { from }),
      ...(password && { password }),
    },
  };
}

function readPassword(path: string): string {
  try {
    return readSavedText(path, { isValue: true }).replace(/(?<!\n)\n+$/, '');
  } catch (cause) {
    throw cliError('MESH_ERR_CLI_INPUT', `Cannot read ${path}.`, { cause });
  }
}

export const add: Run = async (invocation) => {
  const { args, options, home, out } = invocation;
  const given = args['address'];
  const only = parseKinds(options['only']);
  const apps = listOf(options['app']);
  const name = text(options['name']);
  const kind = text(options['kind']) as ReceiverKind | undefined;
  const address =
    given === undefined || given === '-'
      ? trimmed(await lineFromStdin(invocation, 'the webhook URL'))
      : given;
  const added = await connectControl(home).addReceiver({
    address,
    ...(name !== undefined && { name }),
    ...(kind !== undefined && { kind }),
    ...(apps && { apps }),
    ...(only && { only }),
    ...(options['untested'] === true && { isUntested: true }),
    ...(await smtpOf(invocation)),
  });
  out.data(added, () => added.name);
  out.note(
    options['untested'] === true
      ? `Added the alert channel ${added.address}. To test it: mesh alerts test ${added.name}`
      : `Added the alert channel ${added.address} and delivered a test message.`,
  );
};

export const rm: Run = async ({ args, home, out }) => {
  const name = args['name'] ?? '';
  await connectControl(home).removeReceiver(name);
  out.data({ name }, () => name);
  out.note(`Removed the alert channel ${name}.`);
};

export const test: Run = async ({ args, home, out }) => {
  const control = connectControl(home);
  const { receivers: channels } = await control.notices();
  const names = args['name'] === undefined ? channels.map(({ name }) => name) : [args['name']];
  if (names.length === 0)
    throw cliError('MESH_ERR_CLI_USAGE', 'No alert channels are configured.', {
      hint: 'Add one: mesh alerts add ADDRESS',
    });
  const failures: unknown[] = [];
  for (const name of names)
    try {
      await control.testReceiver(name);
      out.note(`Delivered a test message to ${name}.`);
    } catch (error) {
      failures.push(error);
      if (names.length > 1) out.note(errorMessage(error));
    }
  if (failures.length > 0) throw failures[0];
  out.data({ delivered: names }, () => names.join('\n'));
};

const formatState = ({ problem, lastSentAt, nextTryAt }: ReceiverView, nowMs: number): string => {
  if (problem !== null) {
    const next = Date.parse(nextTryAt ?? '') - nowMs;
    return `not delivered: ${problem}${next > 0 ? `; next attempt in ${duration(next)}` : ''}`;
  }
  return lastSentAt === null ? 'no messages yet' : `last message ${age(lastSentAt, nowMs)} ago`;
};

const formatFilter = ({ apps, only }: ReceiverView): string =>
  [apps?.join(', '), only?.join(', ')].filter(Boolean).join('; ') || 'everything';

/** Formats the output of `mesh alerts ls`. */
function formatAlerts(
  { receivers: channels, troubles: problems }: NoticesView,
  nowMs: number,
): string {
  const parts: string[] = [];
  if (channels.length > 0)
    parts.push(
      table(
        ['name', 'address', 'alerts', 'state'],
        channels.map((one) => [one.name, one.address, formatFilter(one), formatState(one, nowMs)]),
      ),
    );
  if (problems.length > 0)
    parts.push(
      table(
        ['since', 'incident', 'see'],
        problems.map(({ since, machine: server, text: what, command }) => [
          age(since, nowMs),
          server === null ? what : `${server}: ${what}`,
          command,
        ]),
      ),
    );
  return parts.join('\n\n');
}

export const ls: Run = async ({ home, out }) => {
  const view = await connectControl(home).notices();
  const { receivers: channels, troubles: problems } = view;
  if (channels.length === 0)
    out.note('No alert channels are configured. Add one: mesh alerts add ADDRESS');
  else if (problems.length === 0) out.note('There are no open incidents.');
  if (channels.length + problems.length > 0 || out.json)
    out.data(view, (view) => formatAlerts(view, Date.now()));
};
