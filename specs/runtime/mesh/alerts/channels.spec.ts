import { describe, expect, it } from 'vitest';
import {
  CHANNELS_MAX,
  nameFor,
  redactedAddress,
  targetOf,
} from '../../../../runtime/mesh/alerts/channels.ts';
import { errorWith } from '../../../support/thrown-code.ts';

const SLACK = 'https://hooks.slack.com/services/T000/B000/abcdefghijkl';

describe('targetOf', () => {
  it.each([
    [SLACK, 'slack'],
    ['https://discord.com/api/webhooks/123/token', 'discord'],
    ['https://ptb.discord.com/api/webhooks/123/token', 'discord'],
    // Discord takes messages for Slack there.
    ['https://discord.com/api/webhooks/123/token/slack', 'slack'],
    ['https://ntfy.sh/topic', 'ntfy'],
    ['http://ntfy.example.com/topic', 'ntfy'],
    ['https://example.com/in?key=1', 'json'],
    ['https://hooks.slack.com.example.com/services/T/B/x', 'json'],
    ['ops@example.com', 'mail'],
  ])('detects the channel kind of %s', (address, kind) => {
    expect(targetOf({ address: ` ${address}\n` }).kind).toBe(kind);
  });

  it.each([
    ['', 'No address'],
    ['ftp://example.com/', 'neither'],
    ['example.com/hook', 'neither'],
    ['https://discord.com/channels/1/2', 'a Discord page'],
    ['https://hooks.slack.com/', 'is incomplete'],
    ['https://ntfy.sh/', 'a topic'],
  ])('refuses "%s"', (address, message) => {
    expect(() => targetOf({ address })).toThrow(errorWith('MESH_ERR_NOTICE_INVALID', message));
  });

  const address = 'ops@example.com';
  it.each([
    [{}, { host: 'localhost', port: 25, isTls: false }],
    [{ server: 'smtp.example.com' }, { host: 'smtp.example.com', port: 587, isTls: false }],
    [{ server: 'smtps://smtp.example.com' }, { port: 465, isTls: true }],
    [{ server: 'smtp.example.com:465' }, { port: 465, isTls: true }],
    [{ server: '[::1]:2525' }, { host: '::1', port: 2525 }],
    [{ user: 'me@example.com', password: 'x' }, { from: 'me@example.com' }],
    [
      { user: 'me', password: 'x', from: 'a@b.example' },
      { from: 'a@b.example', user: 'me' },
    ],
  ])('parses the SMTP settings %j', (smtp, expected) => {
    expect(targetOf({ address, smtp })).toMatchObject({ to: address, ...expected });
  });

  it.each([
    [{ server: 'a b' }, 'HOST:PORT'],
    [{ server: 'mail.example.com:99999' }, 'HOST:PORT'],
    [{ user: 'me' }, /password.*\bme\b/],
    [{ password: 'x' }, '--smtp-user'],
    [{ from: 'nobody' }, 'sender'],
  ])('refuses the SMTP settings %j', (smtp, message) => {
    expect(() => targetOf({ address, smtp })).toThrow(
      errorWith('MESH_ERR_NOTICE_INVALID', message),
    );
  });
});

describe('redactedAddress', () => {
  it('shows enough to recognize an address, but hides its secret', () => {
    expect(redactedAddress(targetOf({ address: SLACK }))).toBe('hooks.slack.com/…ijkl');
    expect(redactedAddress(targetOf({ address: 'https://ntfy.sh/abc' }))).toBe('ntfy.sh/…');
    expect(redactedAddress(targetOf({ address: 'https://me:secret@example.com' }))).toBe(
      'example.com',
    );
    const smtp = { server: 'mail.example.com', user: 'me', password: 'secret' };
    expect(redactedAddress(targetOf({ address: 'ops@example.com', smtp }))).toBe(
      'ops@example.com via mail.example.com:587',
    );
  });
});

describe('nameFor', () => {
  const target = targetOf({ address: SLACK });

  it('defaults to the channel kind, and adds a number if that name is taken', () => {
    expect(nameFor({}, target, [])).toBe('slack');
    expect(nameFor({}, target, ['slack', 'slack-2'])).toBe('slack-3');
  });

  it('refuses a duplicate or invalid name, and a channel beyond the limit', () => {
    expect(() => nameFor({ name: 'ops' }, target, ['ops'])).toThrow(
      errorWith('MESH_ERR_NOTICE_INVALID', 'ops'),
    );
    expect(() => nameFor({ name: 'Ops team' }, target, [])).toThrow(
      errorWith('MESH_ERR_NOTICE_INVALID', 'lower-case'),
    );
    const many = Array.from({ length: CHANNELS_MAX }, (_, at) => `r${at}`);
    expect(() => nameFor({}, target, many)).toThrow(
      errorWith('MESH_ERR_NOTICE_INVALID', String(CHANNELS_MAX)),
    );
  });
});
