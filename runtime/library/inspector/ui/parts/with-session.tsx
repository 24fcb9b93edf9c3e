import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';
import {
  hasLogins,
  canUsePasskeys,
  logInByPasskey,
  loginFault,
} from '../../../../dashboard/ui/login/login.ts';
import { session } from '../session.ts';
import { Empty } from './panel.tsx';
import { Icon, Mark } from './icon.tsx';

interface WithSessionProps {
  /** The command that prints a URL with a token. */
  readonly command: string;
  readonly children: ComponentChildren;
}

/** Renders its children if there is a session, and otherwise explains how to get one. */
export function WithSession({ command, children }: WithSessionProps) {
  if (typeof session.value === 'string') return <>{children}</>;
  if (session.value === undefined) return null;
  if (hasLogins) return <LoginPage />;
  return (
    <main>
      <Empty title="This page needs a one-time link" command={command}>
        Run this command and open the URL that it prints. Each URL works once.
      </Empty>
    </main>
  );
}

function LoginPage() {
  const [isLoggingIn, setLoggingIn] = useState(false);
  const ask = async (): Promise<void> => {
    setLoggingIn(true);
    await logInByPasskey();
    setLoggingIn(false);
  };
  return (
    <main class="login">
      <section class="panel" aria-label="Log in">
        <Mark />
        <h1>{location.hostname}</h1>
        {loginFault.value !== null && (
          <p class="because" role="alert">
            <Icon name="warning" />
            <span>{loginFault.value}</span>
          </p>
        )}
        {canUsePasskeys && (
          <button type="button" class="primary" disabled={isLoggingIn} onClick={() => void ask()}>
            <Icon name="key" />
            Log in with a passkey
          </button>
        )}
        <p class="soft">
          {canUsePasskeys ? 'No passkey yet? ' : ''}Ask an administrator for a login link. They can
          create one with:
        </p>
        <code class="command">mesh access link NAME</code>
      </section>
    </main>
  );
}
