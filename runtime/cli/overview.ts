import { COMMANDS, inOrder, TOPICS, topicOf } from './command-table.ts';

/** The commands that a new user needs first. */
const FIRST: readonly (readonly [command: string, does: string])[] = [
  ['mesh up', 'start a mesh on this machine, in this terminal'],
  ['mesh run shop ./shop', 'deploy a folder or a program, and each new version'],
  ['mesh status', 'see what runs, and why something does not'],
  ['mesh logs shop -f', 'follow what an app prints'],
  ['mesh inspect', 'open the page of the mesh in a browser'],
];

/** The output of `mesh` without arguments: all command names on one screen of 80 by 24. */
export function overview(): string {
  const names = new Set(
    inOrder(COMMANDS)
      .filter(({ isHidden }) => isHidden !== true)
      .map(({ name }) => name.split(' ')[0]),
  );
  const topics = Object.keys(TOPICS).map(
    (topic) =>
      `  ${topic.padEnd(12)}${[...names].filter((name = '') => topicOf(name) === topic).join(', ')}`,
  );
  return `${[
    'Run your programs on your own Linux machines. Begin with these:',
    '',
    ...FIRST.map(([command, does]) => `  ${command.padEnd(24)}${does}`),
    '',
    'All commands:',
    '',
    ...topics,
    '',
    'One in detail: mesh help COMMAND. All with a line each: mesh --help.',
    'On another machine, over SSH: mesh --host USER@MACHINE COMMAND.',
  ].join('\n')}\n`;
}
