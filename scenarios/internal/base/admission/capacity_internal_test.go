package admission

import (
	"context"
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/unibus/unibus/scenarios/internal/base/queue"
	"github.com/unibus/unibus/sut/base/await"
)

func TestStarvedClustersLowerTheCapacity(t *testing.T) {
	var pressure atomic.Int64
	q := Queue{Dir: t.TempDir(), Limit: limit, Poll: time.Millisecond,
		Pressure: func() (float64, error) { return float64(pressure.Load()), nil }}
	var leave func()
	for i := range 4 {
		var err error
		own := q
		if i == 3 {
			own.watchEvery = time.Millisecond
		}
		if leave, err = own.Enter(t.Context(), nil); err != nil {
			t.Fatal(err)
		}
		defer leave()
	}
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	pressure.Store(50)
	if !await.Until(ctx, time.Millisecond, func() bool { n, _ := q.capacity(time.Now()); return n == 3 }) {
		t.Fatal("four starved clusters did not lower the capacity to three")
	}
	pressure.Store(0)
	leave()
	var reason string
	_, err := q.Enter(ctx, func(why string) { reason = why; cancel() })
	if !errors.Is(err, context.Canceled) || !strings.Contains(reason, "short of CPU") {
		t.Errorf("a fourth cluster in a calm moment: %v, %q", err, reason)
	}
	if n, _ := q.capacity(time.Now().Add(regainInterval + time.Second)); n != 4 {
		t.Errorf("the capacity is %d after a calm time, want 4", n)
	}
}

// A file that is rewritten in place is empty for a moment, and a reader then sees no limit.
func TestCapacityFileDoesNotChangeUnderAReader(t *testing.T) {
	q := Queue{Dir: t.TempDir()}
	path := filepath.Join(q.Dir, capacityFile)
	if err := os.WriteFile(path, []byte("3"), 0o600); err != nil {
		t.Fatal(err)
	}
	reader, err := os.Open(path)
	if err != nil {
		t.Fatal(err)
	}
	q.lowerCapacity()
	text, err := io.ReadAll(reader)
	if err := errors.Join(err, reader.Close()); err != nil || string(text) != "3" {
		t.Errorf("the reader got %q and %v, want the old capacity 3", text, err)
	}
	if n, ok := q.capacity(time.Now()); n != 1 || !ok {
		t.Errorf("the new capacity is %d, %t; want 1", n, ok)
	}
}

func TestClustersWaitForRoomInASmallEngine(t *testing.T) {
	q := Queue{Dir: t.TempDir(), Limit: limit, room: 24, Pressure: func() (float64, error) { return 0, nil },
		Fits: func(perCPU int) int { return perCPU }}
	running := []queue.Entry{{Load: 1}}
	if why := q.full(running); why != "" {
		t.Errorf("a second cluster on one CPU waits: %s", why)
	}
	if why := q.full(append(running, running...)); !strings.Contains(why, "engine") {
		t.Errorf("a third cluster on one CPU: %q", why)
	}
}
