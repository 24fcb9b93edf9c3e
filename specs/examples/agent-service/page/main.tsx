import { render } from 'preact';
import { readSession } from './api.ts';
import { SignIn } from './sign-in.tsx';
import { Workspace } from './workspace.tsx';

const { user, ...session } = await readSession();

render(user ? <Workspace user={user} {...session} /> : <SignIn {...session} />, document.body);
