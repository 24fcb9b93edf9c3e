import { command, connectRun } from './api.ts';
import { Composer } from './composer.tsx';
import { Form } from './form.tsx';

const SUGGESTIONS = ['Where is order 1017?', 'Refund order 1042', 'Write the weekly report'];

export function NewRun({ user }: { user: string }) {
  // Nothing creates a run: a keyed actor starts with its first event.
  async function start(text: string) {
    const [random = 0n] = crypto.getRandomValues(new BigUint64Array(1));
    const id = `${user}.${random.toString(36)}`;
    await command(connectRun(id), { type: 'prompt', text });
    location.hash = id;
  }

  return (
    <section class="centered">
      <h1>What should the agent do?</h1>
      <p class="muted">It keeps working if you close this tab.</p>
      <Composer onSend={start} />
      <Form class="row suggestions" action={({ text = '' }) => start(text)}>
        {SUGGESTIONS.map((text) => (
          <button key={text} name="text" value={text}>
            {text}
          </button>
        ))}
      </Form>
    </section>
  );
}
