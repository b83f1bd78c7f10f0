package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"

	"github.com/spf13/pflag"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

const followUsage = `Usage:
  holdfast import start --from HOST:PORT [--by-scan] [--server HOST:PORT …]
  holdfast import start --from-sentinel HOST:PORT --name NAME [--by-scan] [--server …]
  holdfast import start --from-cluster HOST:PORT [--server …]
  holdfast import status [--server …]
  holdfast import cutover [--stopped | --accept-loss] [--server …]
  holdfast import abort [--server …]

Takes over the data of a running Redis or Valkey, without a logout. The cluster must be empty. "start"
first reads everything and says what cannot be taken. Then the cluster follows the Redis, which goes on
as before. "cutover" has the cluster take the writes instead: the Redis holds them up for a moment,
refuses them from then on, and closes its clients. "abort" ends the import before that: the Redis goes
on, and the cluster is empty again. It refuses writes, because applications may lead there already. Begin
another import, or send "abort" once more to use the cluster without the sessions of the Redis.

  --from HOST:PORT     the Redis that has the role of the master. The nodes log in there with their
                       masteruser and masterauth, or else requirepass
  --from-sentinel HOST:PORT, --name NAME
                       one of its Sentinels, and how they call it. After the cut-over the Sentinels lead
                       applications to the cluster, which need no new settings
  --from-cluster HOST:PORT
                       a node of a Redis Cluster. The keys of all its masters are read as by --by-scan
  --by-scan            read all keys again and again, with SCAN, DUMP and PTTL. This is chosen by itself
                       for a managed service, which refuses PSYNC, and for Redis before 7.0. Nobody can
                       write while the cut-over reads all keys once more; "status" says how long that is
  --stopped            no application writes to the Redis. A cut-over asks for this if the Redis cannot
                       be made to refuse writes, as that of a managed service, or one before 7.0 whose
                       applications use scripts
  --accept-loss        take over though the Redis is gone. "status" says how many seconds may be missing
` + serverUsage

// followOrders are the subcommands of "holdfast import" about a running Redis.
var followOrders = map[string]bool{"start": true, "status": true, "cutover": true, "abort": true}

// following has the cluster do what one of followOrders says.
func (p program) following(ctx context.Context, order string, args []string) int {
	var s server
	var o followOrder
	set := pflag.NewFlagSet("holdfast import "+order, pflag.ContinueOnError)
	set.SetOutput(io.Discard)
	switch order {
	case "start":
		set.StringVar(&o.from, "from", "", "")
		set.StringVar(&o.sentinel, "from-sentinel", "", "")
		set.StringVar(&o.name, "name", "", "")
		set.StringVar(&o.cluster, "from-cluster", "", "")
		set.BoolVar(&o.scan, "by-scan", false, "")
	case "cutover":
		set.BoolVar(&o.stopped, "stopped", false, "")
		set.BoolVar(&o.acceptLoss, "accept-loss", false, "")
	}
	s.flags(set)
	err := set.Parse(args)
	if errors.Is(err, pflag.ErrHelp) {
		fmt.Fprint(p.stdout, followUsage)
		return exitOK
	}
	if err == nil && set.NArg() > 0 {
		err = fmt.Errorf("unknown argument %q", set.Arg(0))
	}
	var words []string
	if err == nil {
		words, err = o.words(order)
	}
	if err != nil {
		fmt.Fprintf(p.stderr, "holdfast: import %s: %v\nTry \"holdfast import %s --help\".\n", order, err, order)
		return exitUsage
	}
	reply, err := s.askMaster(ctx, p.environ, words...)
	return p.answered("import "+order, reply, err)
}

// answered prints what a server has answered to a subcommand, and returns the exit code.
func (p program) answered(order string, reply resp.Value, err error) int {
	if err != nil {
		fmt.Fprintf(p.stderr, "holdfast: %s: %s\n", order, strings.TrimPrefix(err.Error(), "ERR "))
		return exitFailed
	}
	if list := reply.Elems(); len(list) > 0 {
		for i := 0; i+1 < len(list); i += 2 {
			fmt.Fprintf(p.stdout, "%-13s %s\n", string(list[i].Bytes())+":", list[i+1].Bytes())
		}
		return exitOK
	}
	fmt.Fprintln(p.stdout, string(reply.Bytes()))
	return exitOK
}

// followOrder has the flags of followOrders.
type followOrder struct {
	from, sentinel, name, cluster string
	scan, stopped, acceptLoss     bool
}

// words are the command for the cluster.
func (o *followOrder) words(order string) ([]string, error) {
	words := []string{"IMPORT", order}
	if order == "start" {
		sources := 0
		for _, source := range []string{o.from, o.sentinel, o.cluster} {
			if source != "" {
				sources++
			}
		}
		switch {
		case sources != 1 || (o.sentinel == "") != (o.name == ""):
			return nil, errors.New("--from is needed, or --from-sentinel and --name, or --from-cluster")
		case o.from != "":
			words = append(words, o.from)
		case o.sentinel != "":
			words = append(words, "SENTINEL", o.sentinel, o.name)
		default:
			return append(words, "CLUSTER", o.cluster), nil
		}
		if o.scan {
			words = append(words, "BYSCAN")
		}
	}
	switch {
	case o.stopped && o.acceptLoss:
		return nil, errors.New("--stopped and --accept-loss exclude each other")
	case o.stopped:
		words = append(words, "STOPPED")
	case o.acceptLoss:
		words = append(words, "ACCEPTLOSS")
	}
	return words, nil
}

// askMaster sends a command to the master of the cluster to which the server belongs.
func (s *server) askMaster(ctx context.Context, environ []string, words ...string) (resp.Value, error) {
	c, err := s.dial(ctx, environ)
	if err != nil {
		return resp.None, err
	}
	defer func() { _ = c.Close() }()
	role, err := c.do(ctx, "ROLE")
	if err != nil {
		return resp.None, err
	}
	if r := role.Elems(); len(r) > 2 && string(r[0].Bytes()) == "slave" && len(r[1].Bytes()) > 0 {
		master := *s
		master.addr = net.JoinHostPort(string(r[1].Bytes()), fmt.Sprint(r[2].Int64()))
		other, err := master.dial(ctx, environ)
		if err != nil {
			return resp.None, fmt.Errorf("the master cannot be reached: %w", err)
		}
		_ = c.Close()
		c = other
	}
	return c.do(ctx, words...)
}
