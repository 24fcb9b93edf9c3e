import { COMMANDS, TOPICS, topicOf } from './command-table.ts';
import { synonymsOf } from './other-words.ts';

/** The commands that a new user needs first. */
const FIRST: readonly (readonly [command: string, does: string])[] = [
  ['mesh up', 'start a mesh on this computer, in this terminal'],
  ['mesh run shop ./shop', 'deploy a folder or program, or a new version of it'],
  ['mesh status', 'show the status of all apps'],
  ['mesh logs shop -f', "follow an app's logs"],
  ['mesh dashboard', 'open the dashboard in a browser'],
];

/** The output of `mesh` without arguments: all command names on one screen of 80 by 24. */
export function overview(): string {
  const names = new Set(
    COMMANDS.filter(({ isHidden }) => isHidden !== true).map(({ name }) => name.split(' ')[0]),
  );
  const topics = Object.keys(TOPICS).map(
    (topic) =>
      `  ${topic.padEnd(12)}${[...names]
        .filter((name = '') => topicOf(name) === topic)
        .map((name = '') => [name, ...synonymsOf(name)].join('|'))
        .join(', ')}`,
  );
  return `${['Run your apps on your own Linux servers. Start with these commands:', '', ...FIRST.map(([command, does]) => `  ${command.padEnd(24)}${does}`), '', 'All commands:', '', ...topics, '', 'Help for one command: mesh help COMMAND. For all commands: mesh --help.', 'On a remote server, over SSH: mesh --host USER@SERVER COMMAND.'].join('\n')}\n`;
}
