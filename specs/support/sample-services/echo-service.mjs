// An HTTP service that also echoes short WebSocket messages (RFC 6455), with nothing but Node.
import { createHash } from 'node:crypto';

// An import would also load Node's WebSocket client, which doubles the time to start.
const { createServer } = process.getBuiltinModule('node:http');

const GUID = '258EAFA5-E914-47DA-95CA-C5AB0DC85B11';
const OPCODE_CLOSE = 8;

const server = createServer((_, response) => response.end(`${process.env.SAMPLE_VERSION}\n`));
server.on('upgrade', (request, socket) => {
  const accept = createHash('sha1').update(request.headers['sec-websocket-key'] + GUID);
  socket.write(
    'HTTP/1.1 101 Switching Protocols\r\nUpgrade: websocket\r\nConnection: Upgrade\r\n' +
      `Sec-WebSocket-Accept: ${accept.digest('base64')}\r\n\r\n`,
  );
  let bytes = Buffer.alloc(0);
  socket.on('error', () => socket.destroy());
  socket.on('data', (chunk) => {
    bytes = Buffer.concat([bytes, chunk]);
    // A frame of a client: two bytes, a mask of four, and less than 126 of payload.
    while (bytes.length >= 6 && bytes.length >= 6 + (bytes[1] & 127)) {
      const end = 6 + (bytes[1] & 127);
      const payload = bytes.subarray(6, end).map((byte, at) => byte ^ bytes[2 + (at % 4)]);
      const isClose = (bytes[0] & 15) === OPCODE_CLOSE;
      socket.write(Buffer.concat([Buffer.from([bytes[0], payload.length]), payload]));
      bytes = bytes.subarray(end);
      if (isClose) socket.end();
    }
  });
});
server.listen(Number(process.env.PORT), '127.0.0.1');
