/** Each place where the product writes a user's text into another format, and how the reader of that format gets it back. */
import { execFileSync } from 'node:child_process';
import { parse as parseToml } from 'smol-toml';
import { describe, expect, it } from 'vitest';
import { shellWord } from '../../machines/kernel/shell-word.ts';
import { jsonText, plainText } from '../../machines/kernel/terminal-text.ts';
import { parseKeyLines, formatKeyLine } from '../../runtime/cli/commands/access/authorized-keys.ts';
import { parseProject, serializeProject } from '../../runtime/deploy/apps-file.ts';
import { draftProject } from '../../runtime/deploy/compose-file.ts';
import { changedSettings } from '../../runtime/cli/commands/setup/settings.ts';
import { meshCommand } from '../../runtime/cli/remote/ssh.ts';
import { serviceUnit } from '../../runtime/cli/service/units.ts';
import { OwnResponses } from '../../runtime/edge/own-response.ts';
import { postOf } from '../../runtime/mesh/alerts/webhook.ts';
import { errorWith } from '../support/thrown-code.ts';

/** Each means something in one of the formats. */
const TEXTS = [
  'My Shop (2) é🍄',
  `it's "quoted" \\ and \\"`,
  '$HOME ${HOME} $(echo a) `echo b` $& $$ ; * ~ # %h %%',
  '<b onclick="a">&amp;</b> <!channel> @everyone [a](b) *c*',
  'one\n[apps.other]\nUser=nobody\n',
  'back\rover \u001B[2J \u202Eright to left',
];

const KEY = `ssh-ed25519 ${Buffer.from('\0\0\0\vssh-ed25519\0\0\0 '.padEnd(51, 'a')).toString('base64')}`;
const inShell = (words: string): string =>
  execFileSync('sh', ['-c', `printf %s ${words}`], { encoding: 'utf8' });
const ENTITIES = { '&lt;': '<', '&gt;': '>', '&quot;': '"', '&#39;': "'", '&amp;': '&' };
/** Markup is dropped, as a browser or a chat does not show it. */
const shown = (markup: string): string =>
  markup.replaceAll(/<[^>]*>|&[#\w]+;/g, (found) => ENTITIES[found] ?? '');

function inChat(kind, text: string) {
  const message = { server: 'a', title: 'b', lines: ['c', text], items: [] };
  return postOf({ kind, url: 'https://chat.example/topic' }, message).body;
}

function inUnit(key: string, text: string): string {
  const settings = { command: [text], reload: [], folder: '/', environment: { A: text } };
  const line = serviceUnit(settings)
    .split(/[\r\n]/)
    .find((one) => one.startsWith(`${key}=`));
  // systemd.syntax(7): escapes as in C; `%` begins a specifier, and in a command `$` a variable.
  const [, word = ''] = /^\w+="((?:[^"\\]|\\.)*)"$/.exec(line ?? '') ?? [];
  return word
    .replaceAll(/\\(.)/g, (_, one) => ({ n: '\n', r: '\r' })[one] ?? one)
    .replaceAll(key === 'ExecStart' ? /([%$])(.)/g : /(%)(.)/g, (_, a, b) => (a === b ? a : ''));
}

const PLACES: Record<string, (text: string) => unknown> = {
  'a hint to paste': (text) => inShell(shellWord(text)),
  'a command over SSH': (text) => inShell(meshCommand([text]).slice('mesh '.length)),
  'the command of a unit': (text) => inUnit('ExecStart', text),
  'a variable of a unit': (text) => inUnit('Environment', text).slice('A='.length),
  'mesh.toml of a server': (text) =>
    parseToml(changedSettings('home = "a"\n', { values: { home: text }, isBehindProxy: true }))
      .home,
  'a value and a comment in apps.toml': (text) => {
    const written = serializeProject([
      { app: 'shop', fields: { env: { A: text } }, comments: [text] },
    ]);
    const { shop, ...others } = parseToml(written).apps;
    return Object.keys(others).length === 0 && shop.env.A;
  },
  'a command of a compose file in apps.toml': (text) => {
    const compose = { services: { shop: { build: '.', command: [text.replaceAll('$', '$$$$')] } } };
    const written = serializeProject(draftProject(JSON.stringify(compose), 'compose.yaml'));
    return inShell(parseProject(written, 'apps.toml').get('shop').command);
  },
  'the output of --json': (text) =>
    plainText(jsonText(text)) === jsonText(text) && JSON.parse(jsonText(text)),
  'an error page of the edge': (text) => {
    const head = { fields: { lines: 'accept: text/html\r\n' } };
    const pages = new OwnResponses({ clock: { monotonicNow: () => 0 } });
    const { body } = pages.error('MESH_ERR_EDGE_HOST_INVALID', text, 'id', { head, app: null });
    return shown(/<small>([^]*?)<br>/.exec(body)?.[1] ?? '');
  },
  // The zero-width spaces that break up mentions and links are invisible.
  'an alert in Slack': (text) =>
    shown(inChat('slack', text).text.replaceAll('\u200B', '').slice('[a] c\n'.length)),
  'an alert in Discord': (text) =>
    inChat('discord', text)
      .content.replace(/^.*\n/, '')
      .replaceAll(/\\([^])|[*_~`@[\]<>]/g, '$1'),
  'an alert in ntfy': (text) => inChat('ntfy', text).message.slice('c\n'.length),
};

describe('user-supplied text', () => {
  it.each(Object.entries(PLACES))('is escaped correctly in %s', (_, writeAndRead) => {
    expect(TEXTS.map(writeAndRead)).toEqual(TEXTS);
  });

  it.each(TEXTS)('is escaped in authorized_keys, or refused if it has a line break: %j', (home) => {
    const read = () => parseKeyLines(formatKeyLine(['mesh'], { home, name: 'alice', key: KEY }));
    if (/[\r\n]/.test(home)) expect(read).toThrow(errorWith('MESH_ERR_ACCESS_FILE', 'line'));
    else expect(read().map(({ managed }) => managed)).toEqual([{ home, name: 'alice' }]);
  });

  it.each(TEXTS)('cannot send control characters to a terminal: %j', (text) => {
    expect(plainText(text).replaceAll('\n', '')).not.toMatch(/[\p{Control}\p{Bidi_Control}]/u);
  });
});
