#!/usr/bin/perl

# Test driver for Redis.pm. See ../go/driver/driver.go for the protocol.

use strict;
use warnings;

use IO::Handle;
use IO::Select;
use Redis;
use Time::HiRes qw(time);

use constant INTERVAL => 0.1;    # seconds between increments

my $key = $ENV{COUNTER_KEY};
my $redis;

# Returns the connection, creating it if necessary. Failed connections are discarded, because
# Redis.pm stops reconnecting if a connection closes during authentication.
sub redis {
    $redis ||= Redis->new(
        sentinels              => [split /,/, $ENV{SENTINELS}],
        service                => $ENV{MASTER_NAME},
        sentinels_password     => $ENV{SENTINEL_PASSWORD} || undef,
        sentinels_read_timeout => 0.5,
        password               => $ENV{REDIS_PASSWORD},
        # Reconnect for up to 2 s at 100 ms intervals. By default, a closed connection is an
        # immediate error.
        reconnect => 2,
        every     => 100_000,
    );
    return $redis;
}

sub emit { print "@_\n"; }

# Runs one command and reports the result.
sub report {
    my ($event, $failed, $command) = @_;
    my $reply = eval { redis()->$command($key) };
    if (defined $reply) {
        emit($event, $reply);
        return;
    }
    undef $redis;
    my $error = $@ || 'no reply';
    $error =~ s/\n/ /g;
    emit($failed, $error);
}

STDOUT->autoflush(1);
redis()->incr($key);
emit('ready', redis()->get($key));

# Use sysread, because buffered I/O would hide pending lines from select.
my $input = IO::Select->new(\*STDIN);
my $rest  = '';
my $next  = time;
while (1) {
    my $pause = $next - time;
    if ($input->can_read($pause > 0 ? $pause : 0)) {
        sysread(STDIN, $rest, 1024, length $rest) or last;
        while ($rest =~ s/^(.*)\n//) {
            my $request = $1;
            if ($request eq 'quit') { emit('done'); exit 0; }
            if ($request eq 'read') { report('read', 'read fail', 'get'); }
            else                  { emit('replica', 'none'); }    # Redis.pm cannot read from replicas
        }
    }
    else {
        $next = time + INTERVAL;
        report('ack', 'fail', 'incr');
    }
}
emit('done');
