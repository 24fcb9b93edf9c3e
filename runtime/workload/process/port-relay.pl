# Relays TCP connections between the host's network namespace and that of an instance. It exits
# when its relays accept connections, and leaves one process for each direction that has ports.
#
#   perl port-relay.pl ARCH USER PID [PORT:HOST_PORT]... [HOST/HOST_PORT:PORT]...
#
# A socket stays in the namespace where it was created. Each relay therefore accepts connections on
# listeners from the other namespace, and connects in its own. The script defines Linux's constants
# itself, because loading Socket and POSIX takes longer than everything else.
use strict;

my ($arch, $user, $pid, @words) = @ARGV;

my ($AF_UNIX, $AF_INET, $AF_INET6, $SOCK_STREAM, $SOCK_NONBLOCK) = (1, 2, 10, 1, 0x800);
my ($SOL_SOCKET, $SO_REUSEADDR, $SO_LINGER, $SCM_RIGHTS, $SOL_TCP, $TCP_NODELAY) = (1, 2, 13, 1, 6, 1);
my ($MSG_PEEK, $MSG_TRUNC, $MSG_DONTWAIT, $SHUT_WR) = (2, 0x20, 0x40, 1);
my ($EPOLL_CTL_ADD, $EPOLLIN, $EPOLLOUT, $EPOLLET) = (1, 1, 4, 1 << 31);
my ($EINTR, $EAGAIN, $ECONNABORTED, $EINPROGRESS) = (4, 11, 103, 115);
my $CAPABILITY_VERSION = 0x20080522;

my %SYSCALLS = (
  capset        => { x64 => 126, arm64 => 91 },
  epoll_create1 => { x64 => 291, arm64 => 20 },
  epoll_ctl     => { x64 => 233, arm64 => 21 },
  epoll_pwait   => { x64 => 281, arm64 => 22 },
  recvmsg       => { x64 => 47,  arm64 => 212 },
  sendmsg       => { x64 => 46,  arm64 => 211 },
  setgid        => { x64 => 106, arm64 => 144 },
  setgroups     => { x64 => 116, arm64 => 159 },
  setns         => { x64 => 308, arm64 => 268 },
  setuid        => { x64 => 105, arm64 => 146 },
);
my $EPOLL_EVENT = $arch eq 'x64' ? 'L Q' : 'L x4 Q';
my ($MSGHDR, $IOVEC, $CMSGHDR) = ('x16 P Q P Q x8', 'P Q', 'Q i i i x4');

my ($BUFFER_BYTES, $BACKLOG, $EVENTS_MAX) = (128 * 1024, 4096, 256);

sub try_call { my $name = shift; syscall $SYSCALLS{$name}{$arch}, @_ }

sub call {
  my $result = try_call(@_);
  return $result >= 0 ? $result : die "$_[0] failed: $!\n";
}

sub address {
  my ($host, $port) = @_;
  return pack 'S n x4 x15 C x4', $AF_INET6, $port, 1 if $host eq '::1';
  return pack 'S n C4 x8', $AF_INET, $port, 127, 0, 0, 1;
}

sub socket_for {
  my ($address) = @_;
  socket my $socket, unpack('S', $address), $SOCK_STREAM | $SOCK_NONBLOCK, 0 or return;
  setsockopt $socket, $SOL_TCP, $TCP_NODELAY, 1;
  return $socket;
}

sub listen_on {
  my ($address) = @_;
  my $socket = socket_for($address) or return;
  setsockopt $socket, $SOL_SOCKET, $SO_REUSEADDR, 1;
  return bind($socket, $address) && listen($socket, $BACKLOG) && $socket;
}

# These map descriptors to listeners and to sides of connections. epoll reports only changes, so an
# entry stays in %ready until it has no more work. A starved listener waits for a free descriptor.
my ($epoll, %watched, %ready, %starved);

