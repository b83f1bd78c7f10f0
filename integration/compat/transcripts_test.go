package compat_test

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/deployment"
)

// transcript holds the exact commands that a library sends on a new connection and what its parser
// requires of each reply. These libraries cannot be installed in the test environment, so the
// transcripts were derived from their source code; docs/guides/clients.md lists the versions.
type transcript struct {
	client string
	port   string // sentinel, master or replica
	steps  []step
}

// step is a command and the check for its reply. In the command, P stands for the port's password
// and M for the master name.
type step struct {
	send string
	want check
}

// A check returns an error if a reply is wrong.
type check func(e expectation, r testkit.Reply) error

// expectation holds the values that checks compare against.
type expectation struct {
	protocol int // 2, or 3 after HELLO 3
	host     string
	port     string // the master's data port
	replicas []string
}

// transcripts holds one entry for each library, protocol version and port.
var transcripts = []transcript{
	{"StackExchange.Redis", "sentinel", []step{
		{"AUTH P", ok},
		{"HELLO 3", hello("sentinel", "")},
		{"SENTINEL MASTERS", masters("name", "ip", "port")},
		{"INFO replication", isText},
		{"INFO server", info("redis_version:", "redis_mode:sentinel", "run_id:")},
		{"PING", is("+PONG")},
		{"SENTINEL GET-MASTER-ADDR-BY-NAME M", masterAddress},
		{"SENTINEL REPLICAS M", replicas("ip", "port")},
		{"SENTINEL SENTINELS M", sentinels("ip", "port")},
	}},
	{"StackExchange.Redis, subscriptions", "sentinel", []step{
		{"AUTH P", ok},
		{"PING", is("+PONG")},
		{"SUBSCRIBE +switch-master", subscribed},
		{"SUBSCRIBE +sentinel", subscribed},
		{"SUBSCRIBE __Booksleeve_MasterChanged", subscribed},
		{"PING", is(`*[$"pong" $""]`)},
	}},
	{"StackExchange.Redis", "master", []step{
		{"AUTH P", ok},
		{"HELLO 3", hello("standalone", "master")},
		{"CLIENT SETNAME app", ok},
		{"CLIENT SETINFO lib-name SE.Redis", ok},
		{"CLIENT SETINFO lib-ver 2.8.0", ok},
		{"CLIENT ID", isInteger},
		{"CONFIG GET timeout", setting("timeout")},
		{"CONFIG GET slave-read-only", setting("slave-read-only")},
		{"CONFIG GET replica-read-only", setting("replica-read-only")},
		{"CONFIG GET databases", setting("databases")},
		// This command must fail, or the library assumes that it is connected to a Sentinel.
		{"SENTINEL MASTERS", isError("ERR unknown command")},
		{"INFO replication", info("role:master", "master_repl_offset:")},
		{"INFO server", info("redis_version:", "redis_mode:standalone", "run_id:")},
		{"CLUSTER NODES", isError("ERR ")},
		{"ECHO 0123456789abcdef", is(`$"0123456789abcdef"`)},
		{"ROLE", role("master")},
	}},
	{"StackExchange.Redis", "replica", []step{
		{"AUTH P", ok},
		{"INFO replication", info("role:slave", "master_host:", "master_port:", "master_link_status:up")},
		{"ROLE", role("slave")},
		{"SET written 1", ok},
	}},
	{"redis-client", "sentinel", []step{
		{"HELLO 3 AUTH default P", hello("sentinel", "")},
		{"CLIENT SETINFO LIB-NAME redis-client", ok},
		{"CLIENT SETINFO LIB-VER 0.30.0", ok},
		{"SENTINEL get-master-addr-by-name M", masterAddress},
		{"SENTINEL sentinels M", sentinels("ip", "port")},
		{"SENTINEL replicas M", replicas("ip", "port", "flags")},
	}},
	{"redis-client", "master", []step{
		{"HELLO 3 AUTH default P", hello("standalone", "master")},
		{"SELECT 0", ok},
		{"CLIENT SETINFO LIB-NAME redis-client", ok},
		{"CLIENT SETINFO LIB-VER 0.30.0", ok},
		{"CLIENT SETNAME app", ok},
		{"ROLE", role("master")},
	}},
	{"redis-client", "replica", []step{{"HELLO 3 AUTH default P", hello("standalone", "replica")}, {"ROLE", role("slave")}}},
}

