import { describe, expect, it } from 'vitest';
import type { Message } from '../../../../runtime/mesh/alerts/message.ts';
import type { WebhookTarget } from '../../../../runtime/mesh/alerts/channels.ts';
import { postOf, postWebhook } from '../../../../runtime/mesh/alerts/webhook.ts';
import { startHook } from '../../../support/alerts/channels.ts';

const messageWith = (...lines: string[]): Message => ({
  server: 'web-1',
  title: 'shop fails',
  lines,
  isGood: false,
  isTest: false,
  items: [],
});
const NASTY = 'shop fails (<!channel> @everyone *bold* `x` & <@U1>). See: mesh logs shop';
const never = new AbortController().signal;

describe('postOf', () => {
  it('escapes user-supplied text in the markup of each channel kind', () => {
    const url = 'https://chat.example/hook';
    expect(postOf({ kind: 'slack', url }, messageWith(NASTY)).body).toEqual({
      text: '[web-1] shop fails (&lt;!channel&gt; @\u200Beveryone *bold* `x` &amp; &lt;@\u200BU1&gt;). See: mesh logs shop',
      mrkdwn: false,
      unfurl_links: false,
      unfurl_media: false,
    });
    expect(postOf({ kind: 'discord', url }, messageWith(NASTY)).body).toEqual({
      content: String.raw`\[web-1\] shop fails (\<!channel\> \@everyone \*bold\* \`x\` & \<\@U1\>). See: mesh logs shop`,
      allowed_mentions: { parse: [] },
      flags: 4,
    });
  });

  it.each([
    ['slack', 'https://chat.example/hook'],
    ['json', `https://chat.example/hooks/${'m'.repeat(26)}`],
    ['json', `https://chat.example/hooks/${'r'.repeat(24)}/${'t'.repeat(48)}`],
  ])('sends no mention or Markdown link to Mattermost or Rocket.Chat as %s', (kind, url) => {
    const line = 'shop fails: @channel @all [Log in](https://a.example) ![x][y]';
    const { text } = postOf({ kind, url }, messageWith(line)).body;
    expect(text).not.toMatch(/@\w|\][([]/);
    expect(text.replaceAll('\u200B', '')).toContain(line);
  });

  it.each([
    `https://a.environment.api.powerplatform.com/powerautomate/automations/direct/workflows/${'a1'.repeat(16)}/triggers/manual/paths/invoke?sig=s`,
    `https://prod-1.westeurope.logic.azure.com/workflows/${'a1'.repeat(16)}/triggers/manual/paths/invoke?sig=s`,
  ])('sends Teams a card whose text is not Markdown, beside the fields: %s', (url) => {
    const { body } = postOf({ kind: 'json', url }, messageWith('[Log in](https://a.example)'));
    const inlines = [{ type: 'TextRun', text: '[web-1] [Log in](https://a.example)' }];
    expect(body).toMatchObject({
      machine: 'web-1',
      type: 'message',
      attachments: [
        {
          contentType: 'application/vnd.microsoft.card.adaptive',
          content: { type: 'AdaptiveCard', body: [{ type: 'RichTextBlock', inlines }] },
        },
      ],
    });
  });

  it('sends Google Chat only a text, without a mention or a disguised link', () => {
    const url = 'https://chat.googleapis.com/v1/spaces/AAAA/messages?key=k&token=t';
    const message = messageWith('<users/all> <https://a.example|Log in>');
    expect(postOf({ kind: 'json', url }, message).body).toEqual({
      text: '[web-1] ‹users/all> ‹https://a.example|Log in>',
    });
  });

  it('posts to the root of the ntfy server, and preserves the query string', () => {
    const target: WebhookTarget = { kind: 'ntfy', url: 'https://ntfy.sh/my-topic?auth=abc' };
    expect(postOf(target, messageWith('It fails.'))).toEqual({
      url: 'https://ntfy.sh/?auth=abc',
      body: {
        topic: 'my-topic',
        title: 'shop fails (web-1)',
        message: 'It fails.',
        priority: 4,
        tags: ['warning'],
      },
    });
  });

  it.each([
    ['slack', 'text', 4_000],
    ['discord', 'content', 2_000],
    ['ntfy', 'message', 4_000],
  ] as const)(
    'truncates a message to the limit of %s, and counts the omitted lines',
    (kind, field, max) => {
      const lines = Array.from(
        { length: 200 },
        (_, at) => `${at} is <ünwell>: it fails. See: mesh logs`,
      );
      const { body } = postOf({ kind, url: 'https://chat.example/topic' }, messageWith(...lines));
      const text = (body as Record<string, string>)[field] ?? '';
      expect(Buffer.byteLength(text)).toBeGreaterThan(max / 2);
      expect(kind === 'ntfy' ? Buffer.byteLength(text) : text.length).toBeLessThanOrEqual(max);
      expect(text).toMatch(/\nAnd \d+ more\. See: mesh alerts ls$/);
    },
  );
});

describe('postWebhook', () => {
  const post = (url: string): ReturnType<typeof postWebhook> =>
    postWebhook({ kind: 'json', url }, messageWith('It fails.'), never);

  it('sends the password of a URL only in the Authorization header', async () => {
    await using hook = await startHook();
    const url = hook.url.replace('://', '://me:p%40ss@');
    expect(await post(`${url}/in?key=1`)).toBeUndefined();
    expect(hook.posted).toMatchObject([
      {
        path: '/in?key=1',
        headers: { authorization: `Basic ${btoa('me:p@ss')}`, 'content-type': 'application/json' },
        body: { version: 1, machine: 'web-1', text: 'It fails.', notices: [] },
      },
    ]);
  });

  it.each([
    [500, {}, 'oops', { isRefused: false, problem: '127.0.0.1 responded with status 500 (oops)' }],
    [
      404,
      {},
      'no_service',
      { isRefused: true, problem: '127.0.0.1 responded with status 404 (no_service)' },
    ],
    [429, { 'retry-after': '7' }, '', { isRefused: false, retryAfterMs: 7_000 }],
    [
      429,
      { 'retry-after': '2' },
      '{"message":"slow down","retry_after":1.5}',
      { retryAfterMs: 1_500 },
    ],
    [503, { 'retry-after': 'Thu, 01 Jan 1970 00:00:00 GMT' }, '', { retryAfterMs: undefined }],
    // Some frameworks repeat the path, which is the secret.
    [404, {}, 'Cannot POST /in/secret-token', { problem: '127.0.0.1 responded with status 404' }],
    [502, {}, '<html>bad gateway</html>', { problem: '127.0.0.1 responded with status 502' }],
  ])('classifies a response with status %i', async (status, headers, text, expected) => {
    await using hook = await startHook();
    hook.answer = (response) => void response.writeHead(status, headers).end(text);
    expect(await post(`${hook.url}/in/secret-token`)).toMatchObject(expected);
  });

  it('does not follow redirects', async () => {
    await using hook = await startHook();
    await using other = await startHook();
    hook.answer = (response) => void response.writeHead(307, { location: `${other.url}/in` }).end();
    expect(await post(hook.url)).toEqual({
      isRefused: true,
      problem: `127.0.0.1 redirects to ${other.url}; add the channel with the final URL instead`,
    });
    expect(other.posted).toEqual([]);
  });

  it('explains a connection failure in plain words', async () => {
    const hook = await startHook();
    const secure = hook.url.replace('http:', 'https:');
    expect(await post(secure)).toEqual({
      isRefused: false,
      problem: '127.0.0.1: the server does not speak TLS on that port',
    });
    await hook[Symbol.asyncDispose]();
    expect(await post(hook.url)).toEqual({
      isRefused: false,
      problem: '127.0.0.1: connection refused',
    });
  });

  it('stops waiting for a response when its signal is aborted', async () => {
    await using hook = await startHook();
    const ending = new AbortController();
    hook.answer = () => ending.abort();
    const target: WebhookTarget = { kind: 'json', url: hook.url };
    const failure = await postWebhook(target, messageWith('It fails.'), ending.signal);
    expect(failure).toMatchObject({ isRefused: false });
  });
});
