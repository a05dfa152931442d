package faults_test

import (
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/datadir"
)

const (
	orderBlock = "jetstream/APP/streams/ORDERS/msgs/1.blk"
	auditBlock = "jetstream/APP/streams/AUDIT/msgs/1.blk"
	oldLog     = "jetstream/SYS/_js_/_meta_/msgs/9.blk"
	newLog     = "jetstream/SYS/_js_/_meta_/msgs/10.blk"
)

// storingNode is a fake node with a real data directory.
type storingNode struct {
	*fakeNode
	cluster.Editable
	dir *datadir.Local
}

func (n storingNode) Usage(ctx context.Context) (cluster.Usage, error) { return n.dir.Usage(ctx) }
func (n storingNode) Wipe(ctx context.Context) (cluster.Usage, error)  { return n.dir.Wipe(ctx) }

type storingCluster struct {
	*fakeCluster
	stores []cluster.Node
}

func (c storingCluster) Nodes() []cluster.Node { return slices.Clone(c.stores) }

// newStoring fills each file of a node with eight times its name.
func newStoring(t *testing.T) storingCluster {
	t.Helper()
	c := storingCluster{fakeCluster: newFake(3)}
	for _, n := range c.nodes {
		dir := &datadir.Local{Node: n.id, Path: t.TempDir(), KeepStopped: func(ctx context.Context) (func(), error) {
			if s, _ := n.State(ctx); s.Running {
				return nil, cluster.ErrRunning
			}
			return func() {}, nil
		}}
		for _, name := range []string{orderBlock, auditBlock, oldLog, newLog} {
			file := filepath.Join(dir.Path, name)
			if err := errors.Join(os.MkdirAll(filepath.Dir(file), 0o700),
				os.WriteFile(file, []byte(strings.Repeat(string(n.id), 8)), 0o600)); err != nil {
				t.Fatal(err)
			}
		}
		c.stores = append(c.stores, storingNode{n, dir, dir})
	}
	return c
}

// contents reads all files of n2.
func (c storingCluster) contents(ctx context.Context, t *testing.T) map[string]string {
	t.Helper()
	dir, all := c.stores[1].(storingNode).dir, map[string]string{}
	files, err := dir.Files(ctx)
	for _, f := range files {
		b, readErr := dir.ReadFile(ctx, f.Path, 0, datadir.MaxChunk)
		all[f.Path], err = string(b), errors.Join(err, readErr)
	}
	if err != nil {
		t.Fatal(err)
	}
	return all
}

func TestFaultsOnFiles(t *testing.T) {
	const own, next, removed = "n2n2n2n2n2n2n2n2", "n3n3n3n3n3n3n3n3", ""
	for _, tc := range []struct {
		fault, args string
		changes     map[string]string
	}{
		{"damage", `{"stream": "ORDERS", "pick": 8}`, map[string]string{orderBlock: "n3" + own[2:]}},
		{"damage", `{"how": "truncate", "stream": "AUDIT", "position": 25}`, map[string]string{auditBlock: "n2n2"}},
		{"damage", `{"how": "remove", "file": "_meta_/*/9.", "graceful": true}`, map[string]string{oldLog: removed}},
		{"damage", `{"file": "/streams/", "bit": 17}`, map[string]string{orderBlock: "n3" + own[2:]}},
		{"torn-write", `{"bytes": 2}`, map[string]string{newLog: own + "\x00\x00"}},
		{"wipe", "", map[string]string{orderBlock: removed, auditBlock: removed, oldLog: removed, newLog: removed}},
		{"wrong-disk", "", map[string]string{orderBlock: next, auditBlock: next, oldLog: next, newLog: next,
			"copy-of": "n3"}},
	} {
		t.Run(tc.fault, func(t *testing.T) {
			t.Parallel()
			c := newStoring(t)
			before, want := c.contents(t.Context(), t), c.contents(t.Context(), t)
			i, s := newInjector(c)
			noop := faults.Noop(step(t, tc.fault, tc.args, "n2"))
			if err := i.Inject(t.Context(), noop); !errors.Is(err, faults.ErrNotInForce) {
				t.Errorf("the no-op: %v, want ErrNotInForce", err)
			}
			maps.Copy(want, tc.changes)
			maps.DeleteFunc(want, func(_, content string) bool { return content == removed })
			s.stages = nil
			err := i.Run(t.Context(), step(t, tc.fault, tc.args, "n2"), func(ctx context.Context) error {
				if got := c.contents(ctx, t); !reflect.DeepEqual(got, want) {
					t.Errorf("files %q, want %q", got, want)
				}
				return nil
			})
			if err != nil || !slices.Equal(s.stages, wholeRun) || !c.node("n2").state.Running {
				t.Errorf("run: %v, stages %v, then %+v", err, s.stages, c.node("n2").state)
			}
			if got := c.contents(t.Context(), t); tc.fault == "wrong-disk" && !reflect.DeepEqual(got, before) {
				t.Errorf("after healing: %q, want %q", got, before)
			}
		})
	}
}

