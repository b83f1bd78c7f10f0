package psyncclient

import (
	"cmp"
	"context"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Pipeline sends commands in one batch and calls each for every reply in order, including error
// replies. If each returns an error, Pipeline returns it and the client becomes unusable.
func (c *Client) Pipeline(ctx context.Context, commands [][]string, each func(i int, reply resp.Value) error) error {
	defer context.AfterFunc(ctx, func() { _ = c.Close() })()
	var out []byte
	for _, args := range commands {
		out = resp.AppendRequest(out, args...)
	}
	if _, err := c.conn.Write(out); err != nil {
		return cmp.Or(ctx.Err(), err)
	}
	for i := range commands {
		reply, err := c.reply()
		if err != nil {
			return cmp.Or(ctx.Err(), err)
		}
		if err := each(i, reply); err != nil {
			return err
		}
	}
	return nil
}
