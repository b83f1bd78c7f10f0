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
		"internal/sys/clock":         {third: []string{"golang.org/x/sys"}},
		"internal/sys/rawio":         {third: []string{"golang.org/x/sys"}},
		"internal/sys/wake":          {},
		"internal/sys/crash":         {},
		"internal/redis/decimal":     {},
		"internal/sys/detmath":       {},
		"internal/sys/codec":         {},
		"internal/redis/glob":        {},
		"internal/sys/memlimit":      {},
		"internal/redis/hyperloglog": {},
		"internal/redis/lcs":         {},
		"internal/redis/rdb":         {},
		"internal/sys/durable":       {},
		"internal/security/seal":     {third: []string{"golang.org/x/crypto"}},
		"internal/archtest":          {},
		"internal/redis/redisconf":   {},
		"internal/ha/mastership":     {},
		"internal/ha/status":         {},
		"docs":                       {},
	},
	{
		"internal/redis/acl":      {own: []string{"internal/redis/glob"}},
		"internal/redis/resp":     {own: []string{"internal/redis/decimal"}, third: []string{"github.com/tidwall/redcon"}},
		"internal/redis/pubsub":   {own: []string{"internal/sys/wake", "internal/sys/clock", "internal/redis/glob"}},
		"internal/redis/tracking": {own: []string{"internal/sys/wake"}},
		"internal/redis/latency":  {own: []string{"internal/sys/clock"}},
		"internal/config":         {own: []string{"internal/redis/decimal", "internal/redis/glob", "internal/redis/redisconf"}},
		"internal/security/pki":   {own: []string{"internal/sys/durable"}},
		"internal/redis/geohash":  {own: []string{"internal/sys/detmath"}},
		"internal/redis/lua":      {own: []string{"internal/sys/detmath"}},
		"internal/consensus/walfs": {
			own:   []string{"internal/sys/durable", "internal/sys/rawio"},
			third: []string{"golang.org/x/sys", "github.com/hashicorp/raft", "github.com/hashicorp/raft-wal"},
		},
		"internal/ops/backup": {
			own:   []string{"internal/sys/clock", "internal/sys/durable", "internal/sys/codec"},
			third: []string{"filippo.io/age", "github.com/klauspost/compress", "github.com/minio/minio-go/v7"},
		},
	},
	{
		"ttl":                       {},
		"internal/redis/collection": {third: []string{"github.com/zeebo/xxh3"}},
		"internal/consensus/raftlog": {
			own: []string{"internal/sys/clock", "internal/sys/durable", "internal/security/seal", "internal/consensus/walfs"},
			third: []string{
				"github.com/hashicorp/raft", "github.com/hashicorp/raft-boltdb/v2", "github.com/hashicorp/raft-wal",
				"github.com/hashicorp/go-hclog", "go.etcd.io/bbolt", "golang.org/x/sys",
			},
		},
		"internal/frontend/listen": {own: []string{"internal/config", "internal/sys/clock", "internal/sys/durable", "internal/sys/rawio"}},
		"internal/security/certs":  {own: []string{"internal/config", "internal/sys/clock"}},
	},
	{
		"internal/consensus/applyguard": {own: []string{"internal/sys/wake", "internal/sys/durable", "internal/consensus/raftlog"}, third: []string{"golang.org/x/sys"}},
		"internal/redis/script":         {own: []string{"internal/redis/lua", "internal/redis/resp"}},
		"store":                         {own: []string{"internal/redis/acl", "internal/redis/collection", "ttl", "internal/sys/codec"}, third: []string{"github.com/dchest/siphash", "github.com/zeebo/xxh3"}},
	},
	{
		"internal/command":              {own: []string{"internal/redis/acl", "internal/redis/collection", "internal/redis/script", "store", "internal/redis/resp", "internal/redis/decimal", "internal/redis/geohash", "internal/redis/glob", "internal/redis/hyperloglog", "internal/redis/lcs", "internal/redis/rdb"}},
		"internal/frontend/notify":      {own: []string{"internal/redis/pubsub", "store", "internal/sys/wake"}},
		"internal/frontend/psyncserver": {own: []string{"internal/redis/collection", "internal/config", "internal/redis/resp", "store", "internal/sys/wake", "internal/sys/clock", "internal/redis/decimal", "internal/redis/rdb"}},
	},
	{
		"raftfsm": {
			own:   []string{"internal/redis/acl", "internal/redis/collection", "internal/command", "internal/redis/latency", "internal/redis/resp", "store", "internal/sys/wake", "internal/sys/clock", "internal/sys/crash", "internal/sys/codec"},
			third: []string{"github.com/hashicorp/raft"},
		},
		"internal/migrate/redisfiles":  {own: []string{"internal/command", "internal/sys/clock", "internal/redis/rdb", "internal/redis/redisconf", "internal/redis/resp", "store"}},
		"internal/ha/forward":          {own: []string{"internal/redis/acl", "internal/command", "internal/redis/resp", "store", "internal/sys/wake", "internal/sys/clock", "internal/sys/codec"}},
		"internal/migrate/psyncclient": {own: []string{"internal/command", "internal/redis/resp", "internal/redis/decimal", "internal/redis/rdb"}},
		"internal/consensus/cluster": {
			own: []string{"internal/sys/wake", "internal/sys/clock", "internal/sys/durable", "internal/sys/rawio", "internal/security/seal", "internal/consensus/raftlog"},
			third: []string{
				"github.com/hashicorp/raft", "github.com/hashicorp/go-hclog",
				"golang.org/x/crypto", "golang.org/x/sys",
			},
		},
	},
	{
		"respserver": {
			own:   []string{"internal/redis/acl", "internal/command", "internal/redis/latency", "internal/redis/pubsub", "internal/redis/tracking", "internal/frontend/psyncserver", "internal/redis/resp", "store", "internal/config", "internal/sys/wake", "internal/sys/clock", "internal/sys/crash", "internal/sys/rawio"},
			third: []string{"github.com/prometheus/client_golang", "golang.org/x/sys"},
		},
		"internal/frontend/clusterapi": {own: []string{"internal/command", "internal/config", "internal/redis/resp"}},
		"sentinelapi":                  {own: []string{"internal/command", "internal/config", "store", "internal/redis/pubsub", "internal/redis/resp", "internal/redis/glob"}},
		"internal/ops/adminhttp":       {third: []string{"github.com/prometheus/client_golang"}},
	},
	{
		"internal/ha/digestcheck": {own: []string{"internal/consensus/cluster", "respserver", "store", "internal/sys/clock"}},
	},
	{
		"internal/node": {
			own: []string{
				"internal/redis/acl", "internal/ops/adminhttp", "internal/ha/digestcheck", "internal/ops/backup", "internal/security/certs", "internal/consensus/cluster", "internal/frontend/clusterapi", "internal/command", "internal/config", "internal/ha/forward", "internal/consensus/applyguard", "internal/sys/wake", "internal/sys/clock", "internal/sys/crash", "internal/sys/durable", "internal/redis/glob", "internal/sys/memlimit", "internal/frontend/listen", "internal/redis/rdb",
				"internal/redis/latency", "internal/ha/mastership", "internal/frontend/notify", "internal/redis/pubsub", "raftfsm", "internal/migrate/psyncclient", "internal/redis/resp", "respserver", "sentinelapi", "internal/ha/status", "store", "internal/redis/tracking", "internal/frontend/psyncserver",
			},
			third: []string{"github.com/hashicorp/raft", "github.com/prometheus/client_golang"},
		},
	},
	{
		"cmd/holdfast": {own: []string{"internal/ops/backup", "docs", "internal/node", "internal/config", "internal/redis/resp", "internal/ha/status", "internal/sys/clock", "internal/security/pki", "internal/redis/rdb", "internal/migrate/redisfiles"}, third: []string{"github.com/spf13/pflag", "golang.org/x/sys"}},
	},
}

