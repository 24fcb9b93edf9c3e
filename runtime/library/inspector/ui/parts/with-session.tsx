import type { ComponentChildren } from 'preact';
import { session, login } from '../session.ts';
import { Empty } from './panel.tsx';

interface WithSessionProps {
  /** The command that prints a URL with a token. */
  readonly command: string;
  /** Whether `command` is a line for a script, and not for a shell. */
  readonly isScript?: boolean;
  readonly children: ComponentChildren;
}

/** Renders its children if there is a session, and otherwise explains how to get one. */
export function WithSession({ command, isScript, children }: WithSessionProps) {
  if (typeof session.value === 'string') return <>{children}</>;
  if (session.value === undefined) return null;
  if (login.value) return <>{login.value.page()}</>;
  return (
    <main>
      <Empty title="This page needs a one-time link" command={command}>
        {isScript ? 'Restart your script, or make it run this line,' : 'Run this command'} and open
        the URL that it prints. Each URL works once.
      </Empty>
    </main>
  );
}
