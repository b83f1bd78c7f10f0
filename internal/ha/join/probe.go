package join

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/respserver"
)

// seeker finds out what answers on a data port. It asks as a replica of Redis would: it logs in as
// masteruser and sends REPLCONF, which is what such a user may do. Any other server refuses the
// option and stays as it is. Nothing that changes a server is ever sent.
type Prober struct {
	Dial DialFunc // with TLS if the port wants that
	// user and password are those of the data port; no login without a password.
	User, Password string
}

// serverKind is what answers on a port.
type Kind int

const (
	KindHoldfast Kind = iota + 1
	KindRedis         // Redis, or another server with its protocol
	KindSentinel      // a Sentinel port, of whatever program
)

// found is what a data port has said.
type Server struct {
	Kind               Kind
	respserver.Contact // of a node of Holdfast
}

const (
	probeTimeout = 2 * time.Second // for the connection and the answers together
	maxReply     = 16 << 10        // bytes of an answer
)

// who asks the server at host and port. An error says that nobody has answered, or why the question
// was refused. It is safe for concurrent use.
func (p *Prober) Probe(ctx context.Context, host, port string) (Server, error) {
	ctx, cancel := context.WithTimeout(ctx, probeTimeout)
	defer cancel()
	addr := net.JoinHostPort(host, port)
	conn, err := p.Dial(ctx, "tcp", addr)
	if err != nil {
		return Server{}, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	f, err := p.exchange(conn)
	if err != nil {
		return Server{}, cmp.Or(ctx.Err(), err)
	}
	f.Addr = reachableAddr(f.Addr, conn.RemoteAddr())
	return f, nil
}

// question logs in and asks.
func (p *Prober) exchange(conn net.Conn) (Server, error) {
	rd := bufio.NewReader(conn)
	call := func(args ...string) (resp.Value, error) {
		if _, err := conn.Write(resp.AppendRequest(nil, args...)); err != nil {
			return resp.None, err
		}
		return resp.ReadReply(rd, maxReply)
	}
	var login resp.Value
	var err error
	switch {
	case p.Password == "":
	case p.User == "":
		login, err = call("AUTH", p.Password)
	default:
		login, err = call("AUTH", p.User, p.Password)
	}
	if err != nil {
		return Server{}, err
	}
	reply, err := call("REPLCONF", respserver.ContactOption, "1") // a port without users answers after a failed login, too
	if err != nil {
		return Server{}, err
	}
	return classify(reply, login, func() (resp.Value, error) { return call("ROLE") })
}

// understand reads the answer to the question. login is the reply to AUTH, if there was one.
func classify(reply, login resp.Value, role func() (resp.Value, error)) (Server, error) {
	if !reply.IsError() {
		c, err := respserver.ParseContact(reply)
		return Server{KindHoldfast, c}, err
	}
	text := string(reply.Bytes())
	switch code, _, _ := strings.Cut(text, " "); {
	case strings.HasPrefix(text, "ERR unknown command"): // a Sentinel, or REPLCONF has another name there
		if r, err := role(); err == nil && len(r.Elems()) > 0 && string(r.Elems()[0].Bytes()) == "sentinel" {
			return Server{Kind: KindSentinel}, nil
		}
		return Server{Kind: KindRedis}, nil
	case code == "ERR":
		return Server{Kind: KindRedis}, nil
	case code == "NOAUTH" && login.IsError():
		return Server{}, errors.New("it refuses the login with masteruser and masterauth")
	case code == "NOAUTH":
		return Server{}, errors.New("it wants a password: set masterauth")
	case code == "NOPERM":
		return Server{}, errors.New("masteruser may not ask there: it needs +replconf")
	}
	return Server{}, fmt.Errorf("it answers %q", text)
}

// seenFrom is an announced address as the node is reached from here. A node that does not know
// under which address others see it announces a loopback address.
func reachableAddr(advertised string, remote net.Addr) string {
	host, port, err := net.SplitHostPort(advertised)
	tcp, ok := remote.(*net.TCPAddr)
	if err != nil || !ok {
		return advertised
	}
	if ip, err := netip.ParseAddr(host); err != nil || !ip.IsLoopback() && !ip.IsUnspecified() {
		return advertised
	}
	ip := net.IPAddr{IP: tcp.IP, Zone: tcp.Zone}
	return net.JoinHostPort(ip.String(), port)
}

// DialFunc opens a connection, like net.Dialer.DialContext.
type DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)