// testOnly are packages that only tests import. They may use the layers below "internal/node"; integration
// may use all.
var testOnly = map[string]node{
	"internal/testkit": {
		own:   []string{"raftfsm", "internal/command", "store", "internal/redis/resp", "internal/sys/clock"},
		third: []string{"golang.org/x/sys"},
	},
	"internal/testkit/authority": {},
	"internal/testkit/decode":    {own: []string{"internal/redis/decimal", "internal/redis/resp"}},
	"internal/testkit/extreme":   {own: []string{"internal/command"}},
	"internal/testkit/dice":      {own: []string{"internal/command", "internal/testkit", "internal/testkit/script"}},
	"internal/testkit/loopback": {
		own:   []string{"raftfsm", "internal/command", "store", "internal/redis/resp", "internal/sys/clock"},
		third: []string{"github.com/hashicorp/raft"},
	},
	"internal/testkit/reference": {own: []string{"internal/command", "internal/testkit", "internal/testkit/script"}},
	"internal/testkit/script": {
		own: []string{"internal/testkit", "internal/redis/resp"},
	},
	"integration": {
		own:   []string{"integration/bench/sessions", "internal/node", "internal/config", "internal/testkit", "internal/testkit/dice", "internal/sys/clock", "internal/security/pki", "internal/command", "internal/redis/resp", "store"},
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
		own:   []string{"integration/bench/sessions", "internal/command", "store", "internal/testkit", "internal/testkit/authority"},
		third: []string{"github.com/HdrHistogram/hdrhistogram-go", "golang.org/x/sys"},
	},
}

// core is the deterministic core: its results depend on the state and the log entry only.
var core = []string{"internal/redis/acl", "internal/redis/resp", "internal/redis/collection", "store", "internal/command", "ttl", "internal/ha/mastership", "internal/redis/lua", "internal/redis/script", "internal/sys/detmath"}

// forbiddenInCore are imports that would make results differ between nodes.
var forbiddenInCore = []string{"net", "os", "math/rand", "math/rand/v2", "crypto/rand", "runtime", "syscall", "hash/maphash"}

// clockFunctions of package time read the clock or wait for it.
var clockFunctions = []string{"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker"}
