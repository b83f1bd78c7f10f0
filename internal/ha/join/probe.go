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

	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/internal/redis/resp"
)

// Prober identifies the server behind a data port. Like a Redis replica, it authenticates as
// masteruser and sends REPLCONF, which that user is allowed to run. Servers other than Holdfast
// reject the REPLCONF option. Prober never sends a command that modifies the server.
type Prober struct {
	Dial DialFunc // must set up TLS if the port requires it
	// User and Password are the data port's credentials. AUTH is skipped if Password is empty.
	User, Password string
}

// Kind is a type of server.
type Kind int

// Kinds of servers.
const (
	KindHoldfast Kind = iota + 1
	KindRedis         // Redis or a compatible server
	KindSentinel      // any Sentinel port, including Holdfast's
)

// Server is the result of a probe.
type Server struct {
	Kind             Kind
	topology.Contact // set only for KindHoldfast
}

const (
	probeTimeout = 2 * time.Second // for the whole probe, including the dial
	maxReply     = 16 << 10        // maximum reply size in bytes
)

// Probe identifies the server at host and port. It is safe for concurrent use.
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
	// Continue after a failed AUTH, because the port may have no password.
	reply, err := call("REPLCONF", topology.ContactOption, "1")
	if err != nil {
		return Server{}, err
	}
	return classify(reply, login, func() (resp.Value, error) { return call("ROLE") })
}

// classify interprets the reply to REPLCONF. login is the reply to AUTH, if that command was sent.
func classify(reply, login resp.Value, role func() (resp.Value, error)) (Server, error) {
	if !reply.IsError() {
		c, err := topology.ParseContact(reply)
		return Server{KindHoldfast, c}, err
	}
	text := string(reply.Bytes())
	switch code, _, _ := strings.Cut(text, " "); {
	case text == string(resp.ErrEphemeral):
		return Server{}, errors.New("the node is ephemeral, so no other node can join it")
	// The server is a Sentinel or has renamed REPLCONF.
	case strings.HasPrefix(text, "ERR unknown command"):
		if r, err := role(); err == nil && len(r.Elems()) > 0 && string(r.Elems()[0].Bytes()) == "sentinel" {
			return Server{Kind: KindSentinel}, nil
		}
		return Server{Kind: KindRedis}, nil
	case code == "ERR":
		return Server{Kind: KindRedis}, nil
	case code == "NOAUTH" && login.IsError():
		return Server{}, errors.New("authentication with masteruser and masterauth failed")
	case code == "NOAUTH":
		return Server{}, errors.New("authentication is required; set masterauth")
	case code == "NOPERM":
		return Server{}, errors.New("masteruser lacks the +replconf permission")
	}
	return Server{}, fmt.Errorf("unexpected reply %q", text)
}

// reachableAddr replaces a loopback or unspecified host in an advertised address with the
// connection's remote IP address. A node advertises such a host until it learns its external
// address.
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