func TestDamageWithoutAFileStartsTheDaemonAgain(t *testing.T) {
	c := newStoring(t)
	i, _ := newInjector(c)
	err := i.Inject(t.Context(), step(t, "damage", `{"stream": "ORDER"}`, "n2"))
	if !errors.Is(err, faults.ErrNoFile) || !c.node("n2").state.Running {
		t.Errorf("inject: %v, then %+v", err, c.node("n2").state)
	}
}

func TestWipeLeavesAStoppedDaemonStopped(t *testing.T) {
	c := newFake(3)
	c.node("n2").state = cluster.State{}
	i, _ := newInjector(c)
	err := i.Run(t.Context(), step(t, "wipe", "", "n2"), func(context.Context) error { return nil })
	if n := c.node("n2"); err != nil || n.state.Running || n.usage.Files > 0 {
		t.Errorf("run: %v, then %+v with %+v", err, n.state, n.usage)
	}
}

func TestCrashComesAtItsWrite(t *testing.T) {
	for args, cuts := range map[string]int{`}`: 0, `, "power_failure": true}`: 1} {
		c := newFake(3)
		n := c.node("n2")
		i, s := newInjector(c)
		f := step(t, "crash", `{"file": "/streams/*.blk", "write": 2, "within": "0s"`+args, "n2")
		err := i.Run(t.Context(), f, func(ctx context.Context) error {
			for k, file := range []string{orderBlock, newLog, auditBlock} {
				if _, sprung := n.disk.fs.Trap(file); sprung != (k == 2) {
					t.Errorf("change %d: sprung is %v", k+1, sprung)
				}
			}
			return n.WaitExit(ctx)
		})
		if err != nil || !n.state.Running || n.lives != 2 || n.power.cuts != cuts || n.disk.fs.Stalled() != nil {
			t.Errorf("%s: %v, then %+v, life %d, %d power failures", f.Name(), err, n.state, n.lives, n.power.cuts)
		}
		if !slices.Equal(s.stages, wholeRun) {
			t.Errorf("stages %v", s.stages)
		}
	}
}

func TestCrashIsOverdueWhenItsTimeIsOver(t *testing.T) {
	for name, tc := range map[string]struct {
		within                 string
		writes                 bool // after Inject has returned
		afterInject, afterHeal bool
	}{
		"never, within a time": {"1ms", false, true, true},
		"too late":             {"1ms", true, true, true},
		"not before the heal":  {"0s", false, false, true},
		"before the heal":      {"0s", true, false, false},
	} {
		c := newFake(3)
		f := step(t, "crash", `{"within": "`+tc.within+`"}`, "n2")
		trap, _ := f.(interface{ Overdue() error })
		if err := f.Inject(t.Context(), c); err != nil || (trap.Overdue() != nil) != tc.afterInject {
			t.Errorf("%s: Inject returns %v, and then Overdue %v", name, err, trap.Overdue())
		}
		if tc.writes {
			c.node("n2").disk.fs.Trap(orderBlock)
		}
		if err := f.Heal(t.Context(), c); err != nil || (trap.Overdue() != nil) != tc.afterHeal {
			t.Errorf("%s: Heal returns %v, and then Overdue %v", name, err, trap.Overdue())
		}
	}
}

func TestCrashThatDoesNotComeIsNotInForce(t *testing.T) {
	c := newFake(3)
	i, _ := newInjector(c)
	err := i.Inject(t.Context(), step(t, "crash", `{"within": "1ms"}`, "n2"))
	if !errors.Is(err, faults.ErrNotInForce) || !strings.Contains(err.Error(), "0 of 1 changes") ||
		c.node("n2").lives != 1 {
		t.Errorf("inject: %v", err)
	}
}
