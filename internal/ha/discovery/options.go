package discovery

import (
	"context"
	"maps"
	"sync"
	"sync/atomic"

	"github.com/holdfast/holdfast/internal/config"
	"github.com/holdfast/holdfast/internal/redis/pubsub"
	"github.com/holdfast/holdfast/sentinelapi"
)

// Options holds the node-local settings changed by SENTINEL SET and SENTINEL CONFIG SET.
type Options struct {
	settings *config.Settings
	hub      *pubsub.Hub // the Sentinel port's hub

	mu       sync.Mutex                                     // serializes updates of byMaster
	byMaster atomic.Pointer[map[string]sentinelapi.Options] // copy-on-write; never nil
}

var _ sentinelapi.Settings = (*Options)(nil)

// NewOptions returns Options initialized from sentinel.conf.
func NewOptions(settings *config.Settings, hub *pubsub.Hub) *Options {
	o := &Options{settings: settings, hub: hub}
	c := settings.Config()
	initial := sentinelapi.Options{
		DownAfter:       c.Monitor.DownAfter.Milliseconds(),
		FailoverTimeout: c.Monitor.FailoverTimeout.Milliseconds(),
		ParallelSyncs:   c.Monitor.ParallelSyncs,
		Quorum:          c.Monitor.Quorum,
	}
	all := map[string]sentinelapi.Options{}
	for _, name := range c.MasterNames {
		all[name] = initial
	}
	o.byMaster.Store(&all)
	return o
}

// SetOptions changes a master's options and publishes the given messages on the Sentinel port.
func (o *Options) SetOptions(name string, change func(o *sentinelapi.Options), messages []sentinelapi.Message) {
	o.mu.Lock()
	next := maps.Clone(o.all())
	changed := next[name]
	change(&changed)
	next[name] = changed
	o.byMaster.Store(&next)
	o.mu.Unlock()
	for _, m := range messages {
		o.hub.Publish(m.Channel, []byte(m.Payload))
	}
}

// all returns the options by master name. The caller must not modify the map.
func (o *Options) all() map[string]sentinelapi.Options { return *o.byMaster.Load() }

var sentinelParams = []struct{ name, directive string }{
	{"resolve-hostnames", "sentinel-resolve-hostnames"},
	{"announce-hostnames", "sentinel-announce-hostnames"},
	{"announce-ip", "sentinel-announce-ip"},
	{"announce-port", "sentinel-announce-port"},
	{"loglevel", "loglevel"},
}

// Params returns the current SENTINEL CONFIG parameters.
func (o *Options) Params() []sentinelapi.Param {
	list := make([]sentinelapi.Param, 0, len(sentinelParams))
	for _, p := range sentinelParams {
		for _, found := range o.settings.Get(p.directive) {
			list = append(list, sentinelapi.Param{Name: p.name, Value: found.Value})
		}
	}
	return list
}

// SetParams changes the parameters atomically.
func (o *Options) SetParams(params []sentinelapi.Param) error {
	var list []config.Setting
	for _, p := range sentinelParams {
		for _, given := range params {
			if given.Name == p.name {
				list = append(list, config.Setting{Name: p.directive, Value: given.Value})
			}
		}
	}
	// Cannot block, because none of these directives is replicated.
	return o.settings.Set(context.Background(), list)
}
