package overlay

import "runtime"

// An edit replaces text in a file of the standard library. In new, "$0" stands for old.
type edit struct {
	file, old, new string
	everywhere     bool // old may occur more than once
}

// after inserts code after the only occurrence of anchor. It adds no lines, so that stack traces
// match the original source.
func after(file, anchor, code string) edit { return edit{file: file, old: anchor, new: "$0 " + code} }

func replace(file, old, code string) edit { return edit{file: file, old: old, new: code} }

// addedTo maps each file in the directory "added" to the package that it extends.
var addedTo = map[string]string{
	"runtime": "runtime", "sync": "sync", "maps": "internal/runtime/maps",
	"sysrand": "crypto/internal/sysrand", "net": "net", "syscall": "syscall",
}

// scheduling hands the goroutines of the bubble to the scheduler in added/runtime.go.txt.
var scheduling = []edit{
	after("runtime/proc.go", "func runqput(pp *p, gp *g, next bool) {", "if simEnqueue(gp) { return };"),
	replace("runtime/proc.go", "\t// Poll network.\n", "if gp := simPick(); gp != nil { return gp, false, false }\n"),
	replace("runtime/proc.go", "\tif bubble != nil {\n\t\tbubble.decActive()\n\t}\n\n\tschedule()",
		"if bubble != nil && gp.waitreason.isIdleInSynctest() { simRelease(gp) };$0"),
	after("runtime/proc.go", "func goexit0(gp *g) {", "simRelease(gp);"),
	after("runtime/coro.go", "setGNoWB(&mp.curg, gnext)", "; if bubble != nil { sim.active.set(gnext) }"),
	after("sync/mutex.go", "func (m *Mutex) Lock() {", "simPreempt();"),
	after("sync/rwmutex.go", "func (rw *RWMutex) RLock() {", "simPreempt();"),
	// Everything runs in the bubble, so no wait can be ended from outside and time may advance.
	after("runtime/runtime2.go", "var isIdleInSynctest = [len(waitReasonStrings)]bool{",
		"waitReasonSyncMutexLock: true, waitReasonSyncRWMutexLock: true, waitReasonSyncRWMutexRLock: true, "+
			"waitReasonChanReceive: true, waitReasonChanSend: true, waitReasonSelect: true,"),
}

// processes tags goroutines and timers with the simulated process that they belong to.
var processes = []edit{
	after("runtime/runtime2.go", "bubble  *synctestBubble", "; simProcess int"),
	after("runtime/proc.go", "newg.bubble = callergp.bubble", "; newg.simProcess = callergp.simProcess"),
	after("runtime/proc.go", "\tgp.bubble = nil", "; gp.simProcess = 0"),
	after("runtime/time.go", "type timer struct {", "simProcess int"),
	after("runtime/time.go", "t := new(timeTimer)", "; t.simProcess = getg().simProcess"),
	after("runtime/time.go", "\t\tgp.bubble = bubble", "; gp.simProcess = t.simProcess"),
	after("runtime/time.go", "\tseq := t.seq", "; if sim.processes[t.simProcess].state == SimKilled { t.period = 0 }"),
}

