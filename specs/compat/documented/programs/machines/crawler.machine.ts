import { assign, fromPromise, setup } from 'xstate';

/** Returns the URLs that a page links to. */
async function linksOf(url: string, signal: AbortSignal): Promise<string[]> {
  const response = await fetch(url, { signal });
  if (!response.ok) throw new Error(`${url} answered ${response.status}`);
  const page = await response.text();
  return [...page.matchAll(/href="([^"]+)"/g)].map(([, link = '']) => new URL(link, url).href);
}

/** Reads every page that is reachable from the first one, one page at a time. */
export const crawlerMachine = setup({
  types: {} as {
    input: { url: string };
    context: { waiting: readonly string[]; read: readonly string[]; broken: readonly string[] };
    output: { read: readonly string[]; broken: readonly string[] };
  },
  actors: {
    linksOf: fromPromise<string[], string>(({ input, signal }) => linksOf(input, signal)),
  },
}).createMachine({
  id: 'crawler',
  context: ({ input }) => ({ waiting: [input.url], read: [], broken: [] }),
  initial: 'choosing',
  states: {
    choosing: {
      always: [
        { guard: ({ context }) => context.waiting.length === 0, target: 'done' },
        { target: 'reading' },
      ],
    },
    reading: {
      invoke: {
        src: 'linksOf',
        input: ({ context }) => context.waiting[0] ?? '',
        onDone: {
          target: 'choosing',
          actions: assign(({ context, event }) => {
            const [url = '', ...waiting] = context.waiting;
            const known = new Set([...context.read, ...context.broken, ...context.waiting]);
            const found = new Set(event.output).difference(known);
            return { read: [...context.read, url], waiting: [...waiting, ...found] };
          }),
        },
        onError: {
          target: 'choosing',
          actions: assign({
            broken: ({ context }) => [...context.broken, ...context.waiting.slice(0, 1)],
            waiting: ({ context }) => context.waiting.slice(1),
          }),
        },
      },
    },
    done: { type: 'final' },
  },
  output: ({ context: { read, broken } }) => ({ read, broken }),
});
