package peerconn

import (
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"encoding/hex"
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
	// HandshakeTimeout limits the handshake, and each network operation of Conn.Respond.
	HandshakeTimeout = 2 * time.Second
	// AnyNode is the node ID that matches whichever node listens at the dialed address.
	AnyNode = "-"
	// MaxNodeID is the maximum length of a node ID.
	MaxNodeID = 64
	// MaxClusterID is the maximum length of a cluster ID.
	MaxClusterID = 64

	handshakeVersion = 2
	nonceSize        = 32
	maxKind          = 16
)

var magic = []byte("HFN")

// Hello is what each side says of itself.
type Hello struct {
	Kind            string // what the connection is for; the acceptor repeats it
	From, To        string // node ids; to may be AnyNode
	Cluster         string // "" if the node belongs to none
	Addr            string // where the sender is reached
	ElectionTimeout time.Duration
	Instance        [16]byte // drawn by each process, to distinguish two with one id
	nonce           [nonceSize]byte
	Gossip          []byte // see Gossip

	key []byte // that both sides have proved; not sent
}

func (h *Hello) encode() []byte {
	b := append(make([]byte, 0, 512), magic...)
	b = append(b, handshakeVersion)
	for _, s := range []string{h.Kind, h.From, h.To, h.Cluster, h.Addr} {
		b = AppendString(b, s)
	}
	b = binary.BigEndian.AppendUint32(b, uint32(h.ElectionTimeout.Milliseconds())) // bounded by check
	b = append(b, h.Instance[:]...)
	b = append(b, h.nonce[:]...)
	b = binary.BigEndian.AppendUint16(b, uint16(len(h.Gossip))) // bounded by MaxFrame
	return append(b, h.Gossip...)
}

var errVersion = errors.New("the other node speaks another version of the node protocol")

func parseHello(b []byte) (Hello, error) {
	f := Decoder{rest: b}
	if string(f.take(len(magic))) != string(magic) {
		return Hello{}, errors.New("this is no node of a cluster")
	}
	if f.Byte() != handshakeVersion {
		return Hello{}, errVersion
	}
	h := Hello{Kind: f.Str(), From: f.Str(), To: f.Str(), Cluster: f.Str(), Addr: f.Str()}
	h.ElectionTimeout = time.Duration(f.Uint32()) * time.Millisecond
	copy(h.Instance[:], f.take(len(h.Instance)))
	copy(h.nonce[:], f.take(len(h.nonce)))
	h.Gossip = append(h.Gossip, f.take(min(int(f.Uint16()), MaxFrame))...)
	if !f.Done() || len(h.Kind) > maxKind || !ValidID(h.From) || !ValidID(h.To) || len(h.Cluster) > MaxClusterID {
		return Hello{}, ErrMalformed
	}
	return h, nil
}

// Verdict is the acceptor's answer.
type Verdict byte

// The verdicts. Their values are part of the wire protocol.
const (
	Accepted Verdict = iota + 1
	BadSecret
	WrongCluster // both belong to clusters, and not to the same
	NoCluster    // one belongs to none, and the connection is not for forming
	SameID       // the dialer has the acceptor's id
	WrongNode    // the acceptor is not the node the dialer wants
	UnknownNode  // the acceptor does not know the dialer's id
	Duplicate    // another process with the dialer's id is alive
	UnknownKind  // the acceptor does not serve such connections
	NotReady     // it will, but raft has not started
)

var verdicts = map[Verdict]string{
	BadSecret:    "the cluster secrets differ: all nodes need the same cluster-secret, or the same masterauth if that is not set",
	WrongCluster: "the nodes belong to different clusters",
	NoCluster:    "one of the nodes does not belong to a cluster yet",
	SameID:       "the other node has the same id: give one of them another node-id",
	WrongNode:    "another node answers at this address",
	UnknownNode:  "this node is not among the nodes the other one knows",
	Duplicate:    "another process with this node's id is alive",
	UnknownKind:  "the other node does not serve this kind of connection",
	NotReady:     "the other node is not serving yet",
}

// RejectedError is a verdict other than accepted, as an error of the dialer.
type RejectedError struct {
	Verdict       Verdict
	Authenticated bool   // it comes from a node that knows the secret
	Cluster       string // the acceptor's
}

// Transient reports whether the reason passes by itself.
func (r *RejectedError) Transient() bool {
	return r.Verdict == NotReady || r.Verdict == NoCluster
}

// Error describes the verdict.
func (r *RejectedError) Error() string {
	if text, ok := verdicts[r.Verdict]; ok {
		return text
	}
	return fmt.Sprintf("rejected with code %d", r.Verdict)
}