sub watch {
  my ($entry) = @_;
  my $fd = $entry->{fd} = fileno $entry->{socket};
  my $event = pack $EPOLL_EVENT, $EPOLLIN | $EPOLLOUT | $EPOLLET, $fd;
  $watched{$fd} = $entry;
  return try_call('epoll_ctl', $epoll, $EPOLL_CTL_ADD, $fd, $event) == 0;
}

# Resets the peer unless it was sent the whole stream, so that a truncated one does not look complete.
sub close_connection {
  my ($side) = @_;
  my $peer = $side->{peer};
  setsockopt $peer->{socket}, $SOL_SOCKET, $SO_LINGER, pack('i i', 1, 0) unless $side->{has_ended};
  for my $one ($side, $peer) {
    delete $_->{ $one->{fd} } for \%watched, \%ready;
    close $one->{socket} if $one->{socket};
    delete $one->{peer};
  }
  $ready{$_} = delete $starved{$_} for keys %starved;
  return;
}

# Returns true if another connection may be waiting.
sub accept_connection {
  my ($listener) = @_;
  my $socket;
  if (!accept $socket, $listener->{socket}) {
    return 1 if $! == $ECONNABORTED;
    $starved{ $listener->{fd} } = $listener if $! != $EAGAIN;
    return;
  }

  # The client is paused until the server has accepted, because an earlier shutdown would cancel that.
  my $client = { socket => $socket, is_paused => 1 };
  my $server = $client->{peer} = { socket => scalar socket_for($listener->{to}), peer => $client };
  my $is_connecting = $server->{socket} && (connect($server->{socket}, $listener->{to}) || $! == $EINPROGRESS);
  close_connection($server) unless $is_connecting && watch($client) && watch($server);
  return 1;
}

sub pass_end {
  my ($side, $peer) = @_;
  return close_connection($side) if $side->{is_broken};
  $side->{has_ended} = 1;
  shutdown $peer->{socket}, $SHUT_WR;
  close_connection($side) if $peer->{has_ended};
  return;
}

# Returns true if more data may be waiting. Bytes leave the kernel's queue only after the peer has
# taken them, so a connection needs no buffer of its own.
sub pass_data {
  my ($side) = @_;
  my $peer = $side->{peer};
  return if $side->{is_paused} || $side->{has_ended} || $peer->{is_broken};

  my $bytes;
  if (!defined recv $side->{socket}, $bytes, $BUFFER_BYTES, $MSG_PEEK | $MSG_DONTWAIT) {
    return $! == $EAGAIN ? undef : close_connection($side);
  }
  return pass_end($side, $peer) if $bytes eq '';

  my $written = send $peer->{socket}, $bytes, $MSG_DONTWAIT;
  if (!defined $written && $! != $EAGAIN) {
    # A program may answer and close without reading everything, and its answer must still arrive.
    # The relay does not wait for a receiver that is behind, which may itself be waiting to write.
    $peer->{is_broken} = 1;
    return $peer->{has_ended} || $peer->{is_paused} ? close_connection($peer) : undef;
  }

  $side->{is_paused} = $written < length $bytes;
  return close_connection($side) if $side->{is_paused} && $side->{is_broken};
  recv $side->{socket}, $bytes, $written, $MSG_TRUNC | $MSG_DONTWAIT if $written;
  return !$side->{is_paused};
}

# Each round takes one step for each ready socket, so that a large transfer delays no other.
sub serve {
  open $_, '>', '/dev/null' for *STDOUT, *STDERR;
  my $events = pack "($EPOLL_EVENT)$EVENTS_MAX";
  while (1) {
    my $count = try_call('epoll_pwait', $epoll, $events, $EVENTS_MAX, %ready ? 0 : -1, 0, 0);
    die "epoll_pwait failed: $!\n" if $count < 0 && $! != $EINTR;

    my @fields = $count > 0 ? unpack "($EPOLL_EVENT)$count", $events : ();
    while (my ($flags, $fd) = splice @fields, 0, 2) {
      my $peer = $watched{$fd}{peer};
      $ready{$fd} = $watched{$fd} if $flags & ~$EPOLLOUT;
      $ready{ $peer->{fd} } = $peer if $peer && $flags & ~$EPOLLIN && delete $peer->{is_paused};
    }

    for my $fd (keys %ready) {
      my $entry = $ready{$fd} or next;
      delete $ready{$fd} unless $entry->{to} ? accept_connection($entry) : pass_data($entry);
    }
  }
}

