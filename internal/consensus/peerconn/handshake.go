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
	"strings"
	"time"
)

// Every connection starts with a handshake in which both sides prove knowledge of the cluster
// secret:
//
//	dialer   -> hello, with a nonce
//	acceptor -> hello, with a nonce
//	dialer   -> HMAC(key, "dialer" ‖ both hellos)
//	acceptor -> verdict, HMAC(key, "acceptor" ‖ both hellos ‖ verdict)
//
// The labels prevent reflection, the node IDs in the hellos prevent reuse between other nodes, and
// the nonces prevent replay. The dialer sends its proof first, so an unauthenticated dialer learns
// nothing from which to guess the secret. During a rotation the acceptor accepts either secret and
// responds with the same one. Data after the handshake is neither authenticated nor encrypted
// unless TLS is enabled.

const (
	// HandshakeTimeout is the time limit for the handshake, and for each I/O call in Conn.Respond.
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

// Hello is the first message that each side sends in the handshake.
type Hello struct {
	Kind            string // purpose of the connection; echoed by the acceptor
	From, To        string // node IDs; To may be AnyNode
	Cluster         string // cluster ID; "" if the sender has none
	Addr            string // the sender's advertised address
	ElectionTimeout time.Duration
	Instance        [16]byte // random; distinguishes processes with the same node ID
	ReadReplica     bool     // the sender never becomes a voter
	nonce           [nonceSize]byte
	Gossip          []byte // opaque application state

	key []byte // the key that authenticated both sides; not sent
}

func (h *Hello) encode() []byte {
	b := append(make([]byte, 0, 512), magic...)
	b = append(b, handshakeVersion)
	for _, s := range []string{h.Kind, h.From, h.To, h.Cluster, h.Addr} {
		b = AppendString(b, s)
	}
	// Config validation ensures that the timeout fits in 32 bits.
	b = binary.BigEndian.AppendUint32(b, uint32(h.ElectionTimeout.Milliseconds()))
	b = append(b, h.Instance[:]...)
	var readReplica byte
	if h.ReadReplica {
		readReplica = 1
	}
	b = append(b, readReplica)
	b = append(b, h.nonce[:]...)
	b = binary.BigEndian.AppendUint16(b, uint16(len(h.Gossip))) // bounded by MaxFrame
	return append(b, h.Gossip...)
}

var errVersion = errors.New("the remote node uses a different peer protocol version")

func parseHello(b []byte) (Hello, error) {
	f := Decoder{rest: b}
	if string(f.take(len(magic))) != string(magic) {
		return Hello{}, errors.New("the remote side is not a Holdfast node")
	}
	if f.Byte() != handshakeVersion {
		return Hello{}, errVersion
	}
	h := Hello{Kind: f.Str(), From: f.Str(), To: f.Str(), Cluster: f.Str(), Addr: f.Str()}
	h.ElectionTimeout = time.Duration(f.Uint32()) * time.Millisecond
	copy(h.Instance[:], f.take(len(h.Instance)))
	readReplica := f.Byte()
	h.ReadReplica = readReplica == 1
	copy(h.nonce[:], f.take(len(h.nonce)))
	h.Gossip = append(h.Gossip, f.take(min(int(f.Uint16()), MaxFrame))...)
	if !f.Done() || readReplica > 1 || len(h.Kind) > maxKind || !ValidID(h.From) || !ValidID(h.To) || len(h.Cluster) > MaxClusterID {
		return Hello{}, ErrMalformed
	}
	return h, nil
}

// Verdict is the acceptor's decision about a connection.
type Verdict byte

// The verdicts. Their values are part of the wire protocol.
const (
	Accepted Verdict = iota + 1
	BadSecret
	WrongCluster // the nodes belong to different clusters
	NoCluster    // one node has no cluster, and the connection kind requires one
	SameID       // the dialer has the acceptor's ID
	WrongNode    // the acceptor is not the node that was dialed
	UnknownNode  // the acceptor does not know the dialer's ID
	Duplicate    // another process with the dialer's ID is running
	UnknownKind  // the acceptor has no handler for the connection kind
	NotReady     // Raft has not started on the acceptor
)

var verdictMessages = map[Verdict]string{
	BadSecret:    "the cluster secrets differ: all nodes need the same cluster-secret, or the same masterauth if cluster-secret is not set",
	WrongCluster: "the nodes belong to different clusters",
	NoCluster:    "one of the nodes does not belong to a cluster yet",
	SameID:       "both nodes have the same ID: set a different node-id on one of them",
	WrongNode:    "a different node is listening at this address",
	UnknownNode:  "the dialing node is not a known member",
	Duplicate:    "another process with this node's ID is running",
	UnknownKind:  "unsupported connection kind",
	NotReady:     "the remote node is not ready yet",
}

// RejectedError reports a verdict other than Accepted.
type RejectedError struct {
	Verdict         Verdict
	Authenticated   bool          // the remote node proved that it knows the secret
	Cluster         string        // the remote node's cluster ID
	ElectionTimeout time.Duration // the remote node's election timeout
}

// Transient reports whether the cause is expected to resolve without intervention.
func (r *RejectedError) Transient() bool {
	return r.Verdict == NotReady || r.Verdict == NoCluster
}

// Error describes the verdict.
func (r *RejectedError) Error() string {
	if text, ok := verdictMessages[r.Verdict]; ok {
		return text
	}
	return fmt.Sprintf("rejected with code %d", r.Verdict)
}

// AuthenticatedWith reports whether the handshake that produced h used the given cluster secret.
func (h *Hello) AuthenticatedWith(secret []byte) bool {
	return hmac.Equal(h.key, DeriveKey(string(secret)))
}

// DeriveKey returns the handshake key for a cluster secret.
func DeriveKey(secret string) []byte {
	sum := sha256.Sum256([]byte("holdfast node secret\x00" + secret))
	return sum[:]
}

// transcript returns an unambiguous concatenation of both hellos.
func transcript(dialer, acceptor []byte) []byte {
	b := binary.BigEndian.AppendUint32(nil, uint32(len(dialer))) // at most MaxFrame
	b = append(b, dialer...)
	return append(b, acceptor...)
}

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

// startTimeout closes conn after HandshakeTimeout unless the returned function is called first.
// That function reports whether it was called in time.
func startTimeout(conn net.Conn) (stop func() bool) {
	return time.AfterFunc(HandshakeTimeout, func() { closeConn(conn) }).Stop
}

func stopTimeout(stop func() bool, err *error) {
	if !stop() && *err == nil {
		*err = errors.New("handshake timed out")
	}
}

func readHello(conn net.Conn) (frame []byte, h Hello, err error) {
	if frame, err = readFrame(conn, make([]byte, MaxFrame)); err == nil {
		h, err = parseHello(frame)
	}
	return frame, h, err
}

// dialHandshake performs the dialer's side of the handshake and returns the acceptor's
// authenticated hello. It generates the local nonce. After an error the connection is unusable.
func dialHandshake(conn net.Conn, key []byte, local Hello) (peer Hello, err error) {
	defer stopTimeout(startTimeout(conn), &err)
	rand.Read(local.nonce[:])
	sent := local.encode()
	if err := writeFrame(conn, sent); err != nil {
		return Hello{}, err
	}
	received, peer, err := readHello(conn)
	if err != nil {
		return Hello{}, err
	}
	if peer.From != local.To && local.To != AnyNode || peer.To != local.From || peer.Kind != local.Kind {
		return Hello{}, &RejectedError{Verdict: WrongNode}
	}
	hellos := transcript(sent, received)
	if err := writeFrame(conn, proof(key, labelDialer, hellos)); err != nil {
		return Hello{}, err
	}
	response, err := readFrame(conn, make([]byte, 1+sha256.Size))
	if err != nil {
		return Hello{}, err
	}
	authenticated := hmac.Equal(response[1:], proof(key, labelAcceptor, hellos, response[:1]))
	switch v := Verdict(response[0]); {
	case v != Accepted:
		return Hello{}, &RejectedError{Verdict: v, Authenticated: authenticated, Cluster: peer.Cluster, ElectionTimeout: peer.ElectionTimeout}
	case !authenticated:
		return Hello{}, &RejectedError{Verdict: BadSecret}
	}
	peer.key = key
	return peer, nil
}

// acceptHandshake performs the acceptor's side of the handshake. It fills in the local hello's
// nonce, Kind and To fields. If the dialer proves that it knows one of the keys, the admit callback
// decides the verdict. If the dialer is rejected, acceptHandshake returns the dialer's hello
// together with a *RejectedError.
func acceptHandshake(conn net.Conn, keys [][]byte, local Hello, admit func(Hello) Verdict) (peer Hello, err error) {
	defer stopTimeout(startTimeout(conn), &err)
	received, peer, err := readHello(conn)
	if err != nil {
		return Hello{}, err
	}
	rand.Read(local.nonce[:])
	local.Kind, local.To = peer.Kind, peer.From
	sent := local.encode()
	if err := writeFrame(conn, sent); err != nil {
		return Hello{}, err
	}
	hellos := transcript(received, sent)
	dialerProof, err := readFrame(conn, make([]byte, sha256.Size))
	if err != nil {
		return Hello{}, err
	}
	for _, k := range keys { // no early exit, so that timing does not reveal the key
		if hmac.Equal(dialerProof, proof(k, labelDialer, hellos)) {
			peer.key = k
		}
	}
	if peer.key == nil {
		// The dialer is rejected whether or not this write succeeds.
		_ = writeFrame(conn, append([]byte{byte(BadSecret)}, make([]byte, sha256.Size)...))
		return peer, &RejectedError{Verdict: BadSecret}
	}
	v := admit(peer)
	response := append([]byte{byte(v)}, proof(peer.key, labelAcceptor, hellos, []byte{byte(v)})...)
	if err := writeFrame(conn, response); err != nil {
		return peer, err
	}
	if v != Accepted {
		return peer, &RejectedError{Verdict: v, Authenticated: true, Cluster: peer.Cluster}
	}
	return peer, nil
}

// Fingerprint returns an identifier for a secret without revealing the secret.
func Fingerprint(secret []byte) string {
	return hex.EncodeToString(proof(DeriveKey(string(secret)), "holdfast name of a secret")[:8])
}

// ValidID reports whether id consists of 1 to MaxNodeID letters, digits and the characters "._-".
func ValidID(id string) bool {
	const allowed = "abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"
	return id != "" && len(id) <= MaxNodeID && strings.Trim(id, allowed) == ""
}

// MaxAddr is the maximum length of a node's address in bytes.
const MaxAddr = 255

// ValidAddr reports whether addr is in host:port format and at most MaxAddr bytes long.
func ValidAddr(addr string) bool {
	host, port, err := net.SplitHostPort(addr)
	return err == nil && host != "" && port != "" && len(addr) <= MaxAddr
}
