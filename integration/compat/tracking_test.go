package compat_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/redis/rueidis"

	"github.com/holdfast/holdfast/internal/testkit"
	"github.com/holdfast/holdfast/internal/testkit/harness"
)

// cachingClient caches the values it reads until it receives an invalidation.
type cachingClient struct {
	*testkit.Client
	cache map[string]string
}

// dialCaching connects to an up-to-date node and enables tracking.
func dialCaching(t testing.TB, addr string) *cachingClient {
	t.Helper()
	c := &cachingClient{Client: testkit.MustDial(t, addr), cache: map[string]string{}}
	c.MustDo(t, "HELLO", "3")
	c.MustDo(t, "CLIENT", "TRACKING", "ON")
	return c
}

// next reads a reply, applying any invalidations that precede it.
func (c *cachingClient) next() (testkit.Reply, error) {
	for {
		r, err := c.Read()
		if err != nil || r.Type != '>' {
			return r, err
		}
		if r.Elems[1].Null {
			clear(c.cache)
		}
		for _, k := range r.Elems[1].Elems {
			delete(c.cache, string(k.Text))
		}
	}
}

func (c *cachingClient) do(args ...string) (testkit.Reply, error) {
	if err := c.Send(args...); err != nil {
		return testkit.Reply{}, err
	}
	r, err := c.next()
	if err == nil {
		err = r.Err()
	}
	return r, err
}

// get reads a key and caches the value.
func (c *cachingClient) get(key string) error {
	r, err := c.do("GET", key)
	if err == nil {
		c.cache[key] = string(r.Text)
	}
	return err
}

