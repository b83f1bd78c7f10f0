package main

import (
	"fmt"
	"io"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/holdfast/holdfast/internal/security/pki"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

const (
	day = 24 * time.Hour
	// certDays is what most programs accept at most of an authority that is not public.
	certDays = 825
	// installed is where the printed lines expect the files of a node.
	installed = "/etc/holdfast"
)

// certsOrder is what the arguments of "holdfast certs" ask for.
type certsOrder struct {
	dir                   string
	nodes, clients        []string
	days                  int
	newKeys, newAuthority bool
}

func (p program) certsCommand() *cobra.Command {
	var o certsOrder
	cmd := &cobra.Command{
		Use:   "certs",
		Short: "Create or renew TLS certificates for nodes and clients",
		Long: `Issue certificates for the given nodes and clients, or renew all existing ones if
none are given. The first run creates a certificate authority (CA). Each node and
client gets a directory containing tls.crt, tls.key and ca.crt.

After --new-authority, both CAs are trusted until you delete the previous CA's
files and renew again.`,
		Example: `  holdfast certs --node n1=10.0.0.1,n1.example.com --node n2=10.0.0.2 --client app
  holdfast certs    # renew all certificates`,
		Args: noArgs,
		RunE: func(*cobra.Command, []string) error {
			if o.days < 1 {
				return usagef("--days must be at least 1")
			}
			return o.run(p.stdout, time.UnixMilli(clock.System{}.WallMilli()))
		},
	}
	set := cmd.Flags()
	set.StringVar(&o.dir, "dir", "certs", "store the certificates in `DIR`")
	set.StringArrayVar(&o.nodes, "node", nil, "node and its IPs or host names, as `NAME=ADDR,...` (repeatable)")
	set.StringArrayVar(&o.clients, "client", nil, "`NAME` of an application or person (repeatable)")
	set.IntVar(&o.days, "days", certDays, "validity period in `DAYS`")
	set.BoolVar(&o.newKeys, "new-keys", false, "generate new private keys instead of reusing them")
	set.BoolVar(&o.newAuthority, "new-authority", false, "replace the CA and renew all certificates")
	return cmd
}

// run makes the certificates and says what to do with them.
func (o certsOrder) run(out io.Writer, now time.Time) error {
	orders := o.named()
	if len(orders) == 0 && pki.Empty(o.dir) {
		return fmt.Errorf("there are no certificates in %s to renew; to make some: --node n1=10.0.0.1 --client app", o.dir)
	}
	authority, err := pki.OpenAuthority(o.dir, now)
	if err != nil {
		return err
	}
	fresh := authority.Made()
	if o.newAuthority {
		if err := authority.Replace(); err != nil {
			return err
		}
	}
	if len(orders) == 0 || o.newAuthority {
		present, err := authority.Present()
		if err != nil {
			return err
		}
		orders = merge(present, orders)
	}
	var list []pki.Issued
	for _, order := range orders {
		order.Life, order.NewKey = time.Duration(o.days)*day, o.newKeys
		issued, err := authority.Issue(order)
		if err != nil {
			return err
		}
		list = append(list, issued)
	}
	report(out, authority, list, fresh)
	return nil
}

// named returns the orders for the nodes and clients of the command line.
func (o certsOrder) named() (orders []pki.Order) {
	for _, node := range o.nodes {
		name, addresses, given := strings.Cut(node, "=")
		order := pki.Order{Name: name, Node: true}
		if given {
			order.Addresses = strings.Split(addresses, ",")
		}
		orders = append(orders, order)
	}
	for _, name := range o.clients {
		orders = append(orders, pki.Order{Name: name})
	}
	return orders
}

// merge returns the present orders, replaced by named ones of the same name, and the other named
// ones.
func merge(present, named []pki.Order) []pki.Order {
	present = slices.DeleteFunc(present, func(p pki.Order) bool {
		return slices.ContainsFunc(named, func(n pki.Order) bool { return n.Name == p.Name })
	})
	return append(present, named...)
}

// report says what was made and what to do with it.
func report(out io.Writer, authority *pki.Authority, list []pki.Issued, fresh bool) {
	short := false // the authority ends before the certificates would
	for _, c := range list {
		kind := "client"
		if c.Node {
			kind = "node  "
		}
		line := fmt.Sprintf("%s  %s  valid until %s  %s", kind, c.Folder, c.Until.UTC().Format(time.DateOnly), strings.Join(c.Addresses, " "))
		fmt.Fprintln(out, strings.TrimSpace(line))
		short = short || !c.Until.Before(authority.Until())
	}
	if short {
		fmt.Fprint(out, "\nThe authority ends on that day, too. Replace it in time: --new-authority\n")
	}
	if authority.Made() {
		fmt.Fprintf(out, "\nThe authority is new. Its private key is %s.\nWhoever has that file can make certificates that your nodes accept: keep it off the nodes.\n", authority.KeyPath())
	}
	if previous := authority.Previous(); previous != "" {
		fmt.Fprintf(out, "\nThe authority before it is still trusted. When all folders are copied, remove\n%s.* and renew again.\n", strings.TrimSuffix(previous, ".crt"))
	}
	fmt.Fprint(out, "\nCopy the files of each node to its machine. Only the user of holdfast should read tls.key:\n")
	for _, c := range list {
		if c.Node {
			fmt.Fprintf(out, "  scp %s/* %s:%s/\n", c.Folder, c.Addresses[0], installed)
		}
	}
	if fresh {
		reportSettings(out, list)
		return
	}
	fmt.Fprint(out, "Running nodes take the new files without a restart.\n")
}

// reportSettings says how nodes and clients use their first certificates.
func reportSettings(out io.Writer, list []pki.Issued) {
	fmt.Fprint(out, "\nAdd these lines to the configuration of every node:\n")
	for _, line := range secureLines {
		fmt.Fprintf(out, "  %s\n", line)
	}
	host := "HOST"
	if at := slices.IndexFunc(list, func(c pki.Issued) bool { return c.Node }); at >= 0 {
		host = list[at].Addresses[0]
	}
	if at := slices.IndexFunc(list, func(c pki.Issued) bool { return !c.Node }); at >= 0 {
		file := func(name string) string { return path.Join(list[at].Folder, name) }
		fmt.Fprintf(out, "\nA client needs the files of its folder:\n  redis-cli --tls --cacert %s --cert %s --key %s -h %s\n",
			file(pki.AuthorityFile), file(pki.CertFile), file(pki.KeyFile), host)
	}
}

// secureLines are the directives of a node that speaks TLS only.
var secureLines = []string{
	"port 0",
	"tls-port 6379",
	"sentinel-port 0",
	"sentinel-tls-port 26379",
	"tls-replication yes",
	"tls-cert-file " + installed + "/" + pki.CertFile,
	"tls-key-file " + installed + "/" + pki.KeyFile,
	"tls-ca-cert-file " + installed + "/" + pki.AuthorityFile,
}
