import { errorsOf, type ErrorRow } from '../../machines/kernel/coded-error.ts';

/** An edge error also has the HTTP status (RFC 9110 §15) that the client receives. */
interface EdgeErrorRow extends ErrorRow {
  readonly status: number;
}

/**
 * All edge errors. A status below 502 means that the client is at fault. Such a request never
 * reaches an instance, unless its body turns out to be invalid after the head was forwarded.
 */
export const EDGE_ERRORS = {
  MESH_ERR_EDGE_HEAD_MALFORMED: {
    status: 400,
    hint: 'Send a request line and headers that conform to RFC 9112, each terminated by CR LF.',
    explain:
      'The request line or a header violates RFC 9112. Examples are a control character, a bare CR or LF, ' +
      'a space before the colon, a folded line or an invalid header name. Servers interpret such requests ' +
      'differently, so the edge rejects them and closes the connection.',
  },
  MESH_ERR_EDGE_FRAMING_AMBIGUOUS: {
    status: 400,
    hint: 'Send either one Content-Length or `Transfer-Encoding: chunked`, never both.',
    explain:
      'The length of the body is ambiguous (RFC 9112 §6). The request has both Content-Length and ' +
      'Transfer-Encoding, more than one Content-Length, a transfer coding other than `chunked`, or a ' +
      'transfer coding in HTTP/1.0. The edge rejects such requests to prevent request smuggling.',
  },
  MESH_ERR_EDGE_HOST_INVALID: {
    status: 400,
    hint: 'Send exactly one Host header with a host name and an optional port.',
    explain:
      'An HTTP/1.1 request must have exactly one valid Host header (RFC 9112 §3.2). The header was ' +
      'missing, repeated or empty, or contained invalid characters.',
  },
  MESH_ERR_EDGE_TARGET_FORM: {
    status: 400,
    hint: 'Request a path that starts with a slash and does not escape the root: `/{app}/rest?query`.',
    explain:
      'The request target must be a path or an http(s) URL (RFC 9112 §3.2). The edge rejects the authority ' +
      'and asterisk forms, fragments and the CONNECT method. It also rejects a path that escapes the root ' +
      'with `..`, literal or encoded, to protect apps from path traversal.',
  },
  MESH_ERR_EDGE_BODY_MALFORMED: {
    status: 400,
    hint: 'Encode each chunk as in RFC 9112 §7.1: hex size, CR LF, data, CR LF.',
    explain:
      'The chunked body is invalid. A chunk size is too long or not hexadecimal, an extension is malformed ' +
      'or too large, chunk data does not end in CR LF, or a trailer is invalid. If the headers were already ' +
      'forwarded, the edge resets the connection so that the instance never sees a complete body.',
  },
  MESH_ERR_EDGE_HOST_UNKNOWN: {
    status: 421,
    hint: 'Assign the host to an app with `mesh run APP … --host NAME`. For a name that is used only on this server, add it to `allowed_hosts`.',
    explain:
      'No app has claimed the requested host. A request to a public port, or through another proxy, reaches only ' +
      'an app that has. On the local port, the edge rejects unknown hosts to prevent DNS rebinding, in which a website points its own name at ' +
      "this server to read its visitors' local apps.",
  },
  MESH_ERR_EDGE_APP_UNKNOWN: {
    status: 404,
    hint: 'Check that the first path segment or the host matches an app in `mesh ps`.',
    explain:
      'No app matches the request. The app name is taken from the first path segment, or from the host in ' +
      '`APP.localhost`. Names are case-sensitive and are not percent-decoded.',
  },
  MESH_ERR_EDGE_HTTPS_ONLY: {
    status: 403,
    hint: 'Use HTTPS. If the mesh does not serve it yet, run `mesh access link` to see why.',
    explain:
      'Except on the server itself, the dashboard is served only over HTTPS, to protect logins from ' +
      'eavesdropping. The certificate is requested once the host points to this server. A proxy in front ' +
      'must serve its clients over HTTPS and set `X-Forwarded-Proto`.',
  },
  MESH_ERR_EDGE_REQUEST_TIMEOUT: {
    status: 408,
    retryable: true,
    hint: 'Send the request without long pauses, or raise `body_idle_timeout_ms`, or `edge.bodyIdleTimeoutMs` in the manifest.',
    explain:
      'The request headers did not arrive within 10 seconds, or the body paused for longer than ' +
      '`body_idle_timeout_ms`. Without these timeouts, slow clients could hold connections forever.',
  },
  MESH_ERR_EDGE_BODY_TOO_LARGE: {
    status: 413,
    hint: 'Send a smaller body, or raise `body_bytes_max`, or `edge.bodyBytesMax` in the manifest.',
    explain:
      'The declared or actual size of the request body exceeds the limit of the app or the server.',
  },
  MESH_ERR_EDGE_TARGET_TOO_LONG: {
    status: 414,
    hint: 'Shorten the URL, or raise `head_bytes_max`, or `edge.headBytesMax` in the manifest.',
    explain: 'The request line alone exceeds the size limit for request headers.',
  },
  MESH_ERR_EDGE_HEAD_TOO_LARGE: {
    status: 431,
    hint: 'Send fewer or shorter headers (clearing cookies often helps), or raise `head_bytes_max`.',
    explain:
      'The request headers are larger than `head_bytes_max`, or there are more than `fields_max` of them. ' +
      'An app can override these limits with `edge.headBytesMax` and `edge.fieldsMax` in its manifest.',
  },
  MESH_ERR_EDGE_METHOD_UNKNOWN: {
    status: 501,
    hint: 'Use a registered HTTP method in upper case.',
    explain:
      'Node does not know this HTTP method. The edge cannot tell how an unknown method uses its body, ' +
      'so it does not forward the request (RFC 9110 §9.1).',
  },
  MESH_ERR_EDGE_VERSION: {
    status: 505,
    hint: 'Use HTTP/1.1.',
    explain: 'The request line specifies a version other than HTTP/1.0 or HTTP/1.1.',
  },
  MESH_ERR_EDGE_PASSWORD_REQUIRED: {
    status: 401,
    hint: 'Send a user name and password with basic authentication, as with `curl -u USER`.',
    explain:
      "The request had no password that matches `edge.basicAuth` in the app's manifest. It was not forwarded.",
  },
  MESH_ERR_EDGE_ADDRESS_DENIED: {
    status: 403,
    hint: 'Add the address to `edge.allowFrom`. `mesh logs APP --access` shows the address that the proxy saw.',
    explain:
      "The client's address is not in `edge.allowFrom` of the app's manifest. The request was not forwarded.",
  },
  MESH_ERR_EDGE_PROXY_UNTRUSTED: {
    status: 403,
    hint: 'In mesh.toml, set `trusted_proxies` to "127.0.0.1, ::1" if a local proxy sets X-Forwarded-For, or else to "none".',
    explain:
      'A request with forwarding headers arrived at the local port, and `trusted_proxies` is not set. The edge cannot ' +
      'tell whether a proxy set those headers, or a visitor did through a tunnel. The request was not forwarded.',
  },
  MESH_ERR_EDGE_RATE_LIMIT: {
    status: 429,
    retryable: true,
    hint: "Send fewer requests, or raise `edge.requestsPerSecond` in the app's manifest.",
    explain:
      'This client address sent more requests to the app than `edge.requestsPerSecond` allows, averaged ' +
      'over 10 seconds, or it tried too many passwords. The request was not forwarded.',
  },
  MESH_ERR_EDGE_UPSTREAM_UNREACHABLE: {
    status: 502,
    retryable: true,
    hint: 'Run `mesh ps` and `mesh logs` to see why the instance is not accepting connections.',
    explain:
      'The edge could not connect to the selected instance, or to any other instance that it tried.',
  },
  MESH_ERR_EDGE_UPSTREAM_IDENTITY: {
    status: 502,
    hint: 'Run `mesh ps` to check the certificates of the instance and the edge, and when they expire.',
    explain:
      "The app's manifest requires mutual TLS, and the handshake failed. The instance does not use TLS, " +
      "did not present a valid mesh certificate for this app, or rejected the edge's certificate. " +
      'No part of a request is sent until both sides are authenticated.',
  },
  MESH_ERR_EDGE_UPSTREAM_CLOSED: {
    status: 502,
    retryable: true,
    hint: 'Run `mesh logs` to check whether the instance crashed.',
    explain:
      'The instance closed the connection before it sent response headers. The edge retries an idempotent ' +
      'request once if it still has the whole body. This request could not be retried, or failed again. ' +
      'A request is not retried if the instance crashed while handling only that request.',
  },
  MESH_ERR_EDGE_RESPONSE_MALFORMED: {
    status: 502,
    hint: "Fix the app's HTTP server. The error message says what is wrong with the response.",
    explain:
      'The response headers are invalid, the body length is ambiguous, or the instance switched protocols ' +
      'without being asked. The response was not forwarded. The edge does repair unambiguous mistakes: bare ' +
      'line feeds, whitespace before a colon, folded headers and a body length in a 204. The message also ' +
      'appears in the log and in `mesh status APP`.',
  },
  MESH_ERR_EDGE_NO_TARGET: {
    status: 503,
    retryable: true,
    hint: 'Wait for an instance to become healthy; `mesh ps` shows their states.',
    explain:
      'The app exists, but has no healthy instance. It is stopped, it has been without an instance for ' +
      'longer than `edge.waitMs` in its manifest, or too many requests are already waiting for an instance.',
  },
  MESH_ERR_EDGE_CONNECTIONS_LIMIT: {
    status: 503,
    retryable: true,
    hint: 'Close idle connections, or raise `connections_max` and the open file limit (ulimit -n).',
    explain:
      'The edge already has `connections_max` client connections, or half that many from this address. ' +
      'The limit is lower if the open file limit (`ulimit -n`) would otherwise leave too few descriptors ' +
      'for health checks and databases.',
  },
  MESH_ERR_EDGE_DRAINED: {
    status: 503,
    retryable: true,
    hint: "Retry the request, or raise `drainTimeoutMs` in the app's manifest.",
    explain:
      'The instance was draining or the edge was stopping, and the request did not finish before the deadline.',
  },
  MESH_ERR_EDGE_UPSTREAM_TIMEOUT: {
    status: 504,
    retryable: true,
    hint: 'Find out why the app is slow, or raise `response_timeout_ms`, or `edge.responseTimeoutMs` in the manifest.',
    explain:
      'The instance did not accept the connection within 2 s, or did not send response headers within ' +
      '`response_timeout_ms` of receiving the whole request.',
  },
  MESH_ERR_EDGE_CERTIFICATE: {
    status: 503,
    hint: 'Fix the certificate files. The error message says what is wrong.',
    explain:
      'An HTTPS certificate is unusable. It is not PEM, has expired, does not match its key, or lacks the ' +
      'chain to a CA that clients trust. To inspect a file, run `openssl x509 -in FILE -text`.',
  },
  MESH_ERR_EDGE_APPS_LIMIT: {
    status: 503,
    hint: 'Remove apps that are no longer used: `mesh rm APP`.',
    explain: 'The edge keeps counters for each app, so it limits the number of apps and instances.',
  },
  MESH_ERR_EDGE_LISTEN: {
    status: 503,
    retryable: true,
    hint: 'Free the port (`sudo ss -ltnp` shows which process uses it), or choose another with `--port` or `--listen`.',
    explain: 'The edge could not listen on the address. The cause of the error gives the reason.',
  },
} as const satisfies { readonly [code: string]: EdgeErrorRow };

export type EdgeErrorCode = keyof typeof EDGE_ERRORS;

export const edgeError = errorsOf(EDGE_ERRORS);
