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
	// certDays is the longest validity that most clients accept from a private CA.
	certDays = 825
)

type certsOptions struct {
	dir                   string
	nodes, clients        []string
	days                  int
	newKeys, newAuthority bool
}

func (p program) certsCommand() *cobra.Command {
	var o certsOptions
	cmd := &cobra.Command{
		Use:   "certs",
		Short: "Create or renew TLS certificates for nodes and clients",
		Long: `Issue certificates for the given nodes and clients, or renew all existing ones if
none are given. The first run creates a certificate authority (CA). Each node and
client gets a directory containing tls.crt, tls.key and ca.crt.

After --new-authority, both CAs are trusted until you delete the previous CA's
files and run "holdfast certs" again.`,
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
	set.StringArrayVar(&o.nodes, "node", nil, "node name and its IPs or host names, as `NAME=ADDR,...` (repeatable)")
	set.StringArrayVar(&o.clients, "client", nil, "issue a client certificate for `NAME` (repeatable)")
	set.IntVar(&o.days, "days", certDays, "validity period in `DAYS`")
	set.BoolVar(&o.newKeys, "new-keys", false, "generate new private keys instead of reusing the old ones")
	set.BoolVar(&o.newAuthority, "new-authority", false, "replace the CA and renew all certificates")
	return cmd
}

func (o certsOptions) run(out io.Writer, now time.Time) error {
	requests := o.requests()
	if len(requests) == 0 && pki.Empty(o.dir) {
		return fmt.Errorf("no certificates in %s to renew; to create certificates, pass flags such as --node n1=10.0.0.1 --client app", o.dir)
	}
	authority, err := pki.OpenAuthority(o.dir, now)
	if err != nil {
		return err
	}
	fresh := authority.Created()
	if o.newAuthority {
		if err := authority.Replace(); err != nil {
			return err
		}
	}
	if len(requests) == 0 || o.newAuthority {
		existing, err := authority.Existing()
		if err != nil {
			return err
		}
		requests = merge(existing, requests)
	}
	var list []pki.Issued
	for _, request := range requests {
		request.Validity, request.NewKey = time.Duration(o.days)*day, o.newKeys
		issued, err := authority.Issue(request)
		if err != nil {
			return err
		}
		list = append(list, issued)
	}
	printIssued(out, authority, list, fresh)
	return nil
}

func (o certsOptions) requests() (requests []pki.Request) {
	for _, node := range o.nodes {
		name, addresses, given := strings.Cut(node, "=")
		request := pki.Request{Name: name, Node: true}
		if given {
			request.Addresses = strings.Split(addresses, ",")
		}
		requests = append(requests, request)
	}
	for _, name := range o.clients {
		requests = append(requests, pki.Request{Name: name})
	}
	return requests
}

// merge combines two lists of requests. A request in named replaces an existing one with the same
// name.
func merge(existing, named []pki.Request) []pki.Request {
	existing = slices.DeleteFunc(existing, func(p pki.Request) bool {
		return slices.ContainsFunc(named, func(n pki.Request) bool { return n.Name == p.Name })
	})
	return append(existing, named...)
}

func printIssued(out io.Writer, authority *pki.Authority, list []pki.Issued, fresh bool) {
	short := false // set if the CA's expiry shortened a certificate's validity
	for _, c := range list {
		kind := "client"
		if c.Node {
			kind = "node  "
		}
		line := fmt.Sprintf("%s  %s  valid until %s  %s", kind, c.Dir, c.Until.UTC().Format(time.DateOnly), strings.Join(c.Addresses, " "))
		fmt.Fprintln(out, strings.TrimSpace(line))
		short = short || !c.Until.Before(authority.Until())
	}
	if short {
		fmt.Fprint(out, "\nThe validity period was shortened to end when the CA expires. Replace the CA before then with --new-authority.\n")
	}
	if authority.Created() {
		fmt.Fprintf(out, "\nCreated a new CA. Its private key was saved to %s.\nAnyone with that file can issue certificates that your nodes accept, so keep it off the nodes.\n", authority.KeyPath())
	}
	if previous := authority.Previous(); previous != "" {
		fmt.Fprintf(out, "\nThe previous CA is still trusted. After installing all the new files, delete\n%s.* and run this command again to stop trusting it.\n", strings.TrimSuffix(previous, ".crt"))
	}
	fmt.Fprint(out, "\nInstall each node's files so that only root and the holdfast user can read them:\n")
	for _, c := range list {
		if c.Node {
			fmt.Fprintf(out, "  for f in %s %s %s; do ssh %s sudo install -m 640 -g holdfast /dev/stdin %s/$f < %s/$f; done\n",
				pki.AuthorityFile, pki.CertFile, pki.KeyFile, c.Addresses[0], installDir, c.Dir)
		}
	}
	if fresh {
		printTLSSetup(out, list)
		return
	}
	fmt.Fprint(out, "Running nodes will load the new files without a restart.\n")
}

func printTLSSetup(out io.Writer, list []pki.Issued) {
	fmt.Fprint(out, "\nAdd these lines to the configuration of every node:\n")
	for _, line := range tlsOnlyDirectives {
		fmt.Fprintf(out, "  %s\n", line)
	}
	fmt.Fprint(out, "\nA certificate does not restrict what a client may do. Also require a login on the data port (user),\n"+
		"the Sentinel port (sentinel-acl-user) and the metrics port (metrics-requirepass); see guides/secure.md\nin the documentation.\n")
	host := "HOST"
	if at := slices.IndexFunc(list, func(c pki.Issued) bool { return c.Node }); at >= 0 {
		host = list[at].Addresses[0]
	}
	if at := slices.IndexFunc(list, func(c pki.Issued) bool { return !c.Node }); at >= 0 {
		file := func(name string) string { return path.Join(list[at].Dir, name) }
		fmt.Fprintf(out, "\nConnect each client using the files in its own directory:\n  redis-cli --tls --cacert %s --cert %s --key %s -h %s\n",
			file(pki.AuthorityFile), file(pki.CertFile), file(pki.KeyFile), host)
	}
}

// tlsOnlyDirectives configure a node to accept only TLS connections.
var tlsOnlyDirectives = []string{
	"port 0",
	"tls-port 6379",
	"sentinel-port 0",
	"sentinel-tls-port 26379",
	"tls-replication yes",
	"metrics-tls yes",
	"tls-cert-file " + installDir + "/" + pki.CertFile,
	"tls-key-file " + installDir + "/" + pki.KeyFile,
	"tls-ca-cert-file " + installDir + "/" + pki.AuthorityFile,
}
