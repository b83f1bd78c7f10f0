//go:build linux && !simulation

package kernel

// These stand-ins let the go command and the linters load this package without the overlay.

const (
	running = iota
	stopped
	killed
)

func currentPID() int   { return 0 }
func enter(int)         {}
func setState(int, int) {}

func (k *Kernel) boot(uint64, uint64, func()) {
	_ = []any{sockets{k}, k.open, k.close, k.statfs, k.write, k.truncate, k.sync}
	panic("this program must be built by package overlay") //nolint:forbidigo // a build error
}
