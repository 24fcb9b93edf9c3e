// Does the work of port-relay.pl on a server without Perl; port-relays.ts starts it. A socket stays
// in the namespace where it was created, so this process accepts connections on listeners from the
// other namespace, and connects in its own. It is JavaScript, because stripping types would double
// the time and memory that it takes to start.
'use strict';
const { readSync, writeSync } = require('node:fs');
const { Socket, createServer } = require('node:net');

const BUFFER_BYTES = 128 * 1024;
const BACKLOG = 4096;

/**
 * The relay's memory counts towards the instance's limit. All connections read into one buffer, and
 * a connection borrows a spare one only while its receiver is behind.
 */
const shared = Buffer.allocUnsafeSlow(BUFFER_BYTES);
const spareBuffers = [];

/** Writes as much of the shared buffer as the socket accepts now, and returns the number of bytes. */
function tryWrite(socket, length) {
  try {
    return socket.connecting ? 0 : writeSync(socket._handle.fd, shared, 0, length);
  } catch {
    // An ordinary write follows, which waits for the socket or reports the error.
    return 0;
  }
}

/** libuv reports a normal end if a reset arrives together with data. The kernel still has the error. */
function hasUnreportedReset(socket) {
  try {
    readSync(socket._handle.fd, shared);
    return false;
  } catch (error) {
    return error.code === 'ECONNRESET';
  }
}

/** One side of a connection. It reads only when its peer has written the previous piece. */
class Side extends Socket {
  peer;
  #isBroken = false;

  constructor(handle) {
    const onread = { buffer: shared, callback: (length) => this.#pass(length) };
    super({ handle, onread, allowHalfOpen: true });

    this.setNoDelay();
    this.on('end', () =>
      this.#isBroken || hasUnreportedReset(this) ? this.#abort() : this.peer.end(),
    );
    this.on('error', () => this.#abort());
  }

  #pass(length) {
    const written = tryWrite(this.peer, length);
    if (written === length) return true;
    // The receiver is behind, and may itself be waiting to write.
    if (this.#isBroken) return this.#abort();

    const spare = spareBuffers.pop() ?? Buffer.allocUnsafeSlow(BUFFER_BYTES);
    this.peer.write(spare.subarray(0, shared.copy(spare, 0, written, length)), () => {
      spareBuffers.push(spare);
      this.resume();
    });
    return false;
  }

  /** A program may answer and close without reading everything, and its answer must still arrive. */
  _write(bytes, encoding, done) {
    super._write(bytes, encoding, (error) => {
      if (!error) return done();
      this.#isBroken = true;
      return this.readableEnded || this.peer.writableLength > 0 ? this.#abort() : undefined;
    });
  }

  /** Resets the peer, so that a truncated stream does not look complete. */
  #abort() {
    const { peer } = this;
    this.destroy();
    if (peer.destroyed || peer.connecting || peer.writableEnded) peer.destroy();
    else peer.resetAndDestroy();
  }
}

function relay(handle, address) {
  const client = new Side(handle);
  const server = new Side();
  client.peer = server;
  server.peer = client;
  server.connect(address);
}

/** Each request gets one reply. */
const requests = {
  /** Replies with a listener in this namespace, or without one if the address is not available. */
  listen(address) {
    const listener = createServer((early) => early.destroy());
    listener.on('error', () => process.send('unavailable'));
    listener.listen(address, () => process.send('listening', listener, () => listener.close()));
  },

  /** Only a socket that is created from its handle can read into a buffer of ours. */
  serve(address, { _handle: listener }) {
    listener.onconnection = (error, handle) => error || relay(handle, address);
    listener.listen(BACKLOG);
    process.send('serving');
  },
};

const [user] = process.argv.slice(2).map(Number);
if (user > 0) {
  process.setgroups([]);
  process.setgid(user);
  process.setuid(user);
}

process.on('message', ({ type, address }, listener) => requests[type](address, listener));