// P8: each library that has a transcript receives the replies that its parser requires, with and
// without pipelining.
func TestClientTranscripts(t *testing.T) {
	t.Parallel()
	s := deployment.StartHoldfast(t)
	at := s.WaitSettled(t)
	host, port, _ := net.SplitHostPort(s.Machines[at].Data)
	e := expectation{host: host, port: port}
	for i, m := range s.Machines {
		if i != at {
			e.replicas = append(e.replicas, m.Data)
		}
	}
	for _, tr := range transcripts {
		for _, addr := range portsOf(s, tr.port, at) {
			t.Run(tr.client+"/"+tr.port, func(t *testing.T) {
				tr.run(t, addr, e, false)
				tr.run(t, addr, e, true)
			})
		}
	}
}

// portsOf returns the addresses of all ports of the given kind.
func portsOf(s *deployment.System, kind string, master int) (list []string) {
	for i, m := range s.Machines {
		switch {
		case kind == "sentinel":
			list = append(list, m.Sentinel)
		case (kind == "master") == (i == master):
			list = append(list, m.Data)
		}
	}
	return list
}

// args returns a step's arguments with the placeholders filled in.
func (tr transcript) args(s step) []string {
	fields := strings.Fields(s.send)
	for i, w := range fields {
		switch w {
		case "P":
			fields[i] = deployment.DataPassword
			if tr.port == "sentinel" {
				fields[i] = deployment.SentinelPassword
			}
		case "M":
			fields[i] = testkit.MasterName
		}
	}
	return fields
}

// run sends the transcript's commands on a new connection, optionally as a pipeline.
func (tr transcript) run(t testing.TB, addr string, e expectation, pipelined bool) {
	t.Helper()
	c := testkit.MustDial(t, addr)
	defer c.Close()
	e.protocol = 2
	if pipelined {
		var all []byte
		for _, s := range tr.steps {
			all = testkit.AppendCommand(all, tr.args(s)...)
		}
		if err := c.SendBytes(all); err != nil {
			t.Fatal(err)
		}
	}
	for _, s := range tr.steps {
		if !pipelined {
			if err := c.Send(tr.args(s)...); err != nil {
				t.Fatal(err)
			}
		}
		if strings.HasPrefix(s.send, "HELLO 3") {
			e.protocol = 3
		}
		r, err := c.Read()
		if err != nil {
			t.Fatalf("%s (pipelined: %v): %v", s.send, pipelined, err)
		}
		if err := s.want(e, r); err != nil {
			t.Errorf("%s (pipelined: %v): %v in %v", s.send, pipelined, err, r)
		}
	}
}

// is returns a check that expects exactly the reply want, in the format of testkit.Reply.String.
func is(want string) check {
	return func(_ expectation, r testkit.Reply) error { return testkit.Check(r.String() == want, "want %s", want) }
}

var ok = is("+OK")

// isError returns a check that expects an error reply with the given prefix.
func isError(prefix string) check {
	return func(_ expectation, r testkit.Reply) error {
		return testkit.Check(r.Type == '-' && strings.HasPrefix(string(r.Text), prefix), "want an error starting with %s", prefix)
	}
}

func isInteger(_ expectation, r testkit.Reply) error {
	return testkit.Check(r.Type == ':' && r.Int() > 0, "want a number")
}

// isText checks for a bulk string, or for the verbatim string that the data port sends in RESP3.
func isText(e expectation, r testkit.Reply) error {
	return testkit.Check(!r.Null && (r.Type == '$' || r.Type == '=' && e.protocol == 3), "want a string")
}

// info returns a check that expects CRLF-terminated lines with the given prefixes.
func info(lines ...string) check {
	return func(e expectation, r testkit.Reply) error {
		if err := isText(e, r); err != nil {
			return err
		}
		for _, l := range lines {
			if !strings.Contains("\n"+strings.TrimPrefix(string(r.Text), "txt:"), "\n"+l) || !strings.Contains(string(r.Text), "\r\n") {
				return fmt.Errorf("no line %s", l)
			}
		}
		return nil
	}
}

// mapType returns the RESP type of a map reply in the current protocol.
func (e expectation) mapType() byte {
	if e.protocol == 3 {
		return '%'
	}
	return '*'
}

// hello returns a check for the HELLO fields that clients may read. A Sentinel's reply has no role
// field.
func hello(mode, role string) check {
	return func(e expectation, r testkit.Reply) error {
		fields := r.Map()
		major, _, _ := strings.Cut(string(fields["version"].Text), ".")
		version, _ := strconv.Atoi(major)
		_, hasRole := fields["role"]
		return errors.Join(
			testkit.Check(r.Type == e.mapType(), "type %c, want %c", r.Type, e.mapType()),
			testkit.Check(fields["proto"].String() == ":"+strconv.Itoa(e.protocol), "proto is %v", fields["proto"]),
			testkit.Check(fields["id"].Type == ':' && fields["modules"].Type == '*', "id or modules has the wrong type"),
			testkit.Check(version >= 5, "version %v", fields["version"]),
			testkit.Check(string(fields["mode"].Text) == mode, "mode is %v, want %s", fields["mode"], mode),
			testkit.Check(string(fields["role"].Text) == role && hasRole == (role != ""), "role is %v, want %q", fields["role"], role),
		)
	}
}

