package sessions

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

const (
	// batchSize is the pipeline depth for creating and verifying sessions. A batch is about 100 KB.
	batchSize = 100
	// batchTimeout is how long to wait for the replies to one batch.
	batchTimeout = 20 * time.Second
	// maxLost is how many times a batchClient may lose its connection while writes are in flight.
	maxLost = 20
)

// batchClient pipelines commands to the master before and after the load, when no faults are
// injected. It reconnects if an unplanned election breaks the connection. It is not safe for
// concurrent use.
type batchClient struct {
	find func() (string, error) // returns the master's address
	conn *testkit.Client        // nil when not connected
	lost int
}

func (l *batchClient) close() {
	if l.conn != nil {
		_ = l.conn.Close()
		l.conn = nil
	}
}

// send pipelines batch and passes each reply to its command's callback. Rejected commands and
// unanswered reads are retried, and unanswered writes are marked in doubt. Any other error is
// returned.
func (l *batchClient) send(ctx context.Context, batch []command) error {
	ctx, cancel := context.WithTimeout(ctx, masterTimeout)
	defer cancel()
	var permanent permanentError
	err := testkit.Poll(ctx, func() error {
		left, cause := l.try(batch)
		if errors.As(cause, &permanent) {
			return nil
		}
		batch = left
		return cause
	})
	if permanent.error != nil {
		return permanent
	}
	return err
}

// permanentError is an error that must not be retried.
type permanentError struct{ error }

// try sends batch once. It returns the commands to retry and the error that caused the retry.
func (l *batchClient) try(batch []command) (left []command, err error) {
	if err := l.connect(); err != nil {
		return batch, err
	}
	args := make([][]string, len(batch))
	for i, cmd := range batch {
		args[i] = cmd.args
	}
	sent := testkit.Now()
	replies, err := l.conn.Pipeline(args...)
	at := span{sent, testkit.Now()}
	doubts := 0
	for i, cmd := range batch {
		outcome, cause := testkit.Unknown, err
		if i < len(replies) {
			cause = replies[i].Err()
			outcome = testkit.OutcomeOf(testkit.ReplyError(replies[i].Text))
		}
		switch {
		case cause == nil:
			cmd.onReply(replies[i], at)
			continue
		case outcome == testkit.Done:
			return nil, permanentError{fmt.Errorf("%s: %w", cmd.args[0], cause)}
		case outcome == testkit.Unknown && cmd.kind == write:
			cmd.onUnknown()
			doubts++
		default:
			left = append(left, cmd)
		}
		err = cause
	}
	if err != nil {
		l.close()
	}
	if doubts > 0 {
		if l.lost++; l.lost > maxLost {
			return nil, permanentError{err}
		}
	}
	if len(left) == 0 {
		return nil, nil
	}
	return left, err
}

func (l *batchClient) connect() error {
	if l.conn != nil {
		return nil
	}
	addr, err := l.find()
	if err != nil {
		return err
	}
	conn, err := testkit.Dial(addr, batchTimeout)
	if err == nil {
		l.conn = conn
	}
	return err
}
