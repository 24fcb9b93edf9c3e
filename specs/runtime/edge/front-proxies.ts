/** The programs that users put in front of the edge. Each listens on 127.0.0.1 only. */
import { writeFileSync } from 'node:fs';
import { execa } from 'execa';
import { scratch, type Scratch } from '../../support/scratch.ts';
import { until } from '../../support/until.ts';
import { RawClient, getAt } from './edge-world.ts';

async function serve(folder: Scratch, port: number, [file, ...args]: string[]) {
  const env = { HOME: folder.path, XDG_CONFIG_HOME: folder.path, XDG_DATA_HOME: folder.path };
  const child = execa(file, args, { env, reject: false });
  const stop = async () => {
    child.kill();
    await child;
    folder[Symbol.dispose]();
  };
  let failure: string | undefined;
  void child.then(({ stderr }) => (failure = stderr));

  const isUp = async () => (await new RawClient(port).send(getAt('a.test')).closed()) !== '';
  await until(async () => failure !== undefined || (await isUp()), file).catch(stop);
  if (failure !== undefined) throw new Error(`${file} did not start: ${failure}`);
  return { port, [Symbol.asyncDispose]: stop };
}

/** `server` is a `server` block that listens on `port`. */
export function startNginx(server: string, port: number) {
  const folder = scratch();
  const temporary = ['client_body', 'proxy', 'fastcgi', 'uwsgi', 'scgi']
    .map((name) => `${name}_temp_path ${folder.file(name)};`)
    .join('\n');
  writeFileSync(
    folder.file('nginx.conf'),
    `daemon off; pid ${folder.file('pid')}; error_log stderr; events {}
    http { access_log off; ${temporary} ${server} }`,
  );
  return serve(folder, port, ['nginx', '-c', folder.file('nginx.conf')]);
}

export function startCaddy(directive: string, port: number) {
  const folder = scratch();
  writeFileSync(
    folder.file('Caddyfile'),
    `{\n admin off\n auto_https off\n}\nhttp://:${port} {\n bind 127.0.0.1\n ${directive}\n}\n`,
  );
  return serve(folder, port, ['caddy', 'run', '--config', folder.file('Caddyfile')]);
}
