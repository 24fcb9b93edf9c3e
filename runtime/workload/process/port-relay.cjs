// Relays TCP connections between two network namespaces; port-relays.ts starts it. A socket stays
// in the namespace where it was created, so this process accepts connections on listeners from the
// other namespace, and connects in its own. It is JavaScript, because stripping types would double
// the time and memory that it takes to start.
'use strict';
const { Socket, createServer } = require('node:net');

const BUFFER_BYTES = 128 * 1024;
const BACKLOG = 4096;

/**
 * Buffers are reused, because garbage would count towards the instance's memory limit. There are
 * never more than were once in use together.
 */
const spareBuffers = [];

/** One side of a connection. It reads only when its peer has written the previous piece. */
class Side extends Socket {
  peer;
  buffer;
  #isBroken = false;

  constructor(handle) {
    const buffer = spareBuffers.pop() ?? Buffer.allocUnsafeSlow(BUFFER_BYTES);
    const onread = { buffer, callback: (length) => this.#pass(length) };
    super({ handle, onread, allowHalfOpen: true });
    this.buffer = buffer;

    this.setNoDelay();
    this.on('end', () => (this.#isBroken ? this.#abort() : this.peer.end()));
    this.on('error', () => this.#abort());
  }

  #pass(length) {
    this.peer.write(this.buffer.subarray(0, length), this.#readMore);
    return this.peer.writableLength === 0;
  }

  #readMore = () => this.resume();

  /** A program may answer and close without reading everything, and its answer must still arrive. */
  _write(bytes, encoding, done) {
    super._write(bytes, encoding, (error) => {
      if (!error) return done();
      this.#isBroken = true;
      return this.readableEnded ? this.#abort() : undefined;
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

  let open = 2;
  const onClose = () => --open === 0 && spareBuffers.push(client.buffer, server.buffer);
  client.on('close', onClose);
  server.on('close', onClose).connect(address);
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

  /** Exits with the process at the other end of stdout. */
  follow() {
    const other = new Socket({ fd: 1 }).on('close', () => process.exit(1));
    other.resume().unref();
    process.send('following');
  },
};

process.on('message', ({ type, address }, listener) => requests[type](address, listener));
