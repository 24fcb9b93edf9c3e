/** Chooses the main port of a container. */

/** MySQL, PostgreSQL, RabbitMQ, Redis, NATS, MQTT, memcached and MongoDB do not speak HTTP. */
export const TCP_PORTS = [3306, 5432, 5672, 6379, 4222, 1883, 11_211, 27_017];
/** SSH, DNS, mail and TLS. A web app that has one of them has another port for HTTP. */
export const SIDE_PORTS = [22, 2022, 2222, 53, 25, 110, 143, 465, 587, 993, 995, 1025, 1110, 443];
const WEB_PORTS = [80, 3000, 5000, 8000, 8080];

const LOCAL_URL =
  /(?:http:\/\/|(?=[\w.]{9}:))(?:localhost|127\.0\.0\.1|0\.0\.0\.0)(?::(\d{1,5})\b|(?![\w.:-]))/;

/** Returns the port that a health command requests over HTTP. */
export function checkedPort(command: string): number | undefined {
  const url =
    /curl|wget|http:/.test(command) && !command.includes('https:') && LOCAL_URL.exec(command);
  return url ? [Number(url[1] ?? 80)].find((port) => port > 0 && port < 65_536) : undefined;
}

/** A usual web port takes precedence over `checked`, which may be a separate management port. */
export function mainPort(ports: readonly number[], checked?: number): number | undefined {
  const first = ports.includes(80) ? 80 : ports.find((one) => !SIDE_PORTS.includes(one));
  return WEB_PORTS.includes(first ?? 0) ? first : (checked ?? first);
}
