package config_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/config"
)

// both returns sources with a redis.conf, a sentinel.conf and fixed local host addresses.
func both(redis, sentinel string) config.Sources {
	src := files(map[string]string{"holdfast.conf": redis, "/etc/sentinel.conf": sentinel})
	src.Hosts = []string{"db1", "10.0.0.1", "127.0.0.1"}
	src.Flags = []config.Setting{{Name: "sentinel-config", Value: "/etc/sentinel.conf"}}
	return src
}

// The redis.conf configures the data port, and the sentinel.conf configures the Sentinel port.
func TestRedisAndSentinelFilesCombine(t *testing.T) {
	src := both(
		"port 0\ntls-port 6379\nbind 10.0.0.1\nrequirepass a\nuser x on\ntls-cert-file /d.crt\ndir /data\nlogfile /r.log\n",
		`bind 127.0.0.1
port 26380
tls-port 26379
tls-cert-file s.crt
dir /tmp
logfile /s.log
requirepass b
user default off
user y on
protected-mode yes
SENTINEL resolve-hostnames yes
sentinel announce-ip 192.0.2.1
sentinel down-after-milliseconds sessions 5000
sentinel monitor sessions 10.0.0.9 6379 2
sentinel failover-timeout sessions 60000
sentinel parallel-syncs sessions 3
sentinel auth-pass sessions hidden
sentinel sentinel-user peer
sentinel myid 0123
sentinel known-replica sessions 10.0.0.1 6379
`)
	c := mustLoad(t, src)
	if c.SentinelPort != 26380 || c.SentinelTLS.Port != 26379 || c.SentinelTLS.CertFile != "/tmp/s.crt" || c.TLS.CertFile != "/d.crt" {
		t.Errorf("ports and certificates: %d, %+v, %+v", c.SentinelPort, c.SentinelTLS, c.TLS)
	}
	if c.SentinelRequirePass != "b" || c.RequirePass != "a" || len(c.Users) != 1 || len(c.SentinelUsers) != 2 {
		t.Errorf("users %v, Sentinel users %v", c.Users, c.SentinelUsers)
	}
	if !slices.Equal(c.Bind, []string{"10.0.0.1"}) || !slices.Equal(c.SentinelBind, []string{"127.0.0.1"}) || !c.SentinelProtected {
		t.Errorf("bind %v, Sentinel bind %v, protected %v", c.Bind, c.SentinelBind, c.SentinelProtected)
	}
	if c.Dir != "/data" || c.LogFile != "/r.log" || !c.SentinelResolveHostnames || c.SentinelAnnounceIP != "192.0.2.1" {
		t.Errorf("got %+v", c)
	}
	want := config.Monitor{Addr: "10.0.0.9:6379", Quorum: 2, DownAfter: 5 * time.Second, FailoverTimeout: time.Minute, ParallelSyncs: 3}
	if c.Monitor != want || !slices.Equal(c.MasterNames, []string{"sessions"}) {
		t.Errorf("master %v %+v, want %+v", c.MasterNames, c.Monitor, want)
	}
}

// If sentinel.conf has several masters, a node selects the masters whose entries list the node's
// own address or its replicaof address.
func TestMasterSelection(t *testing.T) {
	const masters = "sentinel monitor a 10.0.0.1 6379 2\nsentinel monitor b 10.0.0.1 6380 2\nsentinel monitor c Host.example 6379 2\n" +
		"sentinel known-replica c 10.0.0.1 7000\n"
	for redis, want := range map[string]string{
		"":                            "a",
		"port 6380":                   "b",
		"port 0\ntls-port 6380":       "b",
		"replicaof host.example 6379": "c",
		"port 7000":                   "c",
		"port 6380\nmaster-name c":    "c",
		"replica-announce-ip other\nport 9\nslaveof 10.0.0.1 6380": "b",
	} {
		c, err := config.Load(both(redis, masters))
		if err != nil || strings.Join(c.MasterNames, ",") != want || c.Monitor.Addr == "" {
			t.Errorf("%q: got %v, %v; want %s", redis, c, err, want)
		}
	}
	_, err := config.Load(both("port 9", masters))
	wantError(t, err, "none of the 3 monitored masters matches this node's address")
}

// A standalone node that listens on a wildcard address advertises the address that sentinel.conf
// monitors.
func TestMonitoredAddressIsAdvertised(t *testing.T) {
	for monitored, want := range map[string]string{
		"10.0.0.1 6379": "10.0.0.1 6379",
		"10.0.0.1 7":    "127.0.0.1 6379", // another server on this machine
		"10.0.0.9 6379": "127.0.0.1 6379", // another machine
		"db1 6379":      "127.0.0.1 6379",
	} {
		c := mustLoad(t, both("", "sentinel monitor m "+monitored+" 1"))
		if got := hostPort(c.AdvertisedData()); got != want {
			t.Errorf("monitored at %s: advertised as %s, want %s", monitored, got, want)
		}
	}
	c := mustLoad(t, both("bind 127.0.0.1", "sentinel monitor m 10.0.0.1 6379 1"))
	if got := hostPort(c.AdvertisedData()); got != "127.0.0.1 6379" {
		t.Errorf("advertised %s, which the node does not listen on", got)
	}
}

// Invalid sentinel.conf lines are rejected with their file and line number, without echoing values.
func TestInvalidSentinelLines(t *testing.T) {
	for line, want := range map[string]string{
		"sentinel":                    "sentinel: missing setting name",
		"sentinel monitro a b 1 1":    "sentinel: unknown setting",
		"sentinel monitor a b 1":      "sentinel monitor: wrong number of arguments",
		"sentinel monitor a b 0 1":    "sentinel monitor: the port must be between",
		"sentinel monitor a b 1 0":    "sentinel monitor: argument must be between 1 and",
		"sentinel auth-pass a s3cret": "no 'sentinel monitor' line defines this master",
		"nosuch s3cret":               "unknown directive 'nosuch'",
		"port s3cret":                 "sentinel-port: argument couldn't be parsed",
		"sentinel monitor a b 1 1\nsentinel down-after-milliseconds a 0": "sentinel down-after-milliseconds: argument must be between 1 and",
	} {
		_, err := config.Load(both("", line))
		wantError(t, err, "/etc/sentinel.conf:", want)
		if strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: the error repeats the value: %v", line, err)
		}
	}
}
