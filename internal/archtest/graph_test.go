package archtest_test

// node is what one package may import besides the standard library.
type node struct {
	own   []string // packages of this module, by path below the module's
	third []string // third-party modules or packages
}

// layers are the packages from the bottom up. Packages import from lower layers only. Extend the
// lists deliberately, and never by an upward edge.
var layers = []map[string]node{
	{ // leaves
		"internal/clock":       {third: []string{"golang.org/x/sys"}},
		"internal/quiet":       {third: []string{"golang.org/x/sys"}},
		"internal/bell":        {},
		"internal/crash":       {},
		"internal/decimal":     {},
		"internal/elementary":  {},
		"internal/fields":      {},
		"internal/glob":        {},
		"internal/heap":        {},
		"internal/hyperloglog": {},
		"internal/lcs":         {},
		"internal/rdb":         {},
		"internal/durable":     {},
		"internal/seal":        {third: []string{"golang.org/x/crypto"}},
		"internal/archtest":    {},
		"internal/redisconf":   {},
		"mastership":           {},
		"status":               {},
		"docs":                 {},
	},
	{
		"acl":              {own: []string{"internal/glob"}},
		"resp":             {own: []string{"internal/decimal"}, third: []string{"github.com/tidwall/redcon"}},
		"pubsub":           {own: []string{"internal/bell", "internal/clock", "internal/glob"}},
		"tracking":         {own: []string{"internal/bell"}},
		"latency":          {own: []string{"internal/clock"}},
		"config":           {own: []string{"internal/decimal", "internal/glob", "internal/redisconf"}},
		"internal/pki":     {own: []string{"internal/durable"}},
		"internal/geohash": {own: []string{"internal/elementary"}},
		"lua":              {own: []string{"internal/elementary"}},
		"internal/walfs": {
			own:   []string{"internal/durable", "internal/quiet"},
			third: []string{"golang.org/x/sys", "github.com/hashicorp/raft", "github.com/hashicorp/raft-wal"},
		},
		"backup": {
			own:   []string{"internal/clock", "internal/durable", "internal/fields"},
			third: []string{"filippo.io/age", "github.com/klauspost/compress", "github.com/minio/minio-go/v7"},
		},
	},
	{
		"ttl":        {},
		"collection": {third: []string{"github.com/zeebo/xxh3"}},
		"raftlog": {
			own: []string{"internal/clock", "internal/durable", "internal/seal", "internal/walfs"},
			third: []string{
				"github.com/hashicorp/raft", "github.com/hashicorp/raft-boltdb/v2", "github.com/hashicorp/raft-wal",
				"github.com/hashicorp/go-hclog", "go.etcd.io/bbolt", "golang.org/x/sys",
			},
		},
		"internal/listen": {own: []string{"config", "internal/clock", "internal/durable", "internal/quiet"}},
		"certs":           {own: []string{"config", "internal/clock"}},
	},
	{
		"internal/applyguard": {own: []string{"internal/bell", "internal/durable", "raftlog"}, third: []string{"golang.org/x/sys"}},
		"script":              {own: []string{"lua", "resp"}},
		"store":               {own: []string{"acl", "collection", "ttl", "internal/fields"}, third: []string{"github.com/dchest/siphash", "github.com/zeebo/xxh3"}},
	},
	{
		"command":  {own: []string{"acl", "collection", "script", "store", "resp", "internal/decimal", "internal/geohash", "internal/glob", "internal/hyperloglog", "internal/lcs", "internal/rdb"}},
		"notify":   {own: []string{"pubsub", "store", "internal/bell"}},
		"upstream": {own: []string{"collection", "config", "resp", "store", "internal/bell", "internal/clock", "internal/decimal", "internal/rdb"}},
	},
	{
		"raftfsm": {
			own:   []string{"acl", "collection", "command", "latency", "resp", "store", "internal/bell", "internal/clock", "internal/crash", "internal/fields"},
			third: []string{"github.com/hashicorp/raft"},
		},
		"internal/redisfiles": {own: []string{"command", "internal/clock", "internal/rdb", "internal/redisconf", "resp", "store"}},
		"forward":             {own: []string{"acl", "command", "resp", "store", "internal/bell", "internal/clock", "internal/fields"}},
		"replica":             {own: []string{"command", "resp", "internal/decimal", "internal/rdb"}},
		"cluster": {
			own: []string{"internal/bell", "internal/clock", "internal/durable", "internal/quiet", "internal/seal", "raftlog"},
			third: []string{
				"github.com/hashicorp/raft", "github.com/hashicorp/go-hclog",
				"golang.org/x/crypto", "golang.org/x/sys",
			},
		},
	},
	{
		"respserver": {
			own:   []string{"acl", "command", "latency", "pubsub", "tracking", "upstream", "resp", "store", "config", "internal/bell", "internal/clock", "internal/crash", "internal/quiet"},
			third: []string{"github.com/prometheus/client_golang", "golang.org/x/sys"},
		},
		"clusterapi":  {own: []string{"command", "config", "resp"}},
		"sentinelapi": {own: []string{"command", "config", "store", "pubsub", "resp", "internal/glob"}},
		"adminhttp":   {third: []string{"github.com/prometheus/client_golang"}},
	},
	{
		"audit": {own: []string{"cluster", "respserver", "store", "internal/clock"}},
	},
	{
		"node": {
			own: []string{
				"acl", "adminhttp", "audit", "backup", "certs", "cluster", "clusterapi", "command", "config", "forward", "internal/applyguard", "internal/bell", "internal/clock", "internal/crash", "internal/durable", "internal/glob", "internal/heap", "internal/listen", "internal/rdb",
				"latency", "mastership", "notify", "pubsub", "raftfsm", "replica", "resp", "respserver", "sentinelapi", "status", "store", "tracking", "upstream",
			},
			third: []string{"github.com/hashicorp/raft", "github.com/prometheus/client_golang"},
		},
	},
	{
		"cmd/holdfast": {own: []string{"backup", "docs", "node", "config", "resp", "status", "internal/clock", "internal/pki", "internal/rdb", "internal/redisfiles"}, third: []string{"github.com/spf13/pflag", "golang.org/x/sys"}},
	},
}

