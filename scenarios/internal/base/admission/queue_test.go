package admission

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/unibus/unibus/scenarios/internal/base/queue"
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
	full(t, q, "(CPU pressure 80 %); waiting for a cluster")
	first()
	full(t, q, "CPU pressure 80 %")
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
	q.Spacing, q.Pressure = time.Hour, func() (float64, error) { return 0, errors.ErrUnsupported }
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
	full(t, q, fmt.Sprintf("waiting for a cluster (process %d)", cmd.Process.Pid))
	if err := cmd.Process.Signal(syscall.SIGKILL); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err == nil {
		t.Fatal("it ended by itself")
	}
	enter(t, q)()
	if n := queue.CountAdmitted(q.Dir); n > 0 {
		t.Errorf("%d tickets are left", n)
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

func TestAlone(t *testing.T) {
	q := testQueue(t, new(atomic.Int64))
	alone := q
	alone.Alone = true
	leave := enter(t, q)
	full(t, alone, "it must run alone")
	leave()
	leave = enter(t, alone)
	full(t, q, "another cluster must run alone")
	leave()
	enter(t, q)()
}

// Later clusters poll more often here, and need less room.
func TestFirstComeFirstServed(t *testing.T) {
	q := testQueue(t, new(atomic.Int64))
	q.setting.Clusters = 1
	leave := enter(t, q)
	const n = 12
	started := make(chan int)
	for i := range n {
		own, queued := q, make(chan struct{})
		own.Name, own.Alone, own.Poll = fmt.Sprint("c", i), i == 0, time.Duration(n-i)*time.Millisecond
		tell := sync.OnceFunc(func() { close(queued) })
		go func() {
			if leave, err := own.Enter(t.Context(), func(string) { tell() }); err == nil {
				started <- i
				leave()
			}
		}()
		<-queued
	}
	full(t, q, "number 13 in line, behind c11 (process ")
	leave()
	for want := range n {
		if got := <-started; got != want {
			t.Errorf("cluster %d started in place %d", got, want)
		}
	}
}

func TestIdleClustersShareAPlace(t *testing.T) {
	q := testQueue(t, new(atomic.Int64))
	q.room = 1.5
	idle := q
	idle.MostlyIdle = true
	defer enter(t, idle)()
	full(t, q, "all CPU cores are in use")
	defer enter(t, idle)()
}

func TestTheSetting(t *testing.T) {
	dir := t.TempDir()
	machine := func(setting string) Queue {
		t.Setenv(queue.EnvVar, setting)
		q, err := Machine()
		if err != nil {
			t.Fatal(err)
		}
		q.Dir, q.Pressure = dir, func() (float64, error) { return 100, nil }
		return q
	}
	defer enter(t, machine("auto"))()
	full(t, machine(""), "the machine is overloaded")
	defer enter(t, machine("off"))()
	defer enter(t, machine("2"))()
	full(t, machine("2"), "UNIBUS_CHAOS_QUEUE allows 2")
	for _, bad := range []string{"0", "-1", "many", "1.5"} {
		t.Setenv(queue.EnvVar, bad)
		if _, err := Machine(); err == nil {
			t.Errorf("%q is accepted", bad)
		}
	}
}
