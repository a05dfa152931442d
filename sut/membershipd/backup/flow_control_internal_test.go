package backup

import (
	"fmt"
	"math/rand/v2"
	"net"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/unibus/unibus/sut/membershipd/control"
	"github.com/unibus/unibus/sut/membershipd/internal/servertest"
)

// line is a link to a server, with a large buffer in each direction.
type line struct {
	to      nats.InProcessConnProvider
	perByte time.Duration
	delay   time.Duration // one way
}

func (l line) InProcessConn() (net.Conn, error) {
	client, near := net.Pipe()
	far := sure(l.to.InProcessConn())
	go l.carry(far, near)
	go l.carry(near, far)
	return client, nil
}

func (l line) carry(to, from net.Conn) {
	type packet struct {
		data []byte
		due  time.Time
	}
	queue := make(chan packet, 1<<14)
	defer close(queue)
	go func() {
		for p := range queue {
			<-time.After(time.Until(p.due))
			_, _ = to.Write(p.data) // its reader sees the end
		}
		_ = to.Close()
	}()
	for free := time.Now(); ; {
		buf := make([]byte, 16<<10)
		n, err := from.Read(buf)
		if err != nil {
			return
		}
		free = time.Now().Add(max(time.Until(free), 0) + time.Duration(n)*l.perByte)
		queue <- packet{buf[:n], free.Add(l.delay)}
	}
}

func (s plainServer) over(l line) *control.Client {
	l.to = s.c.Conn().Opts.InProcessServer
	nc := sure(servertest.Dial("", nats.InProcessServer(l), nats.NoReconnect()))
	s.t.Cleanup(nc.Close)
	return control.Adopt(nc)
}

// fill makes a stream of so many messages of 100 kB, which do not compress.
func (s plainServer) fill(stream string, messages int) {
	sure(s.CreateStream(s.t.Context(), jetstream.StreamConfig{Name: stream, Storage: jetstream.MemoryStorage}))
	random, data := rand.NewChaCha8([32]byte{}), make([]byte, 100_000)
	for range messages {
		sure(random.Read(data))
		sure(s.Publish(s.t.Context(), stream, data))
	}
}

// inBubble runs a test with NATS servers and clients on a fake clock. The test must not be parallel, because nats.go
// keeps timers in a global sync.Pool, and the runtime crashes if a bubble's timer is used outside that bubble.
func inBubble(t *testing.T, test func(*testing.T)) {
	emptyPools := func() {
		runtime.GC() // moves the entries to the victim cache
		runtime.GC()
	}
	emptyPools()
	defer emptyPools()
	synctest.Test(t, func(t *testing.T) {
		t.Cleanup(func() { <-time.After(time.Hour) }) // for the servers' last goroutines
		test(t)
	})
}

func TestMoveAtOneMegabit(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		from, to := startPlain(t, ""), startPlain(t, "")
		for i := range maxParallel {
			from.fill(fmt.Sprint("S", i), 12)
		}
		slow := line{perByte: 8 * time.Microsecond, delay: 20 * time.Millisecond}
		moved, err := Move{From: from.c, To: to.over(slow)}.Run(t.Context())
		if err != nil || len(moved.Streams) != maxParallel || moved.Pause > 180 {
			t.Errorf("%d streams in %.0f s, of which the link needs 154: %v", len(moved.Streams), moved.Pause, err)
		}
	})
}

func TestDistantSnapshotGetsALargerWindow(t *testing.T) {
	inBubble(t, func(t *testing.T) {
		s := startPlain(t, "")
		s.fill("S", 300)
		far, began := newClusterClient(s.over(line{delay: 50 * time.Millisecond})), time.Now()
		err := new(spool).scan(t.Context(), far, "S", func(int64) {}, func(entry) error { return nil })
		if took := time.Since(began); err != nil || took > 6*time.Second {
			t.Errorf("it takes %v, and with the smallest window 12 s: %v", took, err)
		}
	})
}
