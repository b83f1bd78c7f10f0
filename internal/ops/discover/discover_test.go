package discover

import (
	"context"
	"slices"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

// oldServer has a session and a counter, and refuses a dry run of @text with the given error.
type oldServer struct{ refusal resp.Error }

func (s oldServer) Pipeline(_ context.Context, commands ...[]string) (replies []resp.Value, _ error) {
	values := map[string]string{"sess:Zk3v9QxT1mB7": `{"uid":42}`, "hits:Zk3v9QxT1mB7": "42"}
	fixed := map[string]resp.Value{
		"INFO": resp.BulkString("db0:keys=2"),
		"TYPE": resp.BulkString("string"),
		"SCAN": resp.Array(resp.BulkString("0"),
			resp.Array(resp.BulkString("sess:Zk3v9QxT1mB7"), resp.BulkString("hits:Zk3v9QxT1mB7"))),
	}

	for _, command := range commands {
		reply, known := fixed[command[0]]
		switch {
		case known:
		case command[0] == "GET":
			reply = resp.BulkString(values[command[1]])
		case slices.Contains(command, "@text"):
			reply = resp.Err(s.refusal)
		default:
			reply = resp.Int(0)
		}
		replies = append(replies, reply)
	}
	return replies, nil
}

// During an upgrade, a key that happens to equal the owner does not make the whole search fail.
func TestTextCandidateIsOmittedBeforeLevelTwo(t *testing.T) {
	for _, refusal := range []resp.Error{resp.ErrPolicyLevel, "ERR invalid OWNER"} {
		report, err := Run(t.Context(), Keyspace{Masters: []Conn{oldServer{refusal}}}, Options{Owner: "42"})
		if err != nil {
			t.Fatal(err)
		}

		text := report.Text()
		if !strings.Contains(text, "OWNER @json/uid") || strings.Contains(text, "OWNER @text") ||
			!strings.Contains(text, "requires apply level 2") {
			t.Errorf("%s: got:\n%s", refusal, text)
		}
	}
}