// DeriveKey returns the handshake key for a cluster secret.
func DeriveKey(secret string) []byte {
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
	mac.Write(AppendString(nil, label))
	for _, p := range parts {
		mac.Write(p)
	}
	return mac.Sum(nil)
}

const (
	labelDialer   = "holdfast dialer"
	labelAcceptor = "holdfast acceptor"
)

// limit closes conn after HandshakeTimeout, unless the returned function is called before. That
// function reports whether it was.
func limit(conn net.Conn) (inTime func() bool) {
	return time.AfterFunc(HandshakeTimeout, func() { closeConn(conn) }).Stop
}

// inTime ends what limit has begun. If the time was over, that is the error.
func inTime(stop func() bool, err *error) {
	if !stop() && *err == nil {
		*err = errors.New("the handshake took too long")
	}
}

func readHello(conn net.Conn) (frame []byte, h Hello, err error) {
	if frame, err = readFrame(conn, make([]byte, MaxFrame)); err == nil {
		h, err = parseHello(frame)
	}
	return frame, h, err
}

// shakeOut is the dialer's side. own has no nonce. It returns what the other node has said of
// itself and proved. After an error the connection is of no use.
func shakeOut(conn net.Conn, key []byte, own Hello) (peer Hello, err error) {
	defer inTime(limit(conn), &err)
	rand.Read(own.nonce[:])
	said := own.encode()
	if err := writeFrame(conn, said); err != nil {
		return Hello{}, err
	}
	heard, peer, err := readHello(conn)
	if err != nil {
		return Hello{}, err
	}
	if peer.From != own.To && own.To != AnyNode || peer.To != own.From || peer.Kind != own.Kind {
		return Hello{}, &RejectedError{Verdict: WrongNode}
	}
	script := transcript(said, heard)
	if err := writeFrame(conn, proof(key, labelDialer, script)); err != nil {
		return Hello{}, err
	}
	answer, err := readFrame(conn, make([]byte, 1+sha256.Size))
	if err != nil {
		return Hello{}, err
	}
	proved := hmac.Equal(answer[1:], proof(key, labelAcceptor, script, answer[:1]))
	switch v := Verdict(answer[0]); {
	case v != Accepted:
		return Hello{}, &RejectedError{Verdict: v, Authenticated: proved, Cluster: peer.Cluster}
	case !proved:
		return Hello{}, &RejectedError{Verdict: BadSecret}
	}
	peer.key = key
	return peer, nil
}

// shakeIn is the acceptor's side, which accepts several keys. own has no nonce, kind and to. judge
// decides about a dialer that has proved one of the keys. If the dialer is refused the error is a
// *refusal, and what the dialer has said of itself is returned too.
func shakeIn(conn net.Conn, keys [][]byte, own Hello, judge func(Hello) Verdict) (peer Hello, err error) {
	defer inTime(limit(conn), &err)
	heard, peer, err := readHello(conn)
	if err != nil {
		return Hello{}, err
	}
	rand.Read(own.nonce[:])
	own.Kind, own.To = peer.Kind, peer.From
	said := own.encode()
	if err := writeFrame(conn, said); err != nil {
		return Hello{}, err
	}
	script := transcript(heard, said)
	claim, err := readFrame(conn, make([]byte, sha256.Size))
	if err != nil {
		return Hello{}, err
	}
	for _, k := range keys { // all, so that the time does not say which
		if hmac.Equal(claim, proof(k, labelDialer, script)) {
			peer.key = k
		}
	}
	if peer.key == nil {
		_ = writeFrame(conn, append([]byte{byte(BadSecret)}, make([]byte, sha256.Size)...)) // a courtesy
		return peer, &RejectedError{Verdict: BadSecret}
	}
	v := judge(peer)
	answer := append([]byte{byte(v)}, proof(peer.key, labelAcceptor, script, []byte{byte(v)})...)
	if err := writeFrame(conn, answer); err != nil {
		return peer, err
	}
	if v != Accepted {
		return peer, &RejectedError{Verdict: v, Authenticated: true, Cluster: peer.Cluster}
	}
	return peer, nil
}

// Fingerprint names a secret without telling it to those who do not know it.
func Fingerprint(secret []byte) string {
	return hex.EncodeToString(proof(DeriveKey(string(secret)), "holdfast name of a secret")[:8])
}

// ValidID reports whether id consists of 1 to MaxNodeID letters, digits and the characters "._-".
func ValidID(id string) bool {
	if id == "" || len(id) > MaxNodeID {
		return false
	}
	for _, r := range id {
		if (r < 'a' || r > 'z') && (r < 'A' || r > 'Z') && (r < '0' || r > '9') && r != '.' && r != '_' && r != '-' {
			return false
		}
	}
	return true
}
