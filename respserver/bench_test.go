package respserver_test

import (
	"io"
	"net"
	"strings"
	"testing"

	"github.com/holdfast/holdfast/internal/testkit"
)

// BenchmarkPipelinedReads measures the socket-to-socket cost of a GET in a long pipeline.
func BenchmarkPipelinedReads(b *testing.B) {
	const together = 48
	w := startFullStack(b)
	conn, err := net.Dial("tcp", w.addr)
	if err != nil {
		b.Fatal(err)
	}
	defer conn.Close()
	value := strings.Repeat("v", 64)
	reply := make([]byte, together*len("$64\r\n"+value+"\r\n"))
	fn := func(request []byte, reply []byte) {
		if _, err := conn.Write(request); err != nil {
			b.Fatal(err)
		}
		if _, err := io.ReadFull(conn, reply); err != nil {
			b.Fatal(err)
		}
	}
	fn(testkit.AppendCommand(nil, "SET", "key", value), reply[:len("+OK\r\n")])
	var pipeline []byte
	for range together {
		pipeline = testkit.AppendCommand(pipeline, "GET", "key")
	}
	for b.Loop() {
		fn(pipeline, reply)
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N*together), "ns/GET")
}
