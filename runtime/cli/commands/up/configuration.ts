/** Records how this server was started, so that `mesh node replace` can print it. */
import { statSync } from 'node:fs';
import { parse, stringify } from 'smol-toml';
import type { ServerConfiguration } from '../../../mesh/servers/shared-configuration.ts';
import { readSavedText } from '../../../system/saved-text.ts';
import type { Invocation } from '../../command.ts';
import { variableOf, type Settings } from '../../config.schema.ts';
import { optionsOf } from '../node/remembered-options.ts';

export function configurationOf(invocation: Invocation, settings: Settings): ServerConfiguration {
  const { sources, projectFile: path } = settings;
  const options = Object.entries(optionsOf(invocation)).filter(([flag]) => flag !== 'config');
  const variables = Object.keys(sources)
    .filter((key) => sources[key] === 'environment' && key !== 'home')
    .map((key) => [variableOf(key), process.env[variableOf(key)] ?? ''] as const);
  // A pipe cannot be read a second time.
  const isFile = path !== null && statSync(path, { throwIfNoEntry: false })?.isFile() === true;
  // Comments are dropped, because they may contain anything.
  const text = isFile ? stringify(parse(readSavedText(path))).trim() : '';
  return {
    options: Object.fromEntries(options),
    variables: Object.fromEntries(variables),
    file: path === null || text === '' ? null : { path, text },
  };
}
