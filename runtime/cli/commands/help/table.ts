/** The help and diagnostic commands. */
import type { CommandSpec } from '../../command.ts';
import { SERVING_OPTIONS } from '../../serving-options.ts';
import { EXPLAIN_COMMAND } from '../../../library/commands/command-table.ts';

export const HELP_COMMANDS: readonly CommandSpec[] = [
  {
    name: 'version',
    summary: 'print the version',
    isHidden: true,
    load: async () => (await import('./help.ts')).version,
  },
  {
    name: 'help',
    summary: 'show help for a command',
    args: [
      { name: '[command]', summary: 'command (default: an overview)' },
      { name: '[subcommand]', summary: 'subcommand, such as `add` in `mesh trust add`' },
    ],
    examples: ['mesh help run', 'mesh help trust add'],
    load: async () => (await import('./help.ts')).run,
  },
  {
    ...EXPLAIN_COMMAND,
    load: async () => (await import('./explain.ts')).run,
  },
  {
    name: 'doctor',
    summary: 'check whether a mesh can run on this server',
    options: SERVING_OPTIONS.slice(0, 2),
    load: async () => (await import('./doctor.ts')).run,
  },
  {
    name: 'completion',
    summary: 'print a shell completion script',
    args: [{ name: '<shell>', summary: 'bash, zsh or fish' }],
    examples: [
      'mesh completion bash > ~/.local/share/bash-completion/completions/mesh',
      'mesh completion zsh > ~/.zfunc/_mesh       # with `fpath+=~/.zfunc` before `compinit`',
      'mesh completion fish > ~/.config/fish/completions/mesh.fish',
    ],
    load: async () => (await import('./completion.ts')).run,
  },
  {
    name: 'complete',
    summary: 'print the completions of the last word (used by the completion script)',
    args: [{ name: '[words...]', summary: 'words after `mesh`' }],
    isHidden: true,
    load: async () => (await import('./completion.ts')).complete,
  },
];
