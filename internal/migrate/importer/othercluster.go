package importer

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/holdfast/holdfast/internal/frontend/adminapi"
	"github.com/holdfast/holdfast/internal/migrate/psyncclient"
	"github.com/holdfast/holdfast/internal/sys/clock"
	"github.com/holdfast/holdfast/store"
)

// otherServers reaches servers that are no nodes of this cluster, and finds out about them. It
// knows nothing of an import but what it is given.
type otherServers struct{ cfg *Config }

// server is the Redis at an address.
func (o otherServers) server(addr string) *psyncclient.Server { return o.cfg.Server(addr) }

// otherCluster is another cluster, as its master sees it, and a connection to that master.
type otherCluster struct {
	*psyncclient.Client
	addr  string   // of the master
	nodes []string // addresses that lead there
	otherState
}

// otherState is what a cluster says in STANDBY STATUS.
type otherState struct {
	id      string // of the cluster
	fence   uint64 // the number of its fence
	where   string // addresses of the cluster that has its sessions, "" if it has no fence
	at      string // the id of that cluster, "" if an operator has set the fence
	forked  bool   // see store.Fence
	follows string // the address of the master that it follows, "" if it is no standby
	moves   uint64 // see store.Import
	history string // of its log; recovery from the files of one node begins another one
	tells   []unfencedCluster
	// Cluster time here is minAhead to ahead ms ahead of that there. What lies between is how long
	// the answer took.
	minAhead, ahead int64
}

const (
	// findTimeout is for one address that may lead to the master of the other cluster.
	findTimeout = 2 * time.Second
	// maxNodes limits the addresses that are stored for the other cluster and that are sent to it.
	maxNodes = adminapi.MaxNodes
)

var (
	errNoHoldfast = errors.New("it is no Holdfast; to take over from a Redis, use holdfast import")
	// errReplaced: perhaps its directories were emptied. Its keys must not replace those that are
	// here.
	errReplaced = errors.New("another cluster runs there now")
	// errRecovered: its keys may be older than those that are here.
	errRecovered = errors.New("the other cluster was recovered from the files of one node, and may lack writes that are here. " +
		"STANDBY PROMOTE has this one take over with them. To give them up, send STANDBY STOP and STANDBY START")
)

// find connects to the master of the cluster to which addresses lead. They may be data ports or
// Sentinel ports. id is that of the cluster, or "" for any. The caller closes the connection.
//
// All are asked at once: the addresses of a data centre that is lost do not even refuse a
// connection.
func (o otherServers) find(ctx context.Context, known []string, id string) (*otherCluster, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	list := slices.Clone(known)
	var first struct {
		sync.Mutex
		other    *otherCluster
		replicas []string
	}
	errs := make([]string, len(list))
	var all sync.WaitGroup
	for i, addr := range list {
		all.Go(func() {
			other, replicas, err := o.lead(ctx, addr, id)
			first.Lock()
			defer first.Unlock()
			switch {
			case err != nil:
				errs[i] = addr + ": " + err.Error()
			case first.other != nil:
				_ = other.Close()
			default:
				first.other, first.replicas = other, replicas
				cancel() // the others are not needed
			}
		})
	}
	all.Wait()
	other := first.other
	if other == nil {
		return nil, errors.New(strings.Join(errs, "; "))
	}
	for _, node := range append(first.replicas, other.addr) {
		if !slices.Contains(list, node) {
			list = append(list, node)
		}
	}
	other.nodes = list[max(0, len(list)-maxNodes):]
	return other, nil
}

// lead goes from server to server until one says that it is the master.
func (o otherServers) lead(ctx context.Context, addr, id string) (other *otherCluster, replicas []string, err error) {
	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()
	const hops = 3
	for range hops {
		next, replicas, err := o.roleOf(ctx, addr)
		if err != nil {
			return nil, nil, err
		}
		if next == "" {
			other, err = o.meet(ctx, addr, id)
			return other, replicas, err
		}
		addr = next
	}
	return nil, nil, errors.New("its servers name each other as the master")
}

// meet connects to a master.
func (o otherServers) meet(ctx context.Context, addr, id string) (*otherCluster, error) {
	c, err := o.server(addr).Connect(ctx)
	if err != nil {
		return nil, err
	}
	other := &otherCluster{Client: c, addr: addr}
	if err = other.ask(ctx, o.cfg.Log.Now); err == nil && id != "" && other.id != id {
		err = errReplaced
	}
	if err != nil {
		return nil, errors.Join(err, c.Close())
	}
	return other, nil
}

