package join

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"strings"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/topology"
	"github.com/holdfast/holdfast/internal/redis/resp"
	"github.com/holdfast/holdfast/internal/redis/respclient"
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

	server := respclient.Server{Addr: net.JoinHostPort(host, port), Dial: p.Dial}
	c, err := server.Connect(ctx)
	if err != nil {
		return Server{}, err
	}
	defer c.Close()
	c.SetMaxReply(maxReply)

	// Continue after a rejected login, because the port may not require one.
	server.User, server.Password = p.User, p.Password
	loginErr := server.Authenticate(ctx, c)
	if loginErr != nil && !respclient.IsReply(loginErr) {
		return Server{}, loginErr
	}

	reply, err := c.Do(ctx, "REPLCONF", topology.ContactOption, "1")
	if rejection, ok := errors.AsType[resp.Error](err); ok {
		return classify(ctx, c, string(rejection), loginErr != nil)
	}
	if err != nil {
		return Server{}, err
	}

	contact, err := topology.ParseContact(reply)
	if err != nil {
		return Server{}, err
	}
	contact.Addr = reachableAddr(contact.Addr, c.RemoteAddr())
	return Server{KindHoldfast, contact}, nil
}

// classify interprets the text of an error reply to REPLCONF.
func classify(ctx context.Context, c *respclient.Client, text string, loginFailed bool) (Server, error) {
	switch code, _, _ := strings.Cut(text, " "); {
	case text == string(resp.ErrEphemeral):
		return Server{}, errors.New("the node is ephemeral, so no other node can join it")
	// The server is a Sentinel or has renamed REPLCONF.
	case strings.HasPrefix(text, "ERR unknown command"):
		if r, err := c.Do(ctx, "ROLE"); err == nil && len(r.Elems()) > 0 && string(r.Elems()[0].Bytes()) == "sentinel" {
			return Server{Kind: KindSentinel}, nil
		}
		return Server{Kind: KindRedis}, nil
	case code == "ERR":
		return Server{Kind: KindRedis}, nil
	case code == "NOAUTH" && loginFailed:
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
