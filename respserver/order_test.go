package respserver_test

import (
	"strings"
	"testing"
)

// Replies stay in command order, even around commands that change the reply mode.
func TestReplyOrderAcrossModeChanges(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct{ pipeline, replies []string }{
		"RESET turns replies back on": {
			[]string{"CLIENT REPLY OFF", "PING", "RESET", "PING"},
			[]string{"RESET", "PONG"},
		},
		"a skipped RESET is skipped": {
			[]string{"CLIENT REPLY SKIP", "RESET", "PING"},
			[]string{"PONG"},
		},
		"CLIENT REPLY ON inside EXEC": {
			[]string{"MULTI", "CLIENT REPLY ON", "PING", "EXEC", "PING"},
			[]string{"OK", "QUEUED", "QUEUED", "[OK PONG]", "PONG"},
		},
		"CLIENT REPLY ON inside an EXEC that writes": {
			[]string{"MULTI", "SET a 1", "CLIENT REPLY ON", "GET a", "EXEC", "PING"},
			[]string{"OK", "QUEUED", "QUEUED", "QUEUED", "[OK OK 1]", "PONG"},
		},
		"SUBSCRIBE inside EXEC": {
			[]string{"MULTI", "SUBSCRIBE a", "UNSUBSCRIBE a", "EXEC", "PING"},
			[]string{"OK", "QUEUED", "QUEUED", "[[subscribe a :1] [unsubscribe a :0]]", "PONG"},
		},
		"SUBSCRIBE to several channels inside EXEC": {
			[]string{"MULTI", "SUBSCRIBE a b", "EXEC", "PING"},
			[]string{"OK", "QUEUED", "[[subscribe a :1]]", "[subscribe b :2]", "[pong ]"},
		},
		"SUBSCRIBE inside an EXEC that writes, after a write": {
			[]string{"SET k 1", "MULTI", "SUBSCRIBE a b", "INCR k", "EXEC", "PING"},
			[]string{"OK", "OK", "QUEUED", "QUEUED", "[[subscribe a :1] :2]", "[subscribe b :2]", "[pong ]"},
		},
		"SUBSCRIBE is answered even if replies are off": {
			[]string{"CLIENT REPLY OFF", "SUBSCRIBE a", "UNSUBSCRIBE a", "CLIENT REPLY ON"},
			[]string{"[subscribe a :1]", "[unsubscribe a :0]", "OK"},
		},
		"subscription confirmations are not skipped": {
			[]string{"CLIENT REPLY SKIP", "SUBSCRIBE a", "UNSUBSCRIBE a"},
			[]string{"[subscribe a :1]", "[unsubscribe a :0]"},
		},
		"HELLO inside EXEC": {
			[]string{"MULTI", "HELLO 3", "GET none", "EXEC", "GET none"},
			[]string{"OK", "QUEUED", "QUEUED", "hello-null", "null"},
		},
		"AUTH inside EXEC": {
			[]string{"MULTI", "AUTH x", "EXEC"},
			[]string{"OK", "QUEUED", "[!ERR AUTH <password> called without any password configured for the default user. Are you sure your configuration is correct?]"},
		},
		"QUIT inside MULTI": {
			[]string{"MULTI", "SET a 1", "QUIT", "EXEC"},
			[]string{"OK", "QUEUED", "OK", "closed"},
		},
		"RESET inside MULTI": {
			[]string{"WATCH a", "SELECT 3", "MULTI", "SET a 1", "RESET", "EXEC", "GET a"},
			[]string{"OK", "OK", "OK", "QUEUED", "RESET", "!ERR EXEC without MULTI", "null"},
		},
		"an EXEC with arguments ends the transaction": {
			[]string{"MULTI", "SET a 1", "EXEC x", "GET a", "EXEC"},
			[]string{
				"OK", "QUEUED", "!EXECABORT Transaction discarded because of: wrong number of arguments for 'exec' command",
				"null", "!ERR EXEC without MULTI",
			},
		},
		"SELECT between reads and writes": {
			[]string{"SET a 0", "SELECT 1", "SET a 1", "GET a", "SELECT 0", "GET a", "SELECT 1", "KEYS *"},
			[]string{"OK", "OK", "OK", "1", "OK", "0", "OK", ":1"},
		},
	} {
		for _, proto := range []string{"2", "3"} {
			t.Run(name+" in RESP"+proto, func(t *testing.T) {
				t.Parallel()
				p := start(t).dial(t)
				if proto == "3" {
					p.do("HELLO 3")
				}
				p.send(c.pipeline...)
				for i, want := range c.replies {
					want = inProto(want, proto)
					if want == "closed" {
						p.wantClosed()
						return
					}
					got := formatReply(p.read())
					if want == "hello-null" && strings.HasPrefix(got, "[{server redis") && strings.HasSuffix(got, " null]") {
						continue
					}
					if got != want {
						t.Errorf("reply %d\n got %s\nwant %s", i, got, want)
					}
				}
				p.send("ECHO end")
				if got := formatReply(p.read()); got != "end" && !strings.HasPrefix(got, "!ERR Can't execute 'echo'") {
					t.Errorf("after the pipeline: %s", got)
				}
			})
		}
	}
}

// inProto converts an expected RESP2 reply to the given protocol. In RESP3, confirmations are push
// messages and PING replies normally while subscribed.
func inProto(reply, proto string) string {
	if proto == "2" {
		return reply
	}
	if reply == "[pong ]" {
		return "PONG"
	}
	for _, arg := range []string{"subscribe", "unsubscribe"} {
		for _, tail := range []string{" a :0", " a :1", " b :2"} {
			reply = strings.ReplaceAll(reply, "["+arg+tail+"]", "<"+arg+tail+">")
		}
	}
	return reply
}

// To prevent cross-protocol scripting, an HTTP request is neither answered nor executed. Earlier
// commands are unaffected.
func TestHTTPRequestsAreRejected(t *testing.T) {
	t.Parallel()
	for name, request := range map[string]string{
		"POST":            "POST / HTTP/1.1\r\nHost: 127.0.0.1\r\n\r\nSET a 1\r\n",
		"GET with a Host": "GET / HTTP/1.1\r\nHost: 127.0.0.1\r\nSET a 1\r\n",
		"as an array":     string(encode("post x")) + "SET a 1\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			r := start(t)
			p := r.dial(t)
			p.sendBytes([]byte("SET b 1\r\n" + request))
			p.wantAll("OK")
			if strings.HasPrefix(request, "GET") {
				p.wantAll("!ERR wrong number of arguments for 'get' command")
			}
			p.wantClosed()
			r.dial(t).want("MGET a b", "[null 1]")
		})
	}
}
