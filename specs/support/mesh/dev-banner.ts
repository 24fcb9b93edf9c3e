import type { ChildProcess } from 'node:child_process';

/** Waits for the banner of `mesh dev`. Rejects if the command exits first. */
export async function bannerOf(child: ChildProcess): Promise<{ text: string; appUrl: string }> {
  let text = '';
  child.stdout?.resume();
  await new Promise<void>((resolve, reject) => {
    child.stderr?.setEncoding('utf8').on('data', (piece: string) => {
      text += piece;
      if (text.includes('Ctrl-C')) resolve();
    });
    child.once('exit', () => {
      reject(new Error(`It ended before its banner:\n${text}`));
    });
  });
  return { text, appUrl: /http:\/\/127\.0\.0\.1:\d+\/hello\//.exec(text)?.[0] ?? '' };
}