func role(want string) check {
	return func(_ expectation, r testkit.Reply) error {
		if len(r.Elems) < 2 || r.Type != '*' || r.Elems[0].Type != '$' {
			return errors.New("want an array starting with a bulk string")
		}
		return testkit.Check(string(r.Elems[0].Text) == want, "want %s", want)
	}
}

// setting returns a check that expects a single name-value pair with the given name.
func setting(name string) check {
	return func(e expectation, r testkit.Reply) error {
		return testkit.Check(r.Type == e.mapType() && len(r.Elems) == 2 && string(r.Elems[0].Text) == name && r.Elems[1].Type == '$', "want %s with its value", name)
	}
}

// subscribed checks for a subscription confirmation, which is a push message in RESP3.
func subscribed(e expectation, r testkit.Reply) error {
	want := byte('*')
	if e.protocol == 3 {
		want = '>'
	}
	return testkit.Check(r.Type == want && len(r.Elems) == 3 && strings.HasSuffix(string(r.Elems[0].Text), "subscribe") && r.Elems[2].Type == ':', "want a confirmation")
}

func masterAddress(e expectation, r testkit.Reply) error {
	return is(fmt.Sprintf("*[$%q $%q]", e.host, e.port))(e, r)
}

// instance checks that r is a map of bulk strings that contains the given fields.
func (e expectation) instance(r testkit.Reply, fields []string) error {
	if r.Type != e.mapType() || len(r.Elems)%2 != 0 {
		return fmt.Errorf("instance has type %c", r.Type)
	}
	if i := slices.IndexFunc(r.Elems, func(v testkit.Reply) bool { return v.Type != '$' }); i >= 0 {
		return fmt.Errorf("%v is not a bulk string", r.Elems[i])
	}
	known := r.Map()
	for _, f := range fields {
		if len(known[f].Text) == 0 {
			return fmt.Errorf("no %s", f)
		}
	}
	return nil
}

// isMaster returns a check that expects a healthy master.
func isMaster(fields ...string) check {
	return func(e expectation, r testkit.Reply) error {
		m := r.Map()
		return cmp.Or(e.instance(r, append(fields, "flags")),
			testkit.Check(string(m["ip"].Text) == e.host && string(m["port"].Text) == e.port, "wrong address"),
			testkit.Check(string(m["flags"].Text) == "master", "flags %v", m["flags"]))
	}
}

// masters returns a check that expects a list with exactly one master.
func masters(fields ...string) check {
	return func(e expectation, r testkit.Reply) error {
		if r.Type != '*' || len(r.Elems) != 1 {
			return errors.New("want a list with one element")
		}
		return isMaster(fields...)(e, r.Elems[0])
	}
}

// replicas returns a check that expects a list of the master's two healthy replicas.
func replicas(fields ...string) check {
	return func(e expectation, r testkit.Reply) error {
		var found []string
		for _, one := range r.Elems {
			m := one.Map()
			found = append(found, net.JoinHostPort(string(m["ip"].Text), string(m["port"].Text)))
			if err := cmp.Or(e.instance(one, fields),
				testkit.Check(string(m["flags"].Text) == "slave" && len(m["s-down-time"].Text) == 0, "flags %v", m["flags"]),
				testkit.Check(string(m["master-link-status"].Text) == "ok", "link %v", m["master-link-status"]),
				testkit.Check(string(m["master-host"].Text) == e.host && string(m["master-port"].Text) == e.port, "wrong master")); err != nil {
				return err
			}
		}
		slices.Sort(found)
		return testkit.Check(r.Type == '*' && slices.Equal(found, slices.Sorted(slices.Values(e.replicas))), "replicas %v, want %v", found, e.replicas)
	}
}

// sentinels returns a check that expects a list of two Sentinels with different addresses.
func sentinels(fields ...string) check {
	return func(e expectation, r testkit.Reply) error {
		found := map[string]bool{}
		for _, one := range r.Elems {
			if err := e.instance(one, fields); err != nil {
				return err
			}
			m := one.Map()
			found[net.JoinHostPort(string(m["ip"].Text), string(m["port"].Text))] = true
			if f, ok := m["flags"]; ok && string(f.Text) != "sentinel" {
				return fmt.Errorf("flags %v", f)
			}
		}
		return testkit.Check(r.Type == '*' && len(found) == 2, "%d Sentinels", len(found))
	}
}
