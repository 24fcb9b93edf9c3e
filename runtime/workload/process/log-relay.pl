# Forks log relays. A relay appends what it reads from a pipe to a log file, drops what it cannot
# write, and exits when the last writer has closed the pipe.
#
#   perl log-relay.pl OPEN_FLAGS [INHERITED_FD]...
#
# The script prints "RELAY_PID WRITE_FD" for a spare relay. The runtime opens that descriptor through
# /proc, writes "TITLE\0LOG_PATH\0" to it, and then sends a line to ask for the next spare. The
# script exits with the runtime, but relays that are in use keep running.
use strict;

my ($open_flags, @inherited) = @ARGV;

my ($F_SETPIPE_SZ, $CHUNK_BYTES, $RETRY_SECONDS) = (1031, 64 * 1024, 1);
# Node discards output that does not fit into the pipe when a program calls process.exit. The pipes
# of a user other than root share 64 MiB, after which all of that user's new pipes are tiny.
my $PIPE_BYTES = ($> == 0 ? 1024 : 256) * 1024;

my ($path, $log, $error, $is_mid_line);

sub open_log { $log && defined fileno $log or sysopen $log, $path, $open_flags }

# Returns the number of bytes that could not be written.
sub append {
  my ($text) = @_;
  while (length $text) {
    my $written = open_log() && syswrite $log, $text;
    $error = "$!", last unless $written;
    $is_mid_line = substr($text, $written - 1, 1) ne "\n";
    substr $text, 0, $written, '';
  }
  return length $text;
}

sub relay {
  my ($pipe) = @_;
  my $text = '';
  sysread $pipe, $text, $CHUNK_BYTES, length $text or return until $text =~ tr/\0// >= 2;
  ($0, $path, $text) = split /\0/, $text, 3;
  open_log();
  vec(my $readable = '', fileno $pipe, 1) = 1;

  for (my ($dropped, $is_open) = (0, 1); ; ) {
    my $note = "[mesh] $dropped bytes of output were dropped here: $error.\n";
    $dropped = 0 if $dropped && !append(($is_mid_line ? "\n" : '') . $note);
    $dropped += $dropped ? length $text : append($text);
    return unless $is_open;
    $text = '';
    # The note must also appear if the app prints nothing more.
    next if $dropped && !select my $ready = $readable, undef, undef, $RETRY_SECONDS;
    $is_open = sysread $pipe, $text, $CHUNK_BYTES;
  }
}

# A server that shuts down signals every process, but apps keep logging until they have stopped.
$SIG{$_} = 'IGNORE' for qw(HUP INT TERM XFSZ CHLD);
# Each handle closes its descriptor when it goes out of scope.
for my $fd (@inherited) { open my $handle, '<&=', $fd }
$0 = 'mesh-log-relay';

while (1) {
  pipe my $reader, my $writer or die;
  fcntl $writer, $F_SETPIPE_SZ, $PIPE_BYTES;
  my $pid = fork // die;
  if ($pid == 0) {
    close $_ for $writer, \*STDIN, \*STDOUT;
    relay($reader);
    exit;
  }
  close $reader;
  syswrite STDOUT, "$pid " . fileno($writer) . "\n";
  defined <STDIN> or last;
}
