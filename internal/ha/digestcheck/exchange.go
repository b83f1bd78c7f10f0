package digestcheck

import (
	"context"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"time"
)

// Kind is the peer connection kind for digest exchanges.
const Kind = "digest"

// exchange swaps digests with each peer whose digest for the last checkpoint is missing.
func (a *Checker) exchange(ctx context.Context) {
	a.mu.Lock()
	own, ok := a.mu.own.latest()
	a.mu.Unlock()
	if !ok {
		return
	}
	v := a.cfg.Cluster.View()
	for i := range v.Peers {
		p := &v.Peers[i]
		a.mu.Lock()
		_, known := a.mu.others[p.ID].at(own.index)
		a.mu.Unlock()
		if known || !p.Contact || ctx.Err() != nil {
			continue
		}
		if err := a.exchangeWith(ctx, p.ID); err != nil {
			a.cfg.Log.Debug("digest exchange failed", "node", p.ID, "err", err)
		}
	}
	a.compare()
}

func (a *Checker) exchangeWith(ctx context.Context, id string) error {
	ctx, cancel := context.WithTimeout(ctx, a.cfg.Timeout)
	defer cancel()
	conn, err := a.cfg.Cluster.Dial(ctx, id, Kind)
	if err != nil {
		return err
	}
	defer context.AfterFunc(ctx, func() { _ = conn.Close() })() // enforces the timeout
	defer func() { _ = conn.Close() }()
	if err := a.send(conn); err != nil {
		return err
	}
	return a.receive(conn, id)
}

// Serve handles a digest exchange started by a peer.
func (a *Checker) Serve(conn net.Conn, id string) {
	defer time.AfterFunc(a.cfg.Timeout, func() { _ = conn.Close() }).Stop()
	err := a.receive(conn, id)
	if err == nil {
		err = a.send(conn)
		a.compare()
	}
	if err != nil {
		a.cfg.Log.Debug("digest exchange failed", "node", id, "err", err)
	}
}

// format is the version of the protocol. It also covers the digest algorithm, because digests
// computed by different algorithms cannot be compared.
const format = 1

const digestSize = 3 * 8

// send writes the format, the number of digests, and the digests.
func (a *Checker) send(w io.Writer) error {
	a.mu.Lock()
	b := []byte{format, byte(len(a.mu.own))} // the count is at most maxRecent
	for _, d := range a.mu.own {
		for _, word := range []uint64{d.index, d.running, d.computed} {
			b = binary.BigEndian.AppendUint64(b, word)
		}
	}
	a.mu.Unlock()
	_, err := w.Write(b)
	return err
}

func (a *Checker) receive(r io.Reader, id string) error {
	list, err := readDigests(r)
	if err != nil {
		return err
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, d := range list {
		a.mu.others[id] = a.mu.others[id].add(d)
	}
	return nil
}

var errFormat = errors.New("peer runs a release with an incompatible digest format")

func readDigests(r io.Reader) (recent, error) {
	var head [2]byte
	if _, err := io.ReadFull(r, head[:]); err != nil {
		return nil, err
	}
	if head[0] != format || head[1] > maxRecent {
		return nil, errFormat
	}
	var body [maxRecent * digestSize]byte
	data := body[:int(head[1])*digestSize]
	if _, err := io.ReadFull(r, data); err != nil {
		return nil, err
	}
	var list recent
	for ; len(data) > 0; data = data[digestSize:] {
		word := func(i int) uint64 { return binary.BigEndian.Uint64(data[8*i:]) }
		list = list.add(digests{index: word(0), running: word(1), computed: word(2)})
	}
	return list, nil
}
