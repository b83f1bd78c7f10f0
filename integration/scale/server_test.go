package scale_test

import (
	"bufio"
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"io"
	"net"
	"slices"
	"strconv"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/holdfast/holdfast/internal/testkit"
)

// hangTimeout is how long one exchange may take on a busy machine.
const hangTimeout = 5 * time.Minute

// server is Redis or Holdfast with a dataset.
type server struct {
	addr    string
	data    *dataset
	loaded  int  // size of the data that the server holds
	spoiled bool // the data must be loaded again
	changed bool // a trial has changed a few elements
}

func newServer(d *dataset, addr string) *server { return &server{addr: addr, data: d, spoiled: true} }

// run runs a trial at size n on the servers, of which the first is Redis, and returns the replies.
func run(t *testing.T, tr *trial, n int, servers ...*server) []replies {
	t.Helper()
	onEach := func(f func(i int, s *server) error) {
		errs := make([]error, len(servers))
		var wg sync.WaitGroup
		for i, s := range servers {
			wg.Go(func() { errs[i] = f(i, s) })
		}
		if wg.Wait(); errors.Join(errs...) != nil {
			t.Fatalf("%s at size %d: %v", tr.text, n, errors.Join(errs...))
		}
	}
	onEach(func(_ int, s *server) error {
		s.spoiled = s.spoiled || s.changed && tr.multi // its calls may need every element
		return s.load(tr.dataSize(n))
	})
	r, fill := tr.request(n, servers[0].dump(t, tr))
	var clock []byte
	if len(servers) == 1 {
		clock = encode("INFO cpu")
	}
	input := slices.Concat(clock, r.encoded, clock)
	if tr.multi {
		input = slices.Concat(encode("MULTI"), input, encode("EXEC"))
	}
	all := make([]replies, len(servers))
	onEach(func(i int, s *server) (err error) {
		all[i], err = s.try(tr, input)
		all[i].fill = fill
		return err
	})
	return all
}

// dump returns the value of $dump.
func (s *server) dump(t *testing.T, tr *trial) string {
	t.Helper()
	switch tr.spec.FullName() {
	case "restore":
		return string(testkit.MustDial(t, s.addr).MustDo(t, "DUMP", "k").Text)
	case "function|restore":
		return string(testkit.MustDial(t, s.addr).MustDo(t, "FUNCTION", "DUMP").Text)
	}
	return ""
}

// try sends the input of a trial, and keeps it from affecting later trials.
func (s *server) try(tr *trial, input []byte) (replies, error) {
	if !tr.spoils() || !s.data.single {
		s.spoiled, s.changed = tr.spoils(), s.changed || tr.spec.Do.Logged()
		return s.exchange(input)
	}
	if err := s.do(encode("COPY k saved")); err != nil {
		return replies{}, err
	}
	r, err := s.exchange(input)
	return r, cmp.Or(err, s.do(encode("RENAME saved k", "DEL dst")))
}

// load makes the server hold its dataset at the given size.
func (s *server) load(size int) error {
	const chunk = 10_000
	var r request
	if s.spoiled || size < s.loaded {
		if err := s.reset(); err != nil {
			return err
		}
		for _, p := range s.data.setup {
			r.add(p, &values{})
		}
	}
	for s.loaded < size {
		v := values{first: s.loaded + 1, count: min(chunk, size-s.loaded)}
		v.n, s.loaded = v.count, s.loaded+v.count
		for _, p := range s.data.fill {
			if p.has("$count", "$bytes") {
				r.add(p, &v)
				continue
			}
			for one := (values{first: v.first, count: 1}); one.first <= s.loaded; one.first++ {
				r.add(p, &one)
			}
		}
	}
	return s.do(r.encoded)
}

// reset removes all keys, functions and users.
func (s *server) reset() error {
	c, err := testkit.Dial(s.addr, hangTimeout)
	if err != nil {
		return err
	}
	defer c.Close()
	users, err := c.Do("ACL", "USERS")
	deleteUsers := slices.DeleteFunc(users.Strings(), func(name string) bool { return name == "default" })
	s.loaded, s.spoiled, s.changed = 0, false, false
	return cmp.Or(err, s.do(testkit.AppendCommand(
		encode("FLUSHALL", "FUNCTION FLUSH", "SCRIPT FLUSH"), append([]string{"ACL", "DELUSER", "nobody"}, deleteUsers...)...)))
}

