package cluster

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"time"
)

// Every connection between nodes begins with a handshake. Both sides prove that they know the
// secret, over everything that both have said:
//
//	dialer   -> hello, with a nonce
//	acceptor -> hello, with a nonce
//	dialer   -> HMAC(key, "dialer" ‖ both hellos)
//	acceptor -> verdict, HMAC(key, "acceptor" ‖ both hellos ‖ verdict)
//
// The labels distinguish the directions, so that a proof cannot be sent back to its author. Because
// of the ids in the hellos a proof is of no use between other nodes, and because of the nonces it
// cannot be used twice. The dialer proves first, so a dialer without the secret gets nothing from
// which to guess it. While the secret changes the acceptor takes proofs by either, and answers with
// the same one. Bytes after the handshake carry no proof, and only TLS below encrypts them.

const (
	handshakeVersion = 2
	handshakeTimeout = 2 * time.Second
	nonceSize        = 32
	anyNode          = "-" // any node that answers at an address; only to ask about membership
	maxKind          = 16
	maxCluster       = 64
)

var magic = []byte("HFN")

// hello is what each side says of itself.
type hello struct {
	kind     string // what the connection is for; the acceptor repeats it
	from, to string // node ids; to may be anyNode
	cluster  string // "" if the node belongs to none
	announce string // where the sender is reached
	election time.Duration
	instance [16]byte // drawn by each process, to distinguish two with one id
	nonce    [nonceSize]byte
	gossip   []byte // see Gossip

	key []byte // that both sides have proved; not sent
}

func (h *hello) encode() []byte {
	b := append(make([]byte, 0, 512), magic...)
	b = append(b, handshakeVersion)
	for _, s := range []string{h.kind, h.from, h.to, h.cluster, h.announce} {
		b = appendText(b, s)
	}
	b = binary.BigEndian.AppendUint32(b, uint32(h.election.Milliseconds())) // bounded by check
	b = append(b, h.instance[:]...)
	b = append(b, h.nonce[:]...)
	b = binary.BigEndian.AppendUint16(b, uint16(len(h.gossip))) // bounded by maxFrame
	return append(b, h.gossip...)
}

var errVersion = errors.New("the other node speaks another version of the node protocol")

func parseHello(b []byte) (hello, error) {
	f := fields{rest: b}
	if string(f.take(len(magic))) != string(magic) {
		return hello{}, errors.New("this is no node of a cluster")
	}
	if f.byte() != handshakeVersion {
		return hello{}, errVersion
	}
	h := hello{kind: f.text(), from: f.text(), to: f.text(), cluster: f.text(), announce: f.text()}
	h.election = time.Duration(f.uint32()) * time.Millisecond
	copy(h.instance[:], f.take(len(h.instance)))
	copy(h.nonce[:], f.take(len(h.nonce)))
	h.gossip = append(h.gossip, f.take(min(int(f.uint16()), maxFrame))...)
	if !f.done() || len(h.kind) > maxKind || !validID(h.from) || !validID(h.to) || len(h.cluster) > maxCluster {
		return hello{}, errFrame
	}
	return h, nil
}

// verdict is the acceptor's answer.
type verdict byte

const (
	accepted verdict = iota + 1
	badSecret
	wrongCluster  // both belong to clusters, and not to the same
	unformed      // one belongs to none, and the connection is not for forming
	ownID         // the dialer has the acceptor's id
	wrongNode     // the acceptor is not the node the dialer wants
	unknownNode   // the acceptor does not know the dialer's id
	duplicate     // another process with the dialer's id is alive
	unknownKind   // the acceptor does not serve such connections
	notServingYet // it will, but raft has not started
)

var verdicts = map[verdict]string{
	badSecret:     "the cluster secrets differ: all nodes need the same cluster-secret, or the same masterauth if that is not set",
	wrongCluster:  "the nodes belong to different clusters",
	unformed:      "one of the nodes does not belong to a cluster yet",
	ownID:         "the other node has the same id: give one of them another node-id",
	wrongNode:     "another node answers at this address",
	unknownNode:   "this node is not among the nodes the other one knows",
	duplicate:     "another process with this node's id is alive",
	unknownKind:   "the other node does not serve this kind of connection",
	notServingYet: "the other node is not serving yet",
}

// refusal is a verdict other than accepted, as an error of the dialer.
type refusal struct {
	verdict verdict
	proved  bool   // it comes from a node that knows the secret
	cluster string // the acceptor's
}

// passes reports whether the reason passes by itself.
func (r *refusal) passes() bool { return r.verdict == notServingYet || r.verdict == unformed }