// ask finds out how the cluster is now. instant is cluster time here.
func (c *otherCluster) ask(ctx context.Context, instant func() int64) error {
	asked := instant()
	reply, err := c.Do(ctx, "STANDBY", "STATUS")
	if psyncclient.IsReply(err) && strings.HasPrefix(err.Error(), "ERR unknown command") {
		return errNoHoldfast
	}
	if err != nil {
		return err
	}
	pairs := pairsOf(reply)
	c.otherState = otherState{
		id: pairs["cluster"], where: pairs["sessions-at"], at: pairs["sessions-in"],
		forked: pairs["own-writes"] != "", follows: pairs["follows"], history: pairs["history"],
	}
	var errs [3]error
	var at time.Time
	c.fence, errs[0] = strconv.ParseUint(pairs["fence"], 10, 64)
	c.moves, errs[1] = strconv.ParseUint(pairs["moves"], 10, 64)
	at, errs[2] = time.Parse(time.RFC3339, pairs["time"])
	c.minAhead, c.ahead = asked-at.UnixMilli(), instant()-at.UnixMilli()
	c.tells = parseUnfenced(pairs["tells"], c.minAhead)
	return errors.Join(errs[:]...)
}

// there is an instant by the clock of the other cluster, or somewhat earlier.
func (c *otherCluster) there(ms int64) string { return clock.FormatMilli(ms - c.ahead) }

// lacks reports whether the other cluster may lack what is here, because it was recovered since.
func (c *otherCluster) lacks(now *store.Import) bool {
	history, _, known := strings.Cut(now.Standby.Mark, "-")
	return known && history != c.history
}

// after is the number of the fence, as STANDBY FENCE takes it.
func (c *otherCluster) after() string { return strconv.FormatUint(c.fence, 10) }

// roleOf asks a server for its role. master is "" if the server is the master itself.
func (o otherServers) roleOf(ctx context.Context, addr string) (master string, replicas []string, err error) {
	server := o.server(addr)
	c, err := server.Connect(ctx)
	if psyncclient.IsReply(err) { // a Sentinel port knows other users, if any
		server.User, server.Password = "", o.cfg.Settings.Config().SentinelRequirePass
		c, err = server.Connect(ctx)
	}
	if err != nil {
		return "", nil, err
	}
	defer c.Close()
	reply, err := c.Do(ctx, "ROLE")
	if err != nil {
		return "", nil, err
	}
	role := reply.Elems()
	if len(role) < 2 {
		return "", nil, errors.New("its answer to ROLE makes no sense")
	}
	switch word := string(role[0].Bytes()); {
	case word == "master" && len(role) == 3:
		for _, r := range role[2].Elems() {
			if at := r.Elems(); len(at) == 3 {
				replicas = append(replicas, net.JoinHostPort(string(at[0].Bytes()), string(at[1].Bytes())))
			}
		}
		return "", replicas, nil
	case word == "slave" && len(role) == 5 && len(role[1].Bytes()) > 0:
		return net.JoinHostPort(string(role[1].Bytes()), strconv.FormatInt(role[2].Int64(), 10)), nil, nil
	case word == "sentinel" && len(role[1].Elems()) > 0:
		master, err = masterAt(ctx, c, string(role[1].Elems()[0].Bytes()))
		return master, nil, err
	}
	return "", nil, errors.New("it knows no master")
}

// thirdError says that another cluster refuses writes because its sessions are in a third one.
type thirdError struct{ where, here string }

func (e thirdError) Error() string {
	return fmt.Sprintf("the other cluster refuses writes, because its sessions are in the one at %s. "+
		"To follow that one, send STANDBY STOP and STANDBY START … DISCARD here; if it is lost, send STANDBY PROMOTE to the other cluster. "+
		"If these are other addresses of this cluster, send STANDBY FENCE %s to the other cluster", e.where, e.here)
}

// current returns an error if the keys of the other cluster are old, because a third one has the
// sessions.
func (s standby) current(ctx context.Context, other *otherCluster) error {
	switch {
	case other.follows != "": // it is behind that one, and does not say how far
		return thirdError{other.follows, s.here()}
	case other.where == "", s.isHere(ctx, other):
		return nil
	}
	return thirdError{other.where, s.here()}
}

// isHere reports whether the sessions of a fenced cluster are in this one.
func (s standby) isHere(ctx context.Context, other *otherCluster) bool {
	if other.at != "" || other.where == "" {
		return other.at == s.cfg.Cluster.ID() && other.where != ""
	}
	// An operator has set the fence, perhaps with addresses that the nodes do not know.
	named, here := strings.Fields(other.where), strings.Split(s.here(), ",")
	if slices.ContainsFunc(named, func(addr string) bool { return slices.Contains(here, addr) }) {
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, findTimeout)
	defer cancel()
	c, err := s.find(ctx, strings.Fields(other.where), s.cfg.Cluster.ID())
	if err != nil {
		return false
	}
	_ = c.Close()
	return true
}
