import type { ComponentChildren } from 'preact';
import { useState } from 'preact/hooks';

interface Props {
  class?: string;
  action: (fields: Record<string, string>) => Promise<void>;
  children: ComponentChildren;
}

/** A form that runs one action at a time. If the action fails, it keeps its input and says why. */
export function Form({ action, children, ...attributes }: Props) {
  const [isPending, setPending] = useState(false);
  const [problem, setProblem] = useState('');

  async function submit(form: HTMLFormElement, button: HTMLElement | null) {
    setPending(true);
    setProblem('');
    try {
      await action(Object.fromEntries(new FormData(form, button)) as Record<string, string>);
      form.reset();
    } catch (error) {
      const { issues, message } = error as Error & { issues?: { message: string }[] };
      setProblem(issues?.[0]?.message ?? message);
    }
    setPending(false);
  }

  return (
    <form
      {...attributes}
      aria-busy={isPending}
      onSubmit={(event) => {
        event.preventDefault();
        if (!isPending) void submit(event.currentTarget, event.submitter);
      }}
    >
      {children}
      {problem && <p role="alert">{problem}</p>}
    </form>
  );
}
