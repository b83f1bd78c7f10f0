package forward

import (
	"errors"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// ErrUnsupported is returned for a request that only a newer release understands.
var ErrUnsupported = errors.New("the master's release does not support this request")

// InDoubt converts the error of a proposed change into a client error. Any error other than a
// resp.Error becomes resp.ErrInDoubt, because the change may still be committed.
func InDoubt(err error) error {
	if coded, ok := errors.AsType[resp.Error](err); ok {
		return coded
	}
	if err != nil {
		return resp.ErrInDoubt
	}
	return nil
}