// testOnly are packages that only tests import. They may use the layers below "node"; integration
// may use all.
var testOnly = map[string]node{
	"internal/testkit": {
		own:   []string{"raftfsm", "command", "store", "resp", "internal/clock"},
		third: []string{"golang.org/x/sys"},
	},
	"internal/testkit/authority": {},
	"internal/testkit/decode":    {own: []string{"internal/decimal", "resp"}},
	"internal/testkit/extreme":   {own: []string{"command"}},
	"internal/testkit/dice":      {own: []string{"command", "internal/testkit", "internal/testkit/script"}},
	"internal/testkit/loopback": {
		own:   []string{"raftfsm", "command", "store", "resp", "internal/clock"},
		third: []string{"github.com/hashicorp/raft"},
	},
	"internal/testkit/reference": {own: []string{"command", "internal/testkit", "internal/testkit/script"}},
	"internal/testkit/script": {
		own: []string{"internal/testkit", "resp"},
	},
	"integration": {
		own:   []string{"integration/bench/sessions", "node", "config", "internal/testkit", "internal/testkit/dice", "internal/clock", "internal/pki", "command", "resp", "store"},
		third: []string{"github.com/redis/go-redis/v9", "github.com/redis/rueidis", "github.com/anishathalye/porcupine", "go.uber.org/goleak", "golang.org/x/sys"},
	},
	"integration/clients/go/story": {},
	"integration/clients/go/goredis": {
		own:   []string{"integration/clients/go/story"},
		third: []string{"github.com/redis/go-redis/v9"},
	},
	"integration/clients/go/rueidis": {
		own:   []string{"integration/clients/go/story"},
		third: []string{"github.com/redis/rueidis"},
	},
	"integration/clients/go/radix": {
		own:   []string{"integration/clients/go/story"},
		third: []string{"github.com/mediocregopher/radix/v4"},
	},
	"integration/sessions": {own: []string{"internal/testkit"}},
	"integration/bench/sessions": {
		own:   []string{"internal/testkit"},
		third: []string{"github.com/HdrHistogram/hdrhistogram-go"},
	},
	"integration/bench": {
		own:   []string{"integration/bench/sessions", "command", "store", "internal/testkit", "internal/testkit/authority"},
		third: []string{"github.com/HdrHistogram/hdrhistogram-go", "golang.org/x/sys"},
	},
}

// core is the deterministic core: its results depend on the state and the log entry only.
var core = []string{"acl", "resp", "collection", "store", "command", "ttl", "mastership", "lua", "script", "internal/elementary"}

// forbiddenInCore are imports that would make results differ between nodes.
var forbiddenInCore = []string{"net", "os", "math/rand", "math/rand/v2", "crypto/rand", "runtime", "syscall", "hash/maphash"}

// clockFunctions of package time read the clock or wait for it.
var clockFunctions = []string{"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker"}
