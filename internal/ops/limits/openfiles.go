package limits

import (
	"math"
	"syscall"

	"github.com/holdfast/holdfast/internal/frontend/listen"
)

// ownFiles is how many open files the node needs itself: for the log and snapshots, and for the
// connections of other nodes and of the metrics port.
const ownFiles = 768

// fileLimit returns how many files this process may open.
func fileLimit() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil || limit.Cur > math.MaxInt32 {
		return math.MaxInt32
	}
	return int(limit.Cur) // checked above
}

// MaxHandshakes returns the maximum number of concurrent TLS handshakes.
func MaxHandshakes() int { return handshakeLimit(fileLimit()) }

// handshakeLimit returns how many concurrent TLS handshakes a process with this file limit allows.
func handshakeLimit(files int) int { return max(1, min(listen.MaxHandshakes, files/8)) }

// ClientFiles is how many of the files that this process may open are left to clients.
func ClientFiles() int {
	all := fileLimit()
	return all - min(ownFiles+handshakeLimit(all), all/2)
}

// share is how many clients each port may serve, so that together they need no more than the given
// number of files. The data port takes precedence, but leaves the Sentinel port a quarter. Each
// port serves at least one client.
func SplitClients(wanted, files int) (data, sentinel int) {
	data = min(wanted, files-min(wanted, files/4))
	return max(1, data), max(1, min(wanted, files-data))
}
