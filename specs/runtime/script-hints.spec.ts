import { describe, expect, it } from 'vitest';
import { TerminalError } from '../../machines/kernel/coded-error.ts';
import { forScript, scriptHint } from '../../runtime/script-hints.ts';

describe('scriptHint', () => {
  it.each([
    ['Allow more time with --timeout.', 'Allow more time with the option `timeoutMs`.'],
    ['Allow another one with `--any-name`.', 'Allow another one with the option `anyName`.'],
    [
      'Start the relay with --public-url URL, as planned.',
      'Start the relay with the option `publicUrls`, as planned.',
    ],
    ['Add it with `mesh coordinator allow FILE --set`.', 'Add it with `allowSpore`.'],
    ['Add it with `mesh trust add NAME.pub`.', 'Add it with `trustKey`.'],
    [
      'Restore it with `mesh coordinator recover --history FOLDER`.',
      'Restore it with `recoverCoordinator` and the option `history`.',
    ],
  ])('rewrites "%s" for the programmatic API', (hint, expected) => {
    expect(scriptHint({ code: 'MESH_ERR_X', hint })).toBe(expected);
  });

  it.each([
    'Install the packages in the app folder: composer install --no-dev',
    'Add one, such as: web: PROGRAM --port $PORT',
    'Ask the administrator to run: mesh access set ann --host shop.example',
    'Read its output with `mesh logs APP`.',
  ])('keeps the complete command in "%s"', (hint) => {
    expect(scriptHint({ code: 'MESH_ERR_X', hint })).toBe(hint);
  });
});

describe('forScript', () => {
  it('translates the hint of a cause too', () => {
    const cause = new TerminalError('MESH_ERR_X', 'x', { hint: 'Choose another one with --home.' });
    const error = new TerminalError('MESH_ERR_Y', 'y', { cause });
    expect(() => forScript(error)).toThrow(error);
    expect(cause.hint).toBe('Choose another one with the option `home`.');
  });
});