func encode(commands ...string) []byte {
	var r request
	for _, text := range commands {
		r.add(parseTemplate(text), &values{})
	}
	return r.encoded
}

// do sends commands that must succeed.
func (s *server) do(input []byte) error {
	r, err := s.exchange(input)
	if err == nil && r.firstError != "" {
		err = fmt.Errorf("preparing the data: %s", r.firstError)
	}
	return err
}

const endMarker = "end-of-replies"

// exchange sends commands on a new connection and reads all replies. It uses RESP3, in which a
// subscriber may send any command.
func (s *server) exchange(input []byte) (r replies, err error) {
	conn, err := (&net.Dialer{Timeout: hangTimeout}).DialContext(context.Background(), "tcp", s.addr)
	if err != nil {
		return r, err
	}
	started := time.Now()
	var sending sync.WaitGroup
	defer sending.Wait()
	defer conn.Close()
	_ = conn.SetDeadline(started.Add(hangTimeout))
	sending.Go(func() { // reading reports a broken connection
		_, _ = (&net.Buffers{encode("HELLO 3"), input, encode("ECHO " + endMarker)}).WriteTo(conn)
	})
	r.in = bufio.NewReaderSize(conn, 1<<20)
	if _, err = r.read(); err != nil { // the reply to HELLO
		return r, err
	}
	r = replies{in: r.in}
	for err == nil && string(r.text) != endMarker {
		var h uint64
		h, err = r.read()
		r.digests[unordered] = mix(r.digests[unordered], h)
	}
	r.elapsed = time.Since(started).Round(time.Millisecond)
	if errors.Is(err, io.EOF) || errors.Is(err, syscall.ECONNRESET) {
		r.firstError, err = cmp.Or(r.firstError, "connection closed"), nil
	}
	return r, err
}

// comparison specifies which properties of two replies must be equal.
type comparison int

const (
	exact     comparison = iota
	unordered            // the elements of each aggregate, in any order
	shape                // the types of all values and the lengths of the aggregates
	success              // only the absence of errors
)

var comparisons = map[string]comparison{"unordered": unordered, "shape": shape, "success": success}

// replies summarizes the replies to a request, which may be too large to keep.
type replies struct {
	digests    [success + 1]uint64
	values     int
	firstError string
	elapsed    time.Duration
	cpu        time.Duration // between the first and the last reply to INFO
	fill       float64       // the fraction of the size limit that the request used

	in       *bufio.Reader
	text     []byte // of the last value
	firstCPU time.Duration
}

var seed = maphash.MakeSeed()

func mix(a, b uint64) uint64 { return maphash.Comparable(seed, [2]uint64{a, b}) }

// read reads one value, and returns a hash of it that ignores the order of elements.
func (r *replies) read() (hash uint64, err error) {
	line, err := r.in.ReadSlice('\n')
	if err != nil {
		return 0, err
	}
	kind, elements := line[0], 0
	r.values++
	r.text = append(r.text[:0], line[1:len(line)-2]...)
	switch kind {
	case '-':
		r.firstError = cmp.Or(r.firstError, string(r.text))
	case '$', '=':
		err = r.readString(kind)
	case '%', '*', '~', '>':
		if elements, err = strconv.Atoi(string(r.text)); kind == '%' {
			elements *= 2
		}
	}
	hash = maphash.Bytes(seed, r.text) + uint64(kind)
	r.digests[exact] = mix(r.digests[exact], hash)
	r.digests[shape] = mix(r.digests[shape], uint64(elements)<<8|uint64(kind))
	for i := 0; i < elements && err == nil; i++ {
		var element uint64
		element, err = r.read()
		hash += element
	}
	return mix(hash, 0), err
}

// readString replaces the length in r.text with the string that follows it.
func (r *replies) readString(kind byte) error {
	n, err := strconv.Atoi(string(r.text))
	if err != nil {
		return err
	}
	r.text = slices.Grow(r.text[:0], n+2)[:n+2]
	_, err = io.ReadFull(r.in, r.text)
	if r.text = r.text[:n]; kind == '=' && bytes.HasPrefix(r.text, []byte("txt:# CPU")) {
		info := testkit.ParseInfo(string(r.text))
		user, _ := time.ParseDuration(info["used_cpu_user_main_thread"] + "s")
		system, _ := time.ParseDuration(info["used_cpu_sys_main_thread"] + "s")
		r.firstCPU = cmp.Or(r.firstCPU, user+system)
		r.cpu = user + system - r.firstCPU
	}
	return err
}
