package roster

import (
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/consensus/peerconn"
)

// A response that arrives after the response to a later ping is ignored. If a response omits the
// info record, the previous record is retained.
func TestLateResponsesDoNotReplaceNewerOnes(t *testing.T) {
	p := &Peer{ID: "n2"}
	p.RecordReport(Report{Applied: 7, Info: []byte("r")}, 2, time.Hour)
	p.RecordReport(Report{Applied: 5, Info: []byte("old")}, 1, time.Hour-time.Second)
	p.RecordReport(Report{Applied: 8}, 3, time.Hour)
	if rep, _ := p.LastReport(); rep.Applied != 8 || string(rep.Info) != "r" {
		t.Errorf("%+v", rep)
	}
}

// A process keeps its node ID as long as it stays in contact. Another process may take over the ID
// once the first has disconnected or been silent for a while.
func TestOneProcessPerNodeID(t *testing.T) {
	const maxAge = 100 * time.Millisecond
	a, b := &peerconn.Hello{Instance: [16]byte{1}, Addr: "a:1"}, &peerconn.Hello{Instance: [16]byte{2}, Addr: "b:1"}
	p := &Peer{ID: "n2"}
	p.mu.listed = "list:1"
	if !p.RecordHello(a, time.Second, maxAge) || p.RecordHello(b, time.Second+maxAge/2, maxAge) {
		t.Fatal("two processes were accepted at once")
	}
	if p.Address() != "a:1" || p.AdvertisedAddr() != "a:1" {
		t.Errorf("dial address = %s", p.Address())
	}
	p.Touch(a.Instance, time.Second+maxAge)
	if p.RecordHello(b, time.Second+3*maxAge/2, maxAge) {
		t.Error("a live process lost its ID")
	}
	p.Disconnected(b.Instance)
	if p.RecordHello(b, time.Second+3*maxAge/2, maxAge) {
		t.Error("another process's disconnect freed the ID")
	}
	p.Disconnected(a.Instance)
	if !p.RecordHello(a, time.Second+maxAge, maxAge) { // a handshake that completes during shutdown
		t.Error("the process was rejected after a disconnect")
	}
	if !p.RecordHello(b, time.Second+3*maxAge/2, maxAge) || p.Address() != "b:1" {
		t.Error("the ID was not freed by a disconnect")
	}
	if !p.RecordHello(a, 2*time.Second, maxAge) {
		t.Error("the ID was not freed by silence")
	}
	p.RecordDial(peerconn.ErrMalformed)
	if p.Address() != "list:1" {
		t.Errorf("%s is retried after a failed dial", p.Address())
	}
	p.RecordDial(nil)
	if p.Address() != "a:1" {
		t.Errorf("dial address = %s", p.Address())
	}
}
