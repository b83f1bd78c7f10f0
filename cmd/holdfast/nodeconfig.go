package main

import (
	"cmp"
	"crypto/tls"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/ha/users"
	"github.com/holdfast/holdfast/internal/security/certs"
	"github.com/holdfast/holdfast/internal/sys/clock"
)

// The files that the packages install; see deploy/holdfast.service.
const (
	installDir      = "/etc/holdfast"
	configFileName  = "holdfast.conf"
	secretsFileName = "secrets"
)

// localNode is what a subcommand knows about the node on this machine.
type localNode struct {
	cfg *config.Config
	// denied is the error for an installed file that this user may not read, or nil. It is reported
	// only if connecting fails, because the node may need nothing from that file.
	denied error
}

// loadLocalNode loads the configuration from file, the environment and flags. If file is "", it
// uses the installed config file if there is one. The installed secrets file is read along with the
// installed config file, but not with any other.
func (p program) loadLocalNode(file string, flags []config.Setting) (n localNode, err error) {
	src := p.baseSources()
	src.File, src.Flags = file, flags
	installed := filepath.Join(p.installDir, configFileName)
	if p.installDir != "" && (file == "" || filepath.Clean(file) == installed) {
		_, confErr := os.ReadFile(installed) //nolint:gosec // a fixed path
		if confErr == nil {
			src.File = installed
		}
		secrets, secretsErr := os.ReadFile(filepath.Join(p.installDir, secretsFileName))
		src.Environ = append(parseEnvironmentFile(string(secrets)), src.Environ...)
		for _, err := range []error{secretsErr, confErr} {
			if err != nil && !errors.Is(err, fs.ErrNotExist) {
				n.denied = err
			}
		}
	}
	if n.cfg, err = config.Load(src); err != nil {
		return n, usageError{err}
	}
	return n, nil
}

// parseEnvironmentFile returns the assignments in a systemd EnvironmentFile in the form of
// os.Environ. It supports quoted values, but not escapes or continuation lines.
func parseEnvironmentFile(text string) (environ []string) {
	for line := range strings.Lines(text) {
		name, value, _ := strings.Cut(line, "=")
		value = strings.TrimSpace(value)
		if n := len(value); n >= 2 && value[0] == value[n-1] && (value[0] == '"' || value[0] == '\'') {
			value = value[1 : n-1]
		}
		environ = append(environ, strings.TrimSpace(name)+"="+value) // config.Load ignores comments
	}
	return environ
}

// explain adds advice to a connection error if an installed file was unreadable.
func (n localNode) explain(err error) error {
	if err == nil || n.denied == nil {
		return err
	}
	if known, ok := errors.AsType[remedyError](err); ok {
		err = known.error
	}
	return remedyError{err, fmt.Sprintf("The node's configuration was not readable (%v); run this command with sudo.", n.denied)}
}

// configure completes the flags from the local node's configuration. With --server, it does so only
// if --config is also given, so that the node's credentials are never sent elsewhere by accident.
func (s *server) configure(p program) (err error) {
	if s.addr != "" && s.configFile == "" {
		return nil
	}
	if s.node, err = p.loadLocalNode(s.configFile, nil); err != nil {
		return err
	}
	cfg := s.node.cfg
	login, err := users.FindLogin(cfg, s.user)
	s.user, s.password, s.node.denied = login.User, login.Password, cmp.Or(s.node.denied, err)
	s.tls = s.tls || cfg.Port == 0 && cfg.TLS.Port != 0
	port := cfg.Port
	if s.tls && cfg.TLS.Port != 0 {
		port = cfg.TLS.Port
		options := certs.Options{TLS: cfg.TLS}
		if s.nodeCerts, err = certs.New("data port", func() certs.Options { return options }, clock.System{}, slog.New(slog.DiscardHandler)); err != nil {
			return fmt.Errorf("cannot load the node's TLS files: %w", err)
		}
	}
	if s.addr != "" {
		return nil
	}
	if port == 0 {
		return usagef("the local node has no data port; name another node with --server")
	}
	s.addr = net.JoinHostPort(cfg.LocalHost(), strconv.Itoa(port))
	return nil
}

// otherNodeFlags returns the flags that connect to another node with the same credentials.
func (s *server) otherNodeFlags() string {
	if s.node.cfg == nil || s.node.cfg.File == "" {
		return "--server HOST:PORT"
	}
	return "--server HOST:PORT --config " + s.node.cfg.File
}

// nodeTLSConfig returns the TLS configuration for connecting to host with the local node's
// certificates. Flags override its parts.
func (s *server) nodeTLSConfig(host string) *tls.Config {
	cfg := s.node.cfg
	if host == cfg.LocalHost() { // certificates rarely cover the loopback address
		host = cmp.Or(s.nodeCerts.Name(), host)
	}
	c := s.nodeCerts.Replica(cmp.Or(s.name, host))
	c.ServerName = cmp.Or(s.name, host)
	if s.insecure || s.caCert != "" || cfg.TLS.CACertFile+cfg.TLS.CACertDir == "" {
		c.VerifyConnection, c.InsecureSkipVerify = nil, s.insecure
	}
	return c
}
