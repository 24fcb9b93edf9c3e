import { useState } from 'preact/hooks';
import { changeSession } from './api.ts';
import { Form } from './form.tsx';

export function SignIn({ needsInvite }: { needsInvite: boolean }) {
  const [isNew, setNew] = useState(false);

  return (
    <main class="centered">
      <img src="logo.svg" alt="" width="48" />
      <h1>{isNew ? 'Create your account' : 'Sign in to Order Desk'}</h1>
      <p class="muted">An agent that handles orders, and asks before it pays.</p>

      <Form
        class="card sign-in"
        action={(fields) => changeSession(isNew ? 'sign-up' : 'sign-in', fields)}
      >
        <label>
          Name
          <input name="name" autocomplete="username" autocapitalize="none" required />
        </label>
        <label>
          Password
          <input
            name="password"
            type="password"
            autocomplete={isNew ? 'new-password' : 'current-password'}
            placeholder={isNew ? 'At least 10 characters' : ''}
            required
          />
        </label>
        {isNew && needsInvite && (
          <label>
            Invite code
            <input name="invite" autocomplete="off" required />
          </label>
        )}
        <button class="primary">{isNew ? 'Create account' : 'Sign in'}</button>
      </Form>

      <button class="quiet" onClick={() => setNew(!isNew)}>
        {isNew ? 'I already have an account' : 'New here? Create an account'}
      </button>
    </main>
  );
}
