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
    hint: 'Send a request line and field lines that RFC 9112 allows, each ended by CR LF.',
    explain:
      'The request line or a field line breaks the grammar of RFC 9112: a control character, a ' +
      'bare CR or LF, a space before the colon, a folded line, a field name that is no token. ' +
      'Recipients disagree about such heads, so the edge never guesses. The connection is closed.',
  },
  MESH_ERR_EDGE_FRAMING_AMBIGUOUS: {
    status: 400,
    hint: 'Send either one Content-Length or `Transfer-Encoding: chunked`, never both.',
    explain:
      'Where the body ends is not certain: both Content-Length and Transfer-Encoding, a repeated ' +
      'or listed Content-Length, a transfer coding other than `chunked`, or a transfer coding in ' +
      'an HTTP/1.0 message (RFC 9112 §6). This is how requests are smuggled, so it is refused.',
  },
  MESH_ERR_EDGE_HOST_INVALID: {
    status: 400,
    hint: 'Send exactly one Host field with a host and an optional port.',
    explain:
      'An HTTP/1.1 request must carry exactly one valid Host field (RFC 9112 §3.2). It was ' +
      'missing, repeated, empty or had characters that no authority has.',
  },
  MESH_ERR_EDGE_TARGET_FORM: {
    status: 400,
    hint: 'Request a path that starts with a slash and stays below it: `/{app}/rest?query`.',
    explain:
      'A request target is a path or an http(s) URL (RFC 9112 §3.2). Authority and asterisk forms, a ' +
      'fragment, and the method CONNECT are refused. So is a path that leads above its root by `..`, ' +
      'literal or encoded in any way: a careless app would serve files from outside its folder.',
  },
  MESH_ERR_EDGE_BODY_MALFORMED: {
    status: 400,
    hint: 'Send chunks as RFC 9112 §7.1 says: hex size, CR LF, data, CR LF.',
    explain:
      'The chunked body breaks its grammar: a size that is no hex number or too long, a malformed ' +
      'or oversized extension, data that does not end in CR LF, or a bad trailer. If an instance ' +
      'already has the head, its connection is reset, so that it never sees the body as complete.',
  },
  MESH_ERR_EDGE_HOST_UNKNOWN: {
    status: 421,
    hint: 'Give the host to an app with `mesh run APP … --host NAME`, or add it to `allowed_hosts`.',
    explain:
      'No app has claimed the host that the request names, and it is neither an IP address nor a name ' +
      'of this machine. A website can make its own name lead here (DNS rebinding) and would then read ' +
      'the apps of whoever visits it.',
  },
  MESH_ERR_EDGE_APP_UNKNOWN: {
    status: 404,
    hint: 'Check the first path segment, or the host, against `mesh ps`.',
    explain:
      'The first path segment names the app, or the first label of a host below `localhost`, and no ' +
      'app of that name is routed. Names are matched as they are: no percent-decoding, no case folding.',
  },
  MESH_ERR_EDGE_HTTPS_ONLY: {
    status: 403,
    hint: 'Open it by HTTPS. Without a certificate, see what `mesh access link` says of the host.',
    explain:
      'The page of the mesh is served by HTTPS alone, but to browsers on this machine: who logs in must not be ' +
      'read on the way. The certificate is ordered once the host leads here. A proxy in front has to speak HTTPS to its ' +
      'clients, and to say so by `X-Forwarded-Proto`.',
  },
  MESH_ERR_EDGE_REQUEST_TIMEOUT: {
    status: 408,
    retryable: true,
    hint: 'Send the request without long pauses, or raise `body_idle_timeout_ms`, or `edge.bodyIdleTimeoutMs` in the manifest.',
    explain:
      'The request head did not end within ten seconds, or its body paused for longer than ' +
      '`body_idle_timeout_ms`. Slow clients would otherwise hold connections for ever.',
  },
  MESH_ERR_EDGE_BODY_TOO_LARGE: {
    status: 413,
    hint: 'Send a smaller body, or raise `body_bytes_max`, or `edge.bodyBytesMax` in the manifest.',
    explain: 'The body is declared, or turned out, to be longer than the app or the mesh allows.',
  },
  MESH_ERR_EDGE_TARGET_TOO_LONG: {
    status: 414,
    hint: 'Shorten path and query, or raise `head_bytes_max`, or `edge.headBytesMax` in the manifest.',
    explain: 'The request line did not end within the bytes that a head may have.',
  },
  MESH_ERR_EDGE_HEAD_TOO_LARGE: {
    status: 431,
    hint: 'Send fewer or shorter fields (often: clear the cookies), or raise `head_bytes_max`.',
    explain:
      'The head is longer than `head_bytes_max`, or has more than `fields_max` fields. An app can have ' +
      'limits of its own: `edge.headBytesMax` and `edge.fieldsMax` in its manifest.',
  },
  MESH_ERR_EDGE_METHOD_UNKNOWN: {
    status: 501,
    hint: 'Use a registered HTTP method in upper case.',
    explain:
      'The method is none of those that Node knows. How an unknown method treats its body is ' +
      'unknown too, so it is not forwarded (RFC 9110 §9.1).',
  },
  MESH_ERR_EDGE_VERSION: {
    status: 505,
    hint: 'Speak HTTP/1.1.',
    explain: 'The request line names a version other than HTTP/1.0 and HTTP/1.1.',
  },
  MESH_ERR_EDGE_RATE_LIMIT: {
    status: 429,
    retryable: true,
    hint: 'Ask less often, or raise `edge.requestsPerSecond` in the manifest of the app.',
    explain:
      'This client address sent more requests to the app than `edge.requestsPerSecond` allows, as an ' +
      'average over ten seconds. No instance was asked.',
  },
  MESH_ERR_EDGE_UPSTREAM_UNREACHABLE: {
    status: 502,
    retryable: true,
    hint: 'See `mesh ps` and `mesh logs` for why the instance does not accept connections.',
    explain:
      'No connection to the picked instance could be opened, nor to a second one if there was one.',
  },
  MESH_ERR_EDGE_UPSTREAM_IDENTITY: {
    status: 502,
    hint: 'See with `mesh ps` which certificates the instance and the edge have, and until when.',
    explain:
      'The manifest of the app says that its instances speak TLS with their mesh certificate. The ' +
      'picked one did not show a valid certificate of this mesh for this app, or speaks no TLS, or ' +
      'the edge has no certificate that the instance accepts. Before both ends have proved ' +
      'themselves nothing of a request is sent.',
  },
  MESH_ERR_EDGE_UPSTREAM_CLOSED: {
    status: 502,
    retryable: true,
    hint: 'See `mesh logs` of the instance for a crash.',
    explain:
      'The instance closed the connection before it sent a response head. An idempotent request ' +
      'was tried once more if its whole body was still at hand; this one was not, or failed again. A ' +
      'request is not repeated if the instance crashed while it worked on that request alone.',
  },
  MESH_ERR_EDGE_RESPONSE_MALFORMED: {
    status: 502,
    hint: 'Correct the HTTP server of the app: the message says what is wrong with its response.',
    explain:
      'The response head is none, its framing is ambiguous, or it switches protocols without being ' +
      'asked. Nothing of it was passed on. What is odd but clear is put right: bare line feeds, white ' +
      'space before a colon, folded fields, a body length in a 204. The message is in the log and in ' +
      '`mesh status APP`, too.',
  },
  MESH_ERR_EDGE_NO_TARGET: {
    status: 503,
    retryable: true,
    hint: 'Wait for an instance to become healthy; `mesh ps` shows their states.',
    explain:
      'The app is known, and none of its instances may take traffic now. It is stopped, or it has had no ' +
      'instance for longer than requests wait for one (`edge.waitMs` in its manifest), or too many wait already.',
  },
  MESH_ERR_EDGE_CONNECTIONS_LIMIT: {
    status: 503,
    retryable: true,
    hint: 'Close idle connections, or raise `connections_max` and the limit of open files (ulimit -n).',
    explain:
      'The edge holds `connections_max` client connections already, or half of them from this ' +
      'address, or as many as the limit of open files (`ulimit -n`) lets it hold while ' +
      'health probes and databases keep theirs.',
  },
  MESH_ERR_EDGE_DRAINED: {
    status: 503,
    retryable: true,
    hint: 'Send the request again, or raise `drainTimeoutMs` in the manifest of the app.',
    explain:
      'The instance that served this request was being drained, or the edge was stopping, and the ' +
      'request was still unanswered at the deadline.',
  },
  MESH_ERR_EDGE_UPSTREAM_TIMEOUT: {
    status: 504,
    retryable: true,
    hint: 'See why it is slow, or raise `response_timeout_ms`, or `edge.responseTimeoutMs` in the manifest.',
    explain:
      'The instance did not accept the connection within 2 s, or did not send a response head within ' +
      '`response_timeout_ms` after the whole request.',
  },
  MESH_ERR_EDGE_CERTIFICATE: {
    status: 503,
    hint: 'Correct the files of that certificate; the message says what is wrong.',
    explain:
      'A certificate for HTTPS cannot be used: it is not PEM, has ended, does not match its key, or comes ' +
      'without the chain that leads to an authority that clients know. `openssl x509 -in FILE -text` ' +
      'shows what a file holds.',
  },
  MESH_ERR_EDGE_APPS_LIMIT: {
    status: 503,
    hint: 'Remove apps that are no longer used: `mesh rm APP`.',
    explain: 'Counters are kept per app, so the number of apps and of targets has a limit.',
  },
  MESH_ERR_EDGE_LISTEN: {
    status: 503,
    retryable: true,
    hint: 'Free the port (`sudo ss -ltnp` shows who has it), or choose another one with `--port` or `--listen`.',
    explain: 'The edge could not listen on its address; the cause says why.',
  },
} as const satisfies { readonly [code: string]: EdgeErrorRow };

export type EdgeErrorCode = keyof typeof EDGE_ERRORS;

export const edgeError = errorsOf(EDGE_ERRORS);
