package archtest_test

// layers lists the layers from top to bottom. Each entry is a package or a directory of packages. A
// package may import packages from its own layer and from lower layers.
var layers = [][]string{
	{"cmd/holdfast"},
	public,
	{"internal/node"},
	{"internal/ops"},
	{"internal/sharding"},
	{"internal/migrate"},
	{"internal/ha"},
	{"respserver", "sentinelapi"},
	{"internal/frontend"},
	{"internal/consensus"},
	{"raftfsm"},
	{"internal/security"},
	{"internal/command", "internal/config"},
	{"store"},
	{"internal/redis"},
	{"ttl"},
	{"internal/sys", "docs"},
}

// public lists the packages that form the supported API.
var public = []string{".", "holdfasttest"}

// testSupport lists the directories that only tests may import. Their packages may import any
// layer.
var testSupport = []string{"integration", "internal/testkit", "internal/archtest"}

// dependencies maps each third-party module to the packages or directories that may import it.
// Tests may import any of them. Only the integration module may use others, because everything in
// the main go.mod is also a requirement of the programs that import Holdfast.
var dependencies = map[string][]string{
	"filippo.io/age":                        {"internal/ops/backup"},
	"github.com/KimMachineGun/automemlimit": {"internal/sys/memlimit"},
	"github.com/coreos/go-systemd/v22":      {"cmd"},
	"github.com/dchest/siphash":             {"store"},
	"github.com/dustin/go-humanize":         {"cmd", "internal"},
	"github.com/hashicorp/go-hclog":         {"internal/consensus"},
	"github.com/hashicorp/raft":             {"raftfsm", "internal/consensus", "internal/ops", "internal/node"},
	"github.com/hashicorp/raft-boltdb/v2":   {"internal/consensus/logstore"},
	"github.com/hashicorp/raft-wal":         {"internal/consensus/logstore", "internal/consensus/walfs"},
	"github.com/klauspost/compress":         {"internal/ops/backup"},
	"github.com/minio/minio-go/v7":          {"internal/ops/backup"},
	"github.com/prometheus/client_golang":   {"internal/frontend/exporter", "internal/ops"},
	"github.com/prometheus/client_model":    nil,
	"github.com/prometheus/common":          nil,
	"github.com/spf13/cobra":                {"cmd"},
	"github.com/spf13/pflag":                {"cmd"},
	"github.com/tidwall/redcon":             {"internal/redis/resp"},
	"github.com/yuin/goldmark":              {"internal/ops/adminhttp"},
	"github.com/zeebo/xxh3":                 {"store", "internal/command", "internal/redis/collection"},
	"go.etcd.io/bbolt":                      {"internal/consensus/logstore"},
	"golang.org/x/crypto":                   {"cmd", "internal/security", "internal/consensus"},
	"golang.org/x/sys":                      {"cmd", "internal"},
}

// light lists the only third-party modules that holdfasttest may import, directly or through other
// packages of this module. The features that need more are added by internal/node/full.
var light = []string{
	"github.com/KimMachineGun/automemlimit", "github.com/dchest/siphash", "github.com/dustin/go-humanize",
	"github.com/hashicorp/go-hclog", "github.com/hashicorp/raft", "github.com/tidwall/redcon",
	"github.com/zeebo/xxh3", "golang.org/x/crypto", "golang.org/x/sys",
}

// core lists the packages of the deterministic core, whose results must depend only on the
// replicated state and the log entry being applied.
var core = []string{
	"internal/command", "internal/ha/mastership", "internal/redis/acl", "internal/redis/collection",
	"internal/redis/effects", "internal/redis/lua", "internal/redis/resp", "internal/redis/script",
	"internal/sys/detmath", "store", "store/slotmap", "ttl",
}

// forbiddenInCore lists imports that would make results differ between nodes.
var forbiddenInCore = []string{"net", "os", "math/rand", "math/rand/v2", "crypto/rand", "runtime", "syscall", "hash/maphash"}

// clockFunctions lists the functions in package time that read the clock or start a timer.
var clockFunctions = []string{"Now", "Since", "Until", "Sleep", "After", "AfterFunc", "Tick", "NewTimer", "NewTicker"}