// P2: a forwarding replica that is cut off from the cluster cannot send invalidations or
// messages, so it disconnects its tracking clients, their REDIRECT targets and other subscribers.
func TestCutOffForwardingReplicaClosesTrackingClients(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{Tags: []string{"faults"}})
	at := c.WaitHealthy(harness.Timeout)
	replica := c.Nodes[(at+1)%3]
	caching := dialCaching(t, replica.Addr())
	caching.MustDo(t, "GET", "session")
	redirected, target := testkit.MustDial(t, replica.Addr()), testkit.MustDial(t, replica.Addr())
	id := target.MustDo(t, "CLIENT", "ID").Int()
	target.MustDo(t, "SUBSCRIBE", "__redis__:invalidate")
	redirected.MustDo(t, "CLIENT", "TRACKING", "ON", "REDIRECT", fmt.Sprint(id))
	subscriber := testkit.MustDial(t, replica.Addr())
	subscriber.MustDo(t, "SUBSCRIBE", "news")

	harness.InjectFaults(t, replica, map[string]any{"cut": []string{c.Nodes[at].ID, c.Nodes[(at+2)%3].ID}})
	for name, client := range map[string]*testkit.Client{"RESP3": caching.Client, "redirected": redirected, "target": target, "subscriber": subscriber} {
		if err := client.WaitClosed(harness.Timeout); err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// rueidisCache is a rueidis client with client-side caching.
type rueidisCache struct{ rueidis.Client }

// get reads a key, from the cache if possible.
func (r rueidisCache) get(key string) (value string, hit bool, err error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	reply := r.DoCache(ctx, r.B().Get().Key(key).Cache(), time.Minute)
	value, err = reply.ToString()
	return value, reply.IsCacheHit(), err
}

// count reads several keys and returns the number of replies.
func (r rueidisCache) count(keys ...string) (int, error) {
	ctx, cancel := context.WithTimeout(context.Background(), 5*time.Second)
	defer cancel()
	values, err := rueidis.MGetCache(r.Client, ctx, time.Minute, keys)
	return len(values), err
}

// checkCoherence checks that the cache reflects another client's changes to a key.
func (r rueidisCache) checkCoherence(t testing.TB, m harness.Doer, when string) {
	t.Helper()
	const limit = harness.Timeout
	m.MustDo(t, "SET", "k", "1", "EX", "1000")
	testkit.Eventually(t, limit, when+": cache hit", func() error {
		v, hit, err := r.get("k")
		return testkit.Check(err == nil && v == "1" && hit, "%q, hit %t, %v", v, hit, err)
	})
	for i := 2; i < 50; i++ {
		want := strconv.Itoa(i)
		m.MustDo(t, "SET", "k", want)
		testkit.Eventually(t, limit, when+": the new value is visible", func() error {
			v, _, err := r.get("k")
			return testkit.Check(err == nil && v == want, "got %q, want %s, %v", v, want, err)
		})
	}
	m.MustDo(t, "SET", "k", "short", "PX", "100")
	testkit.Eventually(t, limit, when+": the expired key is invalidated", func() error {
		_, _, err := r.get("k")
		return testkit.Check(rueidis.IsRedisNil(err), "key still exists: %v", err)
	})
	testkit.Eventually(t, limit, when+": multi-key read", func() error {
		n, err := r.count("k", "l", "m")
		return testkit.Check(err == nil && n == 3, "%d replies, %v", n, err)
	})
}

// P8: with its default options, which enable client-side caching, rueidis finds the master through
// Sentinel. It serves reads from its cache, receives invalidations and drops the cache after a
// failover.
func TestRueidisCaches(t *testing.T) {
	t.Parallel()
	c := testkit.StartCluster(t, testkit.ClusterOptions{})
	var r rueidisCache
	testkit.Eventually(t, harness.Timeout, "rueidis finds the master", func() (err error) {
		r.Client, err = rueidis.NewClient(rueidis.ClientOption{
			InitAddress: c.Sentinels(), Sentinel: rueidis.SentinelOption{MasterSet: testkit.MasterName},
		})
		return err
	})
	t.Cleanup(r.Close)
	m := harness.NewRetryClient(t, c)
	r.checkCoherence(t, m, "initially")
	testkit.Eventually(t, harness.Timeout, "a key that was never set", func() error {
		_, _, err := r.get("before")
		return testkit.Check(rueidis.IsRedisNil(err), "%v", err)
	})
	node := c.Nodes[c.WaitMaster(harness.Timeout)]
	node.Kill9()
	m.MustDo(t, "SET", "before", "changed")
	testkit.Eventually(t, harness.Timeout, "values cached from the old master are dropped", func() error {
		v, _, err := r.get("before")
		return testkit.Check(err == nil && v == "changed", "%q, %v", v, err)
	})
	r.checkCoherence(t, m, "after the failover")
	node.Start()
	c.WaitHealthy(harness.Timeout)
}

// fieldNames returns the field names of an INFO section in order. For replica lines it includes the
// names of the subfields.
func fieldNames(section string) []string {
	var all []string
	for line := range strings.Lines(section) {
		name, value, ok := strings.Cut(strings.TrimSpace(line), ":")
		if !ok {
			continue
		}
		if strings.HasPrefix(name, "slave0") {
			for part := range strings.SplitSeq(value, ",") {
				part, _, _ = strings.Cut(part, "=")
				name += "," + part
			}
		}
		all = append(all, name)
	}
	return all
}

// On a master and on a replica, INFO replication and ROLE have the same fields, order and types as
// in Redis.
func TestReplicationInfoMatchesRedis(t *testing.T) {
	t.Parallel()
	c := harness.StartStableCluster(t, testkit.ClusterOptions{})
	ourMaster := c.WaitHealthy(harness.Timeout)
	theirMaster := testkit.StartRedis(t)
	theirReplica := testkit.StartReplica(t, theirMaster)
	pairs := map[string][2]*testkit.Client{
		"master":  {testkit.MustDial(t, c.Nodes[ourMaster].Addr()), testkit.MustDial(t, theirMaster.Addr())},
		"replica": {testkit.MustDial(t, c.Nodes[(ourMaster+1)%len(c.Nodes)].Addr()), testkit.MustDial(t, theirReplica.Addr())},
	}
	testkit.Eventually(t, harness.Timeout, "the Redis replica is online", func() error {
		ofMaster, err := pairs["master"][1].Do("INFO", "replication")
		ofReplica, err2 := pairs["replica"][1].Do("INFO", "replication")
		if err := errors.Join(err, err2); err != nil {
			return err
		}
		info, link := testkit.ParseInfo(string(ofMaster.Text)), testkit.ParseInfo(string(ofReplica.Text))
		return testkit.Check(strings.Contains(info["slave0"], "state=online") && link["master_link_status"] == "up", "%v %v", info, link)
	})
	for role, pair := range pairs {
		// The master lists one line per replica. Skip the second, because Redis has only one
		// replica.
		ours := strings.Replace(string(pair[0].MustDo(t, "INFO", "replication").Text), "slave1:", "#slave1 ", 1)
		got, want := fieldNames(ours), fieldNames(string(pair[1].MustDo(t, "INFO", "replication").Text))
		if strings.Join(got, "\n") != strings.Join(want, "\n") {
			t.Errorf("INFO replication of a %s\n got %v\nwant %v", role, got, want)
		}
		got, want = roleTypes(pair[0].MustDo(t, "ROLE")), roleTypes(pair[1].MustDo(t, "ROLE"))
		if strings.Join(got, " ") != strings.Join(want, " ") {
			t.Errorf("ROLE of a %s\n got %v\nwant %v", role, got, want)
		}
	}
	if r := pairs["replica"][0].MustDo(t, "INFO", "replication"); !strings.Contains(string(r.Text), "master_link_status:up\r\n") {
		t.Errorf("replica's master link is not up: %s", r.Text)
	}
}

// roleTypes returns the types and non-numeric strings in a ROLE reply. Only the first element of a
// nested list is included.
func roleTypes(r testkit.Reply) []string {
	var all []string
	for i, e := range r.Elems {
		word := string(e.Type)
		if i == 0 || e.Type == '$' && strings.Trim(string(e.Text), "0123456789.") == string(e.Text) {
			word += string(e.Text)
		}
		if len(e.Elems) > 0 {
			word += "[" + strings.Join(roleTypes(e.Elems[0]), " ") + "]"
		}
		all = append(all, word)
	}
	return all
}
