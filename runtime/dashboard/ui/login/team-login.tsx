import { effect } from '@preact/signals';
import { useState } from 'preact/hooks';
import { Icon, Mark } from '../../../library/inspector/ui/parts/icon.tsx';
import { session, type Login } from '../../../library/inspector/ui/session.ts';
import {
  account,
  canUsePasskeys,
  findAccount,
  logInByPasskey,
  loginFault,
  refreshAccount,
} from './login.ts';

/** The placeholder value of the session, because scripts cannot read its cookie. */
const COOKIE = 'cookie';

export const TEAM_LOGIN: Login = {
  enter: () =>
    new Promise((resolve) => {
      effect(() => {
        session.value = account.value ? COOKIE : account.value;
        if (account.value) resolve();
      });
      void findAccount();
    }),
  refresh: refreshAccount,
  page: () => <LoginPage />,
};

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
