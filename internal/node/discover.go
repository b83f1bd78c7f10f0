package node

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
type seeker struct {
	dial dialFunc // with TLS if the port wants that
	// user and password are those of the data port; no login without a password.
	user, password string
}

// dialFunc opens a connection, as net.Dialer does.
type dialFunc func(ctx context.Context, network, addr string) (net.Conn, error)

// serverKind is what answers on a port.
type serverKind int

const (
	kindHoldfast serverKind = iota + 1
	kindRedis               // Redis, or another server with its protocol
	kindSentinel            // a Sentinel port, of whatever program
)

// found is what a data port has said.
type found struct {
	kind               serverKind
	respserver.Contact // of a node of Holdfast
}

const (
	seekBound = 2 * time.Second // for the connection and the answers together
	maxReply  = 16 << 10        // bytes of an answer
)

// who asks the server at host and port. An error says that nobody has answered, or why the question
// was refused. It is safe for concurrent use.
func (s *seeker) who(ctx context.Context, host, port string) (found, error) {
	ctx, cancel := context.WithTimeout(ctx, seekBound)
	defer cancel()
	addr := net.JoinHostPort(host, port)
	conn, err := s.dial(ctx, "tcp", addr)
	if err != nil {
		return found{}, err
	}
	defer conn.Close()
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })()
	f, err := s.question(conn)
	if err != nil {
		return found{}, cmp.Or(ctx.Err(), err)
	}
	f.Addr = seenFrom(f.Addr, conn.RemoteAddr())
	return f, nil
}

// question logs in and asks.
func (s *seeker) question(conn net.Conn) (found, error) {
	rd := bufio.NewReader(conn)
	ask := func(args ...string) (resp.Value, error) {
		if _, err := conn.Write(resp.AppendRequest(nil, args...)); err != nil {
			return resp.None, err
		}
		return resp.ReadReply(rd, maxReply)
	}
	var login resp.Value
	var err error
	switch {
	case s.password == "":
	case s.user == "":
		login, err = ask("AUTH", s.password)
	default:
		login, err = ask("AUTH", s.user, s.password)
	}
	if err != nil {
		return found{}, err
	}
	answer, err := ask("REPLCONF", respserver.ContactOption, "1") // a port without users answers after a failed login, too
	if err != nil {
		return found{}, err
	}
	return understand(answer, login, func() (resp.Value, error) { return ask("ROLE") })
}

// understand reads the answer to the question. login is the reply to AUTH, if there was one.
func understand(answer, login resp.Value, role func() (resp.Value, error)) (found, error) {
	if !answer.IsError() {
		c, err := respserver.ParseContact(answer)
		return found{kindHoldfast, c}, err
	}
	text := string(answer.Bytes())
	switch code, _, _ := strings.Cut(text, " "); {
	case strings.HasPrefix(text, "ERR unknown command"): // a Sentinel, or REPLCONF has another name there
		if r, err := role(); err == nil && len(r.Elems()) > 0 && string(r.Elems()[0].Bytes()) == "sentinel" {
			return found{kind: kindSentinel}, nil
		}
		return found{kind: kindRedis}, nil
	case code == "ERR":
		return found{kind: kindRedis}, nil
	case code == "NOAUTH" && login.IsError():
		return found{}, errors.New("it refuses the login with masteruser and masterauth")
	case code == "NOAUTH":
		return found{}, errors.New("it wants a password: set masterauth")
	case code == "NOPERM":
		return found{}, errors.New("masteruser may not ask there: it needs +replconf")
	}
	return found{}, fmt.Errorf("it answers %q", text)
}

// seenFrom is an announced address as the node is reached from here. A node that does not know
// under which address others see it announces a loopback address.
func seenFrom(announced string, remote net.Addr) string {
	host, port, err := net.SplitHostPort(announced)
	tcp, ok := remote.(*net.TCPAddr)
	if err != nil || !ok {
		return announced
	}
	if ip, err := netip.ParseAddr(host); err != nil || !ip.IsLoopback() && !ip.IsUnspecified() {
		return announced
	}
	ip := net.IPAddr{IP: tcp.IP, Zone: tcp.Zone}
	return net.JoinHostPort(ip.String(), port)
}
