package verify

import (
	"context"
	"fmt"
	"time"

	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/internal/testkit"
)

// sessionReader checks that no node, whatever its role and settings, misses a session whose login
// was acknowledged or serves one whose end was. It uses the policy of sessionsWorkload.
type sessionReader struct {
	*Env
	writer *Client
	// knowsPolicy holds the IDs of the nodes that have applied the policy. The guarantee does not
	// cover the others.
	knowsPolicy map[string]bool
}

// readSessionsEverywhere runs a sessionReader until ctx is canceled.
func readSessionsEverywhere(ctx context.Context, e *Env) {
	r := sessionReader{Env: e, writer: e.Client(checkerClient), knowsPolicy: map[string]bool{}}
	defer r.writer.Close()

	// The pause limits the number of revocations, which must fit in the tombstones' memory.
	for n := 0; ctx.Err() == nil; n++ {
		nodes := e.Nodes()
		r.checkLogin(nodes[e.IntN(len(nodes))], fmt.Sprint("reader", n))
		clock.Sleep(ctx, 500*time.Millisecond)
	}
}

// checkLogin begins and ends one session, and reads it on the given node after each step. It gives
// up after a failed write, so no write of the session is in flight during a read.
func (r *sessionReader) checkLogin(node Node, owner string) {
	conn, err := r.Dial(node.Data)
	if err != nil {
		return
	}
	defer conn.Close()

	if !r.knowsPolicy[node.ID] {
		_, err := conn.Do("SESSION", "LIST", r.Name, owner)
		r.knowsPolicy[node.ID] = err == nil
		return
	}

	key := r.Name + ":" + owner
	login := r.writer.Do("SET", key, `"`+owner+`"`, "EX", "3600")
	if login.Outcome != testkit.Done {
		return
	}

	// MAXAGE may have ended the session, so it was missed only if it still exists afterward.
	present, answered := r.read(node, conn, key, owner)
	if answered && !present && r.writer.Do("EXISTS", key).Int() == 1 {
		r.Violatef("revocation", "%s missed %s after its login was acknowledged", node.ID, key)
	}

	endings := [][]string{{"SESSION", "REVOKE", r.Name, owner}, {"DEL", key}}
	ending := r.writer.Do(endings[r.IntN(len(endings))]...)
	if ending.Outcome != testkit.Done {
		return
	}

	present, answered = r.read(node, conn, key, owner)
	if answered && present {
		r.Violatef("revocation", "%s served %s after its end was acknowledged", node.ID, key)
	}
}

// read looks for a session with a random kind of read. answered is false if the node refused, or if
// it belongs to a standby cluster, which lags behind its primary by design.
func (r *sessionReader) read(node Node, conn *testkit.Client, key, owner string) (present, answered bool) {
	reads := [][]string{
		{"EXISTS", key},
		{"EXISTS", r.Name + "-unrelated", key},
		{"EVAL_RO", "return redis.call('EXISTS', ARGV[1])", "0", key},
		{"SESSION", "LIST", r.Name, owner},
	}
	command, info := reads[r.IntN(len(reads))], []string{"INFO", "replication"}

	replies, err := conn.Pipeline(info, command, info)
	if err != nil || replies[1].Err() != nil {
		r.Count("sessions: a node refused a read")
		return false, false
	}
	r.Event(r.Name+"/reader", fmt.Sprintf("%s: %s -> %.100s", node.ID, commandText(command), replies[1]))

	before, after := testkit.ParseInfo(string(replies[0].Text)), testkit.ParseInfo(string(replies[2].Text))
	if before["holdfast_phase"] != "" || after["holdfast_phase"] != "" {
		return false, false
	}

	r.Count("sessions: read on a node with role " + after["role"])
	return replies[1].Int() == 1 || len(replies[1].Elems) > 0, true
}
