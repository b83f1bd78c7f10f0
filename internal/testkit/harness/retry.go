package harness

import (
	"errors"
	"io"
	"syscall"

	"github.com/holdfast/holdfast/internal/testkit"
)

// RetryIfClosed calls query a second time if the server closed the connection. A cluster closes its
// client connections when it is fenced, which can race with any query on a new connection.
func RetryIfClosed(query func() (testkit.Reply, error)) (testkit.Reply, error) {
	r, err := query()
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) || errors.Is(err, syscall.EPIPE) {
		return query()
	}
	return r, err
}
