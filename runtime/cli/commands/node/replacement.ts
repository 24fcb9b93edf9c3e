/** Describes how to start a replacement server like the server that it replaces. */
import { shellWord } from '../../../../machines/kernel/shell-word.ts';
import { readListenAddress } from '../../../edge/listen-address.ts';
import type { ServerConfiguration } from '../../../mesh/servers/shared-configuration.ts';

/** Whether an option refers to a file or an address that another server may not have. */
function isLocal([flag, value]: readonly [string, string | true]): boolean {
  if (flag !== 'listen') return flag === 'certificate' || flag === 'acme-eab-key-file';
  const hosts = String(value)
    .split(',')
    .map((one) => readListenAddress(one.trim())?.host ?? '');
  return hosts.some((host) => !/^(::1?|0\.0\.0\.0|127\..*)$/.test(host));
}

const indented = (lines: readonly string[]): string => lines.map((line) => `\n  ${line}`).join('');

/** Returns the words to append to `mesh up --join`, and the steps that the operator must take. */
export function replacementOf(name: string, configuration: ServerConfiguration | undefined) {
  if (configuration === undefined)
    return {
      words: [],
      steps: [`Add the options that ${name} was started with, such as --listen.`],
    };
  const { variables, file } = configuration;
  const options = Object.entries(configuration.options);
  const words = options.flatMap(([flag, value]) =>
    value === true ? [`--${flag}`] : [`--${flag}`, shellWord(value)],
  );
  const steps: string[] = [];
  // Options depend on each other, so the command gets either all of them or none.
  const needsEditing = options.some(isLocal);
  if (needsEditing)
    steps.push(
      `Add the options of ${name}, after changing its addresses and copying its files:${indented([words.join(' ')])}`,
    );
  const exports = Object.entries(variables).map(
    ([key, text]) => `export ${key}=${shellWord(text)}`,
  );
  if (exports.length > 0)
    steps.push(`First set the environment variables that ${name} had:${indented(exports)}`);
  if (file !== null)
    steps.push(
      `First copy the settings that ${name} had in ${file.path}:${indented(file.text.split('\n'))}`,
    );
  return { words: needsEditing ? [] : words, steps };
}
