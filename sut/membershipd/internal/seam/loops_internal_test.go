package seam

import (
	"bytes"
	"context"
	"errors"
	"runtime"
	"testing"
	"time"
	"unsafe"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/await"
)

//go:linkname addStream github.com/nats-io/nats-server/v2/server.(*Account).addStream
func addStream(account *server.Account, config *server.StreamConfig) (unsafe.Pointer, error)

func TestAStreamThatIsDeletedAtOnceLeavesNoGoroutine(t *testing.T) {
	srv, err := server.NewServer(&server.Options{DontListen: true, JetStream: true, StoreDir: t.TempDir(), NoSigs: true})
	if err != nil {
		t.Fatal(err)
	}
	srv.Start()
	defer srv.WaitForShutdown()
	defer srv.Shutdown()
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(1)) // a new goroutine then waits for this one
	for range 20 {
		stream, err := addStream(srv.GlobalAccount(), &server.StreamConfig{Name: "S", Storage: server.MemoryStorage})
		if err == nil {
			err = errors.Join(Machine{stream: stream}.AwaitLoops(time.Minute), haltStream(stream, true, false))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	ctx, cancel := context.WithTimeout(t.Context(), 20*time.Second)
	defer cancel()
	stacks := make([]byte, 1<<20)
	if !await.Until(ctx, 10*time.Millisecond, func() bool {
		return !bytes.Contains(stacks[:runtime.Stack(stacks, true)], []byte("server.(*stream)."))
	}) {
		t.Error("goroutines of the streams are left")
	}
}
