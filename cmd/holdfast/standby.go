package main

import (
	"bufio"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/pflag"

	"github.com/holdfast/holdfast/internal/redis/resp"
)

const standbyUsage = `Usage:
  holdfast standby start --from HOST:PORT[,HOST:PORT …] [--discard] [--server HOST:PORT …]
  holdfast standby status [--server …]
  holdfast standby promote [--accept-loss SECONDS] [--early] [--server …]
  holdfast standby stop [--server …]
  holdfast standby fence --to HOST:PORT[,HOST:PORT …] [--cluster ID] [--since INSTANT] [--server …]
  holdfast standby unfence [--server …]

Has a second cluster, usually in another data centre, follow the first one, and take over from it. All
subcommands but the last two are for the second cluster, which is the one of --server.

"start" copies all keys, and then every write of the first cluster comes here. Until the promotion the
second one answers reads only. Users and settings are each cluster's own.
"promote" has the first cluster refuse writes and then takes over: nothing is lost. If the first one does
not answer, it says how many seconds of writes may be missing, and asks. The same command has a fenced
cluster take over again, if the one with its sessions is lost.
"stop" ends that the second cluster follows. It keeps its keys, and refuses writes until "unfence".
"fence" has a cluster refuse writes, because its sessions are in another one. A promotion does that by
itself, as soon as the first cluster can be reached. "unfence" ends it: the cluster is one of its own.

  --from ADDRESSES       data or Sentinel ports of the first cluster. The nodes log in there with their
                         masteruser and masterauth, or else requirepass
  --discard              give up keys that the first cluster may lack: the cluster of --server has been
                         replaced while it could not be reached, or has followed another one
  --accept-loss SECONDS  do not ask if at most so many seconds of writes may be missing
  --early                promote this cluster although its clocks are ahead of those of the first one, so that
                         sessions end early
  --to ADDRESSES         data ports of the cluster that has the sessions. Clients see them in errors
  --cluster ID           that cluster, as its "standby status" calls it
  --since INSTANT        what was written there since then may be missing here. With both the fenced cluster
                         can be promoted if that one is lost
` + serverUsage

// standbyFlags are the flags of "holdfast standby".
type standbyFlags struct {
	server
	from, to string
	cluster  string
	since    string
	discard  bool
	early    bool
	loss     int64 // s; -1 if it was not given
}

// standbyOrders are the subcommands of "holdfast standby", with the words that they send.
var standbyOrders = map[string]func(f *standbyFlags) (words []string, err error){
	"start": func(f *standbyFlags) ([]string, error) {
		words := []string{"START", f.from}
		if f.discard {
			words = append(words, "DISCARD")
		}
		return words, needed("--from", f.from)
	},
	"status":  func(*standbyFlags) ([]string, error) { return []string{"STATUS"}, nil },
	"promote": func(f *standbyFlags) ([]string, error) { return f.promotion(), nil },
	"stop":    func(*standbyFlags) ([]string, error) { return []string{"STOP"}, nil },
	"fence": func(f *standbyFlags) ([]string, error) {
		words := []string{"FENCE", f.to}
		if f.cluster != "" {
			words = append(words, "CLUSTER", f.cluster)
		}
		words = append(words, "FORKED")
		if f.since != "" {
			words = append(words, "SINCE", f.since)
		}
		return words, needed("--to", f.to)
	},
	"unfence": func(*standbyFlags) ([]string, error) { return []string{"UNFENCE"}, nil },
}

// promotion are the words that promote a cluster, with more words behind them.
func (f *standbyFlags) promotion(more ...string) []string {
	words := append([]string{"PROMOTE"}, more...)
	if f.early {
		words = append(words, "EARLY")
	}
	return words
}

func needed(name, value string) error {
	if value == "" {
		return errors.New(name + " is needed")
	}
	return nil
}

