import { APPS_PORT } from '../../apps/frames.types.ts';

/** Shown while the inspector listens for apps, and none is connected. */
export function WaitingForApp({ url }: { readonly url: string }) {
  const option = url.endsWith(`:${APPS_PORT}`) ? '' : `, url: '${url}'`;
  return (
    <div class="waiting">
      <h2>Waiting for an app</h2>
      <p>Add these lines to your app. It appears here when its first actor starts.</p>
      <pre>
        {"import { connectInspector } from 'mycelium-actors/client';\n"}
        {`const inspect = connectInspector({ name: 'my-app'${option} });`}
      </pre>
      <p>
        Then pass <code>{'{ inspect }'}</code> as the options of <code>createActor</code> or{' '}
        <code>useMachine</code>.
      </p>
    </div>
  );
}