// determinism removes the remaining influence of real time, real entropy, resource limits, the user
// ID and the garbage collector.
var determinism = []edit{
	replace("runtime/rand.go", "globalRand.state.Init(*seed)", "clear(seed[:]); $0"),
	after("runtime/rand.go", "func rand() uint64 {", "return simRand();"),
	replace("runtime/rand.go", "mp.cheaprand = rand()", "mp.cheaprand = bootstrapRand()"),
	replace("runtime/select.go", "cheaprandn(uint32(norder + 1))", "simRand() % uint64(norder+1)"),
	replace("runtime/time.go", "t.rand = cheaprand()", "t.rand = uint32(simRand())"),
	replace("runtime/time.go", "\treturn time_now()\n}\n\n//go:linkname time_runtimeNano", "return simEpoch, 0, 0\n}\n\n//go:linkname time_runtimeNano"),
	replace("runtime/synctest.go", "bubble.now = synctestBaseTime", "bubble.now = simEpoch * 1e9"),
	after("runtime/sema.go", "func internal_sync_nanotime() int64 {", "return 1;"), // no starvation mode
	after("runtime/mgc.go", "func GC() {", "return;"),                              // would only slow down the run
	after("sync/pool.go", "func poolCleanup() {", "return;"),
	after("crypto/internal/sysrand/rand.go", "func Read(b []byte) {", "simRandomBytes(b); return;"),
	after("syscall/syscall_linux.go", "func Getrlimit(resource int, rlim *Rlimit) (err error) {", "*rlim = Rlimit{1 << 16, 1 << 16}; return;"),
	after(generatedCalls, "func Geteuid() (euid int) {", "return 1000;"),
	{"internal/runtime/maps/map.go", "typ.Hasher(", "simHasher(typ)(", true},
	{"internal/runtime/maps/table.go", "typ.Hasher(", "simHasher(typ)(", true},
	{"internal/runtime/maps/runtime.go", "typ.Hasher(", "simHasher(typ)(", true},
	{"internal/runtime/maps/runtime_fast64.go", "typ.Hasher(", "simHasher(typ)(", true},
	// A select starts its timers in lock order, and each timer then draws a random number. Sort
	// channels by age, because their addresses depend on the garbage collector.
	after("runtime/chan.go", "bubble   *synctestBubble", "; simSerial uintptr"),
	after("runtime/chan.go", "c.elemtype = elem", "; sim.channels++; c.simSerial = sim.channels"),
	after("runtime/select.go", "func (c *hchan) sortkey() uintptr {", "return c.simSerial;"),
}

const generatedCalls = "syscall/zsyscall_linux_" + runtime.GOARCH + ".go"

// devices redirects the network and the disks to package kernel.
var devices = []edit{
	after("net/dial.go", "func (d *Dialer) DialContext(ctx context.Context, network, address string) (Conn, error) {",
		"if deadline := d.deadline(ctx, time.Now()); !deadline.IsZero() { var cancel func(); "+
			"ctx, cancel = context.WithDeadline(ctx, deadline); defer cancel() }; return Sim.Dial(ctx, address);"),
	after("net/dial.go", "func (lc *ListenConfig) Listen(ctx context.Context, network, address string) (Listener, error) {", "return Sim.Listen(address);"),
	after("net/interface.go", "func InterfaceAddrs() ([]Addr, error) {", "return Sim.InterfaceAddrs();"),
	after("syscall/syscall_linux.go", "func Open(path string, mode int, perm uint32) (fd int, err error) {", "if Sim.Open != nil { return Sim.Open(path, mode, perm) };"),
	after(generatedCalls, "func Statfs(path string, buf *Statfs_t) (err error) {", "if Sim.Statfs != nil { return Sim.Statfs(path, buf) };"),
	after(generatedCalls, "func Close(fd int) (err error) {", "if Sim.Close != nil { Sim.Close(fd) };"),
	after("syscall/syscall_unix.go", "func Write(fd int, p []byte) (n int, err error) {", intercept("Write", "fd, p, -1")),
	after("syscall/syscall_unix.go", "func Pwrite(fd int, p []byte, offset int64) (n int, err error) {", intercept("Write", "fd, p, offset")),
	after(generatedCalls, "func Ftruncate(fd int, length int64) (err error) {", intercept("Truncate", "fd, length")),
	after(generatedCalls, "func Fsync(fd int) (err error) {", intercept("Sync", "fd")),
	after(generatedCalls, "func Fdatasync(fd int) (err error) {", intercept("Sync", "fd")),
	// Preallocated files stay sparse, and asynchronous I/O is unavailable.
	after(generatedCalls, "func Fallocate(fd int, mode uint32, off int64, len int64) (err error) {", "return Ftruncate(fd, off+len);"),
	after("syscall/syscall_linux.go", "func Syscall(trap, a1, a2, a3 uintptr) (r1, r2 uintptr, err Errno) {", "if trap == SYS_IO_SETUP { return 0, 0, ENOSYS };"),
}

// intercept returns code that calls a function of syscall.Sim and returns if it fails.
func intercept(name, args string) string {
	return "if Sim." + name + " != nil { if err = Sim." + name + "(" + args + "); err != nil { return } };"
}
