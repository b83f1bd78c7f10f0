package main

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"

	"github.com/holdfast/holdfast/internal/config"
)

// sources are where the configuration comes from, with the arguments [FILE] [--directive value …]….
func (p program) sources(args []string) (config.Sources, error) {
	files, flags, err := config.Args(args)
	if err != nil {
		return config.Sources{}, err
	}
	if len(files) > 1 {
		return config.Sources{}, errors.New("one configuration file can be given, and a directive needs two dashes: --port 6379")
	}
	src := p.machine()
	src.Flags = flags
	if len(files) == 1 {
		src.File = files[0]
	}
	return src, nil
}

// machine are the sources without files and flags.
func (p program) machine() config.Sources {
	return config.Sources{Environ: p.environ, Hosts: ownHosts(), ReadFile: os.ReadFile, Glob: filepath.Glob}
}

// ownHosts are the name and the addresses of this machine, as far as they can be found out.
func ownHosts() (hosts []string) {
	if name, err := os.Hostname(); err == nil {
		hosts = append(hosts, name)
	}
	addrs, _ := net.InterfaceAddrs() // without them the directives must name the master
	for _, addr := range addrs {
		if ip, ok := addr.(*net.IPNet); ok {
			hosts = append(hosts, ip.IP.String())
		}
	}
	return hosts
}

// usage writes how the program is called.
func usage(w io.Writer) {
	fmt.Fprint(w, `Usage:
  holdfast [FILE] [--directive value …]   run a node
  holdfast check-config FILE … [--…]      say what becomes of each line of a redis.conf and a
                                          sentinel.conf, without starting anything
  holdfast status [--server HOST:PORT]    say how the cluster is and what to do; "holdfast status --help"
                                          says more
  holdfast runbook [SECTION or TEXT]      print what to do when something is wrong
  holdfast healthcheck [FILE] [--…]       exit with 0 if the node on this machine is healthy
  holdfast recover [FILE] [--…]           make this node a cluster of its own when most others are lost
                                          for good; says what that costs and how to consent to it
  holdfast rekey [FILE] [--…]             encrypt the files of a stopped node with the key in
                                          encryption-key-file, or decrypt them without one;
                                          --old-key=FILE names their present key
  holdfast import start --from HOST:PORT  take over the data of a running Redis; then status, cutover or
                                          abort instead of start
  holdfast standby start --from HOST:PORT have a second cluster follow the first one; then promote, if the
                                          first one is lost; "holdfast standby help" says more
  holdfast export --until TIME [--…]      write the keys that a stopped node had at a past second as
                                          commands that Redis loads; "holdfast export help" says more
  holdfast restore --from DIR --at TIME --server HOST | --dir NEW
                                          bring back keys that a stopped node had at a past second: to a
                                          running cluster, or as the data directory of a new one
  holdfast backup list PLACE              show backups; also verify, prune and save; "holdfast backup help"
                                          says more
  holdfast certs --node NAME=ADDRESS …    make certificates for nodes and clients, or renew them;
                                          "holdfast certs help" says more
  holdfast import --from-file PATH        write the keys of a Redis to a running cluster, from its
                                          dump.rdb or append-only file; "holdfast import help" says more
  holdfast version                        print the version
  holdfast help                           print this

Without arguments a node is a cluster of one with its data in ./data. FILE can be the redis.conf of
an existing installation; --sentinel-config names its sentinel.conf. Directives may also be
environment variables such as HOLDFAST_PORT. Flags win over the environment, and the environment over
the files.
`)
	group := ""
	for _, d := range config.Directives() {
		if d.Group != group {
			group = d.Group
			fmt.Fprintf(w, "\n%s\n", group)
		}
		value := ""
		if d.Default != "" {
			value = " [" + d.Default + "]"
		}
		fmt.Fprintf(w, "  --%-28s %s%s\n", d.Name, d.Short, value)
	}
}
