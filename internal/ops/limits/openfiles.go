package limits

import (
	"math"
	"syscall"

	"github.com/holdfast/holdfast/internal/frontend/listen"
)

// reservedFiles is the number of file descriptors reserved for the log, snapshots, peer connections
// and the metrics port.
const reservedFiles = 768

func fileLimit() int {
	var limit syscall.Rlimit
	if syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit) != nil || limit.Cur > math.MaxInt32 {
		return math.MaxInt32
	}
	return int(limit.Cur) // cannot overflow, because of the check above
}

// MaxHandshakes returns the maximum number of concurrent TLS handshakes.
func MaxHandshakes() int { return handshakeLimit(fileLimit()) }

func handshakeLimit(files int) int { return max(1, min(listen.MaxHandshakes, files/8)) }

// ClientFiles returns the number of file descriptors available for client connections.
func ClientFiles() int {
	all := fileLimit()
	return all - min(reservedFiles+handshakeLimit(all), all/2)
}

// SplitClients divides the available file descriptors between the data port and the Sentinel port.
// Each port gets at least one descriptor and at most the requested number. The data port takes
// precedence but leaves a quarter for the Sentinel port.
func SplitClients(wanted, files int) (data, sentinel int) {
	data = min(wanted, files-min(wanted, files/4))
	return max(1, data), max(1, min(wanted, files-data))
}
