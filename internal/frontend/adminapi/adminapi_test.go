package adminapi_test

import (
	"context"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/command"
	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/testkit/decode"
)

// fakeConn runs commands directly, without a server.
type fakeConn struct {
	command.Conn
	t     *testing.T
	table *command.Table
}

func newConn(t *testing.T, cfg adminapi.Config) *fakeConn {
	t.Helper()
	table, err := command.Join(adminapi.Commands(&cfg))
	if err != nil {
		t.Fatal(err)
	}
	return &fakeConn{t: t, table: table}
}

func (c *fakeConn) Context() context.Context   { return c.t.Context() }
func (c *fakeConn) KeepDuringHandover() func() { return func() {} }
func (c *fakeConn) Save() resp.Value           { return resp.OK }

func (c *fakeConn) Outcome(_ context.Context, err error) resp.Value {
	if err != nil {
		return resp.Err(err)
	}
	return resp.OK
}

// want runs a command and checks its RESP2 reply.
func (c *fakeConn) want(line, want string) {
	c.t.Helper()
	var args [][]byte
	for arg := range strings.FieldsSeq(line) {
		args = append(args, []byte(arg))
	}
	spec, err := c.table.Lookup(args)
	if err != nil {
		c.t.Fatalf("%s: %v", line, err)
	}
	reply, _, err := decode.Reply(spec.Do.Local(c, args).Append(nil, 2))
	if got := format(reply); err != nil || got != want {
		c.t.Errorf("%s\n got %s, %v\nwant %s", line, got, err, want)
	}
}

// format renders a reply on one line: errors as !text, integers as :n and arrays in brackets.
func format(v resp.Value) string {
	switch v.Kind() {
	case resp.KindError:
		return "!" + string(v.Bytes())
	case resp.KindInt:
		return ":" + strconv.FormatInt(v.Int64(), 10)
	case resp.KindArray:
		var elems []string
		for _, e := range v.Elems() {
			elems = append(elems, format(e))
		}
		return "[" + strings.Join(elems, " ") + "]"
	default:
		return string(v.Bytes())
	}
}
