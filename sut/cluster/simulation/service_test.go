//go:build long

package simulation_test

import (
	"slices"
	"syscall"
	"testing"
	"testing/fstest"
	"time"

	"github.com/unibus/unibus/sut/cluster/program"
	"github.com/unibus/unibus/sut/cluster/simulation"
)

func TestAnOrdinaryService(t *testing.T) {
	program.NeedSimulation(t)
	built, err := program.Package{Dir: "testdata/service"}.Build(t.Context(), program.Options{GOOS: program.Simulated})
	if err != nil {
		t.Fatal(err)
	}
	p, err := simulation.LoadFile(t.Context(), built.Path)
	if err != nil {
		t.Fatal(err)
	}
	folder := fstest.MapFS{"conf/a": {Data: []byte("from the host")}, "conf/b": {}}
	run := func() (hash string) {
		w := simulation.New(p, 1, 1, simulation.LAN)
		defer w.Close()
		m := w.Machines[0]
		m.Dir, m.Env, m.FatalSignals = "/app", []string{"HOSTNAME=shop-1"}, true
		if err := m.Share("/app", folder); err != nil {
			t.Fatal(err)
		}
		lines := start(t, m, "-zone", "Asia/Tokyo")
		for range 3 { // the second signal has no handler
			w.Run(time.Second)
			m.Signal(syscall.SIGTERM)
		}
		want := []string{"shop-1 9 []", "from the host", "<nil> <nil> [conf/b conf/c]", "shut down: <nil>"}
		if !slices.Equal(*lines, want) || m.ExitCode() != 128+int(syscall.SIGTERM) {
			t.Errorf("exit code %d after %q, want that of SIGTERM after %q", m.ExitCode(), *lines, want)
		}
		return w.Hash()
	}
	first := run()
	if folder["findings/new.json"] = (&fstest.MapFile{}); run() != first {
		t.Error("a file that the program does not use has changed its run")
	}
}
