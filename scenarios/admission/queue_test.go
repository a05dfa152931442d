package admission

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"
)

func testQueue(t *testing.T, pressure *atomic.Int64) Queue {
	t.Helper()
	return Queue{Dir: filepath.Join(t.TempDir(), "queue"), Limit: 80, Poll: time.Millisecond,
		Pressure: func() (float64, error) { return float64(pressure.Load()), nil }}
}

func enter(t *testing.T, q Queue) (leave func()) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	leave, err := q.Enter(ctx, nil)
	if err != nil {
		t.Fatal(err)
	}
	return leave
}

// full demands that a cluster is queued for this reason.
func full(t *testing.T, q Queue, want string) {
	t.Helper()
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	said := ""
	leave, err := q.Enter(ctx, func(why string) {
		said = why
		cancel()
	})
	if !errors.Is(err, context.Canceled) || leave != nil || !strings.Contains(said, want) {
		t.Errorf("want %q: it waits for %q, %v", want, said, err)
	}
}

func TestOnlyClusterNeverWaits(t *testing.T) {
	var p atomic.Int64
	p.Store(100)
	q := testQueue(t, &p)
	for range 3 {
		enter(t, q)()
	}
}

func TestPressureQueues(t *testing.T) {
	var p atomic.Int64
	p.Store(79)
	q := testQueue(t, &p)
	first, second := enter(t, q), enter(t, q)
	defer second()
	p.Store(80)
	full(t, q, "running clusters: 2")
	first()
	full(t, q, "running clusters: 1")
	done := make(chan func())
	go func() {
		leave, err := q.Enter(context.Background(), func(string) { p.Store(10) })
		if err != nil {
			t.Error(err)
			leave = func() {}
		}
		done <- leave
	}()
	(<-done)()
}

func TestOneAfterTheOther(t *testing.T) {
	var p atomic.Int64
	q := testQueue(t, &p)
	q.Spacing = time.Hour
	defer enter(t, q)()
	p.Store(1)
	full(t, q, "another cluster is starting")
	p.Store(0) // an idle machine starts many at once
	defer enter(t, q)()
}

func TestWithoutPressure(t *testing.T) {
	var p atomic.Int64
	q := testQueue(t, &p)
	q.Spacing, q.Pressure = time.Hour, func() (float64, error) { return 0, ErrNoPressure }
	defer enter(t, q)()
	defer enter(t, q)()
}

const childEnv = "UNIBUS_ROOM_TEST_DIR"

// TestMain lets a child process be inside until it is killed.
func TestMain(m *testing.M) {
	if dir := os.Getenv(childEnv); dir != "" {
		q := Queue{Dir: dir, Limit: 80, Poll: time.Millisecond, Pressure: func() (float64, error) { return 0, nil }}
		leave, err := q.Enter(context.Background(), nil)
		if err != nil {
			panic(err)
		}
		defer leave() // without a reference, its file would be closed by the garbage collector
		_, _ = os.Stdout.WriteString("inside\n")
		<-time.After(time.Minute) // the runtime would end an empty select as a deadlock
		return
	}
	os.Exit(m.Run())
}

// TestKilledProcessesLeave: the cluster of a killed process no longer counts.
func TestKilledProcessesLeave(t *testing.T) {
	var p atomic.Int64
	q := testQueue(t, &p)
	cmd := exec.Command(os.Args[0])
	cmd.Env = append(os.Environ(), childEnv+"="+q.Dir)
	out, err := cmd.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := out.Read(make([]byte, 7)); err != nil {
		t.Fatal(err)
	}
	p.Store(100)
	full(t, q, "running clusters: 1")
	if err := cmd.Process.Signal(syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err == nil {
		t.Fatal("it ended by itself")
	}
	enter(t, q)()
	if left, err := filepath.Glob(filepath.Join(q.Dir, running+"*")); err != nil || len(left) > 0 {
		t.Errorf("left: %q, %v", left, err)
	}
}

func TestForeignFolder(t *testing.T) {
	var p atomic.Int64
	q := testQueue(t, &p)
	if err := os.Symlink(t.TempDir(), q.Dir); err != nil {
		t.Fatal(err)
	}
	if _, err := q.Enter(t.Context(), nil); err == nil || !strings.Contains(err.Error(), "remove it") {
		t.Errorf("a link in its place: %v", err)
	}
}

func TestParsePressure(t *testing.T) {
	const kernel = "some avg10=92.85 avg60=65.68 avg300=75.22 total=2143843418\nfull avg10=0.00 avg60=0.00 avg300=0.00 " +
		"total=0\n"
	if p, err := parsePressure(kernel); err != nil || p != 92.85 {
		t.Errorf("%v, %v", p, err)
	}
	for _, s := range []string{"", "some", "some avg60=1", "some avg10=x", "some avg10=-1", "some avg10=NaN",
		"some avg10=101", "full avg10=3"} {
		if p, err := parsePressure(s); !errors.Is(err, ErrNoPressure) {
			t.Errorf("%q: %v, %v", s, p, err)
		}
	}
}

func TestAlone(t *testing.T) {
	q := testQueue(t, new(atomic.Int64))
	alone := q
	alone.Alone = true
	leave := enter(t, q)
	full(t, alone, "it must run alone")
	leave()
	leave = enter(t, alone)
	full(t, q, "other clusters")
	leave()
	enter(t, q)()
}
