import { describe, expect, it } from 'vitest';
import { createLogger, type LogLevel } from '../../../../runtime/mesh/telemetry/logger.ts';
import { controlError } from '../../../../runtime/system/socket/errors.ts';

function written(level?: LogLevel) {
  const lines: Record<string, unknown>[] = [];
  const destination = {
    write: (line: string) => void lines.push(JSON.parse(line) as Record<string, unknown>),
    failure: () => null,
  };
  const logger = createLogger({ destination, ...(level === undefined ? {} : { level }) });
  return { logger, lines };
}

describe('createLogger', () => {
  it('writes one JSON object per line, with a level and a time', () => {
    const { logger, lines } = written();
    logger.line({ level: 'info', message: 'The edge listens.', details: { port: 8080 } });
    expect(lines).toMatchObject([
      { level: 'info', message: 'The edge listens.', details: { port: 8080 } },
    ]);
    expect(lines[0]?.['time']).toMatch(/^\d{4}-\d\d-\d\dT[\d:.]+Z$/);
  });

  it('never writes a secret', () => {
    const { logger, lines } = written();
    const details = { token: 'abc', key: { secretKey: 'def' }, app: 'hello' };
    logger.line({ level: 'warn', message: 'Look.', details });
    expect(lines[0]?.['details']).toEqual({
      token: '(secret)',
      key: { secretKey: '(secret)' },
      app: 'hello',
    });
  });

  it('writes an error with its code and stack trace', () => {
    const { logger, lines } = written();
    logger.defect(controlError('MESH_ERR_CONTROL_INTERNAL', 'It broke.'));
    logger.line({ level: 'error', message: 'Odd.', details: new Error('plain') });
    expect(lines).toMatchObject([
      { level: 'error', details: { code: 'MESH_ERR_CONTROL_INTERNAL', message: 'It broke.' } },
      { level: 'error', details: { message: 'plain' } },
    ]);
    expect(JSON.stringify(lines[0])).toContain('logger.spec.ts');
  });

  it('omits entries below its level', () => {
    const { logger, lines } = written('warn');
    logger.line({ level: 'info', message: 'Quiet.' });
    logger.line({ level: 'warn', message: 'Loud.' });
    expect(lines.map(({ message }) => message)).toEqual(['Loud.']);
  });

  it('logs only the reports that the tree does not log itself', () => {
    const { logger, lines } = written('debug');
    const at = { atMs: 0, path: 'mesh/edge', incarnation: 1 };
    const cause = { code: 'X', message: 'x', hint: '' };
    logger.report({ ...at, type: 'start' });
    logger.report({
      ...at,
      type: 'crash',
      willRestart: true,
      reason: { type: 'error', cause },
    });
    expect(lines.map(({ level, message }) => [level, message])).toEqual([
      ['debug', 'mesh/edge: start'],
    ]);
  });
});
