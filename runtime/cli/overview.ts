import { TOPICS } from './command-table.ts';
import { synonymsOf } from './aliases.ts';

/** The commands that a new user needs first. */
const FIRST_COMMANDS: readonly (readonly [command: string, does: string])[] = [
  ['mesh tour', 'take a five-minute guided tour'],
  ['mesh machine test NAME', 'run model-based tests on a state machine'],
  ['mesh up', 'start a mesh on this computer, in this terminal'],
  ['mesh inspect', 'open the actor inspector and the dashboard'],
  ['mesh run shop ./shop', 'deploy a folder or program, or a new version of it'],
];

/** The output of `mesh` without arguments: all command names on one screen of 80 by 24. */
export function overview(): string {
  const withSynonyms = (name: string): string => [name, ...synonymsOf(name)].join('|');
  const topics = Object.entries(TOPICS).map(
    ([topic, names]) => `  ${topic.padEnd(12)}${names.map(withSynonyms).join(', ')}`,
  );
  return `${['An actor runtime for XState that also deploys apps. Start with these commands:', '', ...FIRST_COMMANDS.map(([command, summary]) => `  ${command.padEnd(24)}${summary}`), '', 'All commands:', '', ...topics, '', 'Help for one command: mesh help COMMAND. For all commands: mesh --help.', 'On a remote server, over SSH: mesh --host USER@SERVER COMMAND.'].join('\n')}\n`;
}