# Drops all privileges, and watches the listeners.
sub prepare {
  if ($user > 0) {
    call('setgroups', 0, 0);
    call($_, 0 + $user) for 'setgid', 'setuid';
  }
  call('capset', my $header = pack('L i', $CAPABILITY_VERSION, 0), my $none = pack('x24'));

  $epoll = call('epoll_create1', 0);
  watch($_) or die "epoll_ctl failed: $!\n" for @_;
}

# Sends or receives a descriptor and a port, and returns both. Returns nothing at the channel's end.
sub exchange {
  my ($syscall, $channel, $fd, $port) = @_;
  my $data = pack 'n', $port;
  my $control = pack $CMSGHDR, length pack('Q i i i'), $SOL_SOCKET, $SCM_RIGHTS, $fd // -1;
  my $vector = pack $IOVEC, $data, length $data;
  my $message = pack $MSGHDR, $vector, 1, $control, length $control;
  call($syscall, fileno $channel, $message, 0) or return;
  return (unpack $CMSGHDR, $control)[3], unpack 'n', $data;
}

# Forks the relay that stays in the host's namespace, and returns the channel for its listeners.
sub start_outward_relay {
  socketpair my $ours, my $theirs, $AF_UNIX, $SOCK_STREAM, 0 or die "socketpair failed: $!\n";
  return $ours if fork // die "fork failed: $!\n";
  close $ours;

  # The mesh finds an inward relay by its -t options. Linux shows a title in full only if it keeps its length.
  open my $title, '<', '/proc/self/cmdline' or die "reading the command line failed: $!\n";
  $0 = join('', <$title>) =~ s/\0-t\0/\0-x\0/gr;
  close $title;

  my @listeners;
  while (my ($fd, $port) = exchange('recvmsg', $theirs)) {
    open my $socket, '+<&=', $fd or die "receiving a listener failed: $!\n";
    push @listeners, { socket => $socket, to => address('127.0.0.1', $port) };
  }
  prepare(@listeners);

  # The write fails if the parent has given up.
  exit unless syswrite($theirs, 'ready') && @listeners;
  close $theirs;
  serve();
}

$SIG{PIPE} = 'IGNORE';
my @outward = grep { /^\d+(:\d+)?$/ } @words;
my $channel = @outward && start_outward_relay();

my @inward;
for (@words) {
  my ($host, $port, $to) = m{^(.+)/(\d+):(\d+)$} or next;
  my $socket = listen_on(address($host, $port)) or die "listening on $host:$port failed: $!\n";
  push @inward, { socket => $socket, to => address($host, $to) };
}

for my $kind ($< == 0 ? 'net' : ('user', 'net')) {
  open my $namespace, '<', "/proc/$pid/ns/$kind" or die "opening the $kind namespace failed: $!\n";
  call('setns', fileno $namespace, 0);
}

my $outward_listeners = 0;
for (@outward) {
  my ($port, $to) = split /:/;
  for my $host ('127.0.0.1', '::1') {
    # The instance may have taken the port for itself, and IPv6 may be disabled.
    my $socket = listen_on(address($host, $port)) or next;
    exchange('sendmsg', $channel, fileno $socket, $to // $port);
    $outward_listeners++;
  }
}
prepare(@inward);

if ($channel) {
  shutdown $channel, $SHUT_WR;
  <$channel> or die "the relay of the outward ports exited\n";
  close $channel;
  wait if $outward_listeners == 0;
}
exit if !@inward || (fork // die "fork failed: $!\n");
serve();
