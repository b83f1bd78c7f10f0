package sessions

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

const (
	// batchSize is the pipeline depth for populating and verifying. A batch is about 100 KB.
	batchSize = 100
	// batchTimeout is the timeout for the replies to one batch.
	batchLimit = 20 * time.Second
	// maxLost is how many times a batchClient may lose its connection with writes in flight.
	maxLost = 20
)

// batchClient pipelines commands to the master before and after the load, when no faults are
// injected. It reconnects if an unplanned election breaks the connection. It is not safe for
// concurrent use.
type line struct {
	find func() (string, error) // returns the master's address
	conn *testkit.Client        // nil when not connected
	lost int
}

func (l *line) close() {
	if l.conn != nil {
		_ = l.conn.Close()
		l.conn = nil
	}
}

// send pipelines batch and passes each reply to its command's callback. Rejected commands and
// unanswered reads are retried, and unanswered writes are marked in doubt. Any other error is
// returned.
func (l *line) send(ctx context.Context, batch []command) error {
	ctx, cancel := context.WithTimeout(ctx, masterLimit)
	defer cancel()
	var wrong final
	err := testkit.Poll(ctx, func() error {
		left, why := l.try(batch)
		if errors.As(why, &wrong) {
			return nil
		}
		batch = left
		return why
	})
	if wrong.error != nil {
		return wrong
	}
	return err
}

// permanentError is an error that must not be retried.
type final struct{ error }

// try sends batch once. It returns the commands to retry and the error that caused the retry.
func (l *line) try(batch []command) (left []command, err error) {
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
		outcome, why := testkit.Unknown, err
		if i < len(replies) {
			why = replies[i].Err()
			outcome = testkit.OutcomeOf(testkit.ReplyError(replies[i].Text))
		}
		switch {
		case why == nil:
			cmd.answered(replies[i], at)
			continue
		case outcome == testkit.Done:
			return nil, final{fmt.Errorf("%s: %w", cmd.args[0], why)}
		case outcome == testkit.Unknown && cmd.kind == write:
			cmd.doubtful()
			doubts++
		default:
			left = append(left, cmd)
		}
		err = why
	}
	if err != nil {
		l.close()
	}
	if doubts > 0 {
		if l.lost++; l.lost > maxLost {
			return nil, final{err}
		}
	}
	if len(left) == 0 {
		return nil, nil
	}
	return left, err
}

// connect connects to the master unless already connected.
func (l *line) connect() error {
	if l.conn != nil {
		return nil
	}
	addr, err := l.find()
	if err != nil {
		return err
	}
	conn, err := testkit.Dial(addr, batchLimit)
	if err == nil {
		l.conn = conn
	}
	return err
}