func (r *refusal) Error() string {
	if text, ok := verdicts[r.verdict]; ok {
		return text
	}
	return fmt.Sprintf("refused with code %d", r.verdict)
}

func key(secret string) []byte {
	sum := sha256.Sum256([]byte("holdfast node secret\x00" + secret))
	return sum[:]
}

// transcript is what both sides have said in their hellos.
func transcript(dialer, acceptor []byte) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(len(dialer))) // a frame
	b = append(b, dialer...)
	return append(b, acceptor...)
}

// proof is the HMAC of one side, which the label names.
func proof(key []byte, label string, parts ...[]byte) []byte {
	mac := hmac.New(sha256.New, key)
	mac.Write(appendText(nil, label))
	for _, p := range parts {
		mac.Write(p)
	}
	return mac.Sum(nil)
}

const (
	labelDialer   = "holdfast dialer"
	labelAcceptor = "holdfast acceptor"
)

// limit closes conn after handshakeTimeout, unless the returned function is called before. That
// function reports whether it was.
func limit(conn net.Conn) (inTime func() bool) {
	return time.AfterFunc(handshakeTimeout, func() { closeConn(conn) }).Stop
}

// inTime ends what limit has begun. If the time was over, that is the error.
func inTime(stop func() bool, err *error) {
	if !stop() && *err == nil {
		*err = errors.New("the handshake took too long")
	}
}

func readHello(conn net.Conn) (frame []byte, h hello, err error) {
	if frame, err = readFrame(conn, make([]byte, maxFrame)); err == nil {
		h, err = parseHello(frame)
	}
	return frame, h, err
}

// shakeOut is the dialer's side. own has no nonce. It returns what the other node has said of
// itself and proved. After an error the connection is of no use.
func shakeOut(conn net.Conn, key []byte, own hello) (peer hello, err error) {
	defer inTime(limit(conn), &err)
	rand.Read(own.nonce[:])
	said := own.encode()
	if err := writeFrame(conn, said); err != nil {
		return hello{}, err
	}
	heard, peer, err := readHello(conn)
	if err != nil {
		return hello{}, err
	}
	if peer.from != own.to && own.to != anyNode || peer.to != own.from || peer.kind != own.kind {
		return hello{}, &refusal{verdict: wrongNode}
	}
	script := transcript(said, heard)
	if err := writeFrame(conn, proof(key, labelDialer, script)); err != nil {
		return hello{}, err
	}
	answer, err := readFrame(conn, make([]byte, 1+sha256.Size))
	if err != nil {
		return hello{}, err
	}
	proved := hmac.Equal(answer[1:], proof(key, labelAcceptor, script, answer[:1]))
	switch v := verdict(answer[0]); {
	case v != accepted:
		return hello{}, &refusal{verdict: v, proved: proved, cluster: peer.cluster}
	case !proved:
		return hello{}, &refusal{verdict: badSecret}
	}
	peer.key = key
	return peer, nil
}

// shakeIn is the acceptor's side, which accepts several keys. own has no nonce, kind and to. judge
// decides about a dialer that has proved one of the keys. If the dialer is refused the error is a
// *refusal, and what the dialer has said of itself is returned too.
func shakeIn(conn net.Conn, keys [][]byte, own hello, judge func(hello) verdict) (peer hello, err error) {
	defer inTime(limit(conn), &err)
	heard, peer, err := readHello(conn)
	if err != nil {
		return hello{}, err
	}
	rand.Read(own.nonce[:])
	own.kind, own.to = peer.kind, peer.from
	said := own.encode()
	if err := writeFrame(conn, said); err != nil {
		return hello{}, err
	}
	script := transcript(heard, said)
	claim, err := readFrame(conn, make([]byte, sha256.Size))
	if err != nil {
		return hello{}, err
	}
	for _, k := range keys { // all, so that the time does not say which
		if hmac.Equal(claim, proof(k, labelDialer, script)) {
			peer.key = k
		}
	}
	if peer.key == nil {
		_ = writeFrame(conn, append([]byte{byte(badSecret)}, make([]byte, sha256.Size)...)) // a courtesy
		return peer, &refusal{verdict: badSecret}
	}
	v := judge(peer)
	answer := append([]byte{byte(v)}, proof(peer.key, labelAcceptor, script, []byte{byte(v)})...)
	if err := writeFrame(conn, answer); err != nil {
		return peer, err
	}
	if v != accepted {
		return peer, &refusal{verdict: v, proved: true, cluster: peer.cluster}
	}
	return peer, nil
}