// standby has a cluster stand by for another one.
func (p program) standby(ctx context.Context, args []string) int {
	order := ""
	if len(args) > 0 {
		order = args[0]
	}
	words, known := standbyOrders[order]
	if order == "help" || order == "--help" || order == "-h" {
		fmt.Fprint(p.stdout, standbyUsage)
		return exitOK
	}
	f := standbyFlags{}
	set := pflag.NewFlagSet("holdfast standby", pflag.ContinueOnError)
	set.SetOutput(io.Discard)
	set.StringVar(&f.from, "from", "", "")
	set.StringVar(&f.to, "to", "", "")
	set.StringVar(&f.cluster, "cluster", "", "")
	set.StringVar(&f.since, "since", "", "")
	set.BoolVar(&f.discard, "discard", false, "")
	set.BoolVar(&f.early, "early", false, "")
	set.Int64Var(&f.loss, "accept-loss", -1, "")
	f.flags(set)
	err := errors.New("start, status, promote, stop, fence or unfence is needed")
	var send []string
	if known {
		if err = set.Parse(args[1:]); err == nil {
			send, err = words(&f)
		}
	}
	switch {
	case errors.Is(err, pflag.ErrHelp):
		fmt.Fprint(p.stdout, standbyUsage)
		return exitOK
	case err == nil && set.NArg() > 0:
		err = fmt.Errorf("unknown argument %q", set.Arg(0))
	}
	if err != nil {
		fmt.Fprintf(p.stderr, "holdfast: standby: %v\nTry \"holdfast standby --help\".\n", err)
		return exitUsage
	}
	reply, err := f.askMaster(ctx, p.environ, append([]string{"STANDBY"}, send...)...)
	if refused, ok := errors.AsType[resp.Error](err); ok && strings.HasPrefix(string(refused), noSource) {
		reply, err = p.promoteAlone(ctx, &f, refused)
	}
	return p.answered("standby "+order, reply, err)
}

// noSource is how the error of a promotion begins that would lose writes.
const noSource = "NOSOURCE "

// promoteAlone has the cluster take over although the other one does not answer, if that is wanted.
func (p program) promoteAlone(ctx context.Context, f *standbyFlags, refused resp.Error) (resp.Value, error) {
	reply, err := f.askMaster(ctx, p.environ, "STANDBY", "STATUS")
	if err != nil {
		return resp.None, err
	}
	at := map[string]string{}
	for list := reply.Elems(); len(list) > 1; list = list[2:] {
		at[string(list[0].Bytes())] = string(list[1].Bytes())
	}
	since := at["complete-until"]
	missing, err := strconv.ParseInt(at["seconds-behind"], 10, 64)
	if _, bad := time.Parse(time.RFC3339, since); bad != nil || err != nil {
		return resp.None, refused
	}
	reason, _, _ := strings.Cut(strings.TrimPrefix(string(refused), noSource), " Everything ")
	if f.loss < 0 {
		fmt.Fprintf(p.stdout, `The other cluster cannot stop its writes first: %s

Everything that the other cluster had acknowledged at %s is here.
UP TO %d SECONDS OF WRITES MAY BE MISSING: what it has accepted since then.

Until the other cluster hears of the promotion it accepts writes, too, if it still runs. This one tells it
as soon as it can be reached. If you can reach it now, stop its nodes, or have it refuse writes first:
  holdfast standby fence --server %s --to %s --cluster %s --since %s

Type "yes" to promote this cluster nevertheless: `, reason, since, missing, cmp.Or(at["follows"], strings.Fields(at["sessions-at"] + " HOST:PORT")[0]), at["this-cluster"], at["cluster"], cmp.Or(at["fence-since"], since))
		if line, _ := bufio.NewReader(p.stdin).ReadString('\n'); strings.TrimSpace(line) != "yes" {
			return resp.None, errors.New("nothing was changed")
		}
	} else if missing > f.loss {
		return resp.None, fmt.Errorf("nothing was changed: %d seconds of writes may be missing. %s", missing, reason)
	}
	return f.askMaster(ctx, p.environ, append([]string{"STANDBY"}, f.promotion("SINCE", since)...)...)
}
