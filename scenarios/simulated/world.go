//go:build !wasip1

package simulated

import (
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"strconv"
	"time"

	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/simulation"
	"github.com/unibus/unibus/sut/cluster/simulation/inside"
)

const tmpDir = "/tmp"

// World makes the machines for a job, and returns the one with the harness, which starts the others.
// The job's builds must have been added.
func (r *Runner) World(job Job) (*simulation.World, *simulation.Machine, error) {
	return r.world(job, 0)
}

// worldWithWorkstation is World with one more machine, for the commands of an administrator. It
// shares /tmp with the harness.
func (r *Runner) worldWithWorkstation(job Job) (*simulation.World, *simulation.Machine, error) {
	w, harness, err := r.world(job, 1)
	if err != nil {
		return nil, nil, err
	}
	i := len(job.Nodes()) + 1
	m := w.Machines[i]
	m.Name, m.LogFile = "workstation", inside.LogFile
	return w, harness, errors.Join(mount(harness, i, m), harness.Root.Mount(tmpDir, m.Disk), m.Root.Mount(tmpDir, m.Disk))
}

func (r *Runner) world(job Job, further int) (*simulation.World, *simulation.Machine, error) {
	nodes := job.Nodes()
	if len(nodes) > cluster.MaxNodes {
		return nil, nil, fmt.Errorf("the topology has %d nodes, and the limit is %d", len(nodes), cluster.MaxNodes)
	}
	firstApp := len(nodes) + 1 + further
	w := simulation.New(nil, job.Seed, firstApp+len(job.Apps), simulation.LAN)
	w.Programs = r.added()
	harness := w.Machines[len(nodes)]
	harness.Name, harness.Program, harness.Args = inside.Harness, r.harness, []string{"harness"}
	harness.Env = []string{inside.FewCollections}
	errs := []error{writeJob(harness, job), harness.Root.MakeDir(tmpDir), harness.Root.MakeDir(OutDir)}
	for i, m := range w.Machines[:len(nodes)] {
		m.Name, m.LogFile = string(nodes[i].ID), inside.LogFile
		errs = append(errs, mount(harness, i, m))
	}
	for i, a := range job.Apps {
		m := w.Machines[firstApp+i]
		m.Name, m.FatalSignals = a.Name, true
		errs = append(errs, mount(harness, firstApp+i, m), m.Root.MakeDir(tmpDir), WorkIn(m, a.Dir, a.Module))
	}
	return w, harness, errors.Join(errs...)
}

// mount shows the harness the files of machine i.
func mount(harness *simulation.Machine, i int, m *simulation.Machine) error {
	return harness.Root.Mount(path.Join(inside.Machines, strconv.Itoa(i)), m.Root)
}

// HarnessOf returns the harness's machine in a world of [Runner.World], or in a branch of one.
func HarnessOf(w *simulation.World) *simulation.Machine { return w.Machines[harnessIndex(w)] }

// NodesOf returns those of the nodes, in the order of [Job.Nodes]. Each has the name of its node.
func NodesOf(w *simulation.World) []*simulation.Machine { return w.Machines[:harnessIndex(w)] }

// harnessIndex is that of the last machine, unless another has the harness's name.
func harnessIndex(w *simulation.World) int {
	if i := w.Find(inside.Harness); i >= 0 {
		return i
	}
	return len(w.Machines) - 1
}

// added returns the programs that have been added so far.
func (r *Runner) added() map[string]*simulation.Program {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.programs)
}

// writeJob writes a job where the harness reads it.
func writeJob(harness *simulation.Machine, job Job) error {
	job, _ = job.masked()
	b, err := json.Marshal(job)
	if err != nil {
		return fmt.Errorf("encode the job: %w", err)
	}
	return harness.Root.Write(JobFile, b)
}

// WorkIn makes a folder of the host the working directory of a machine. Its programs can read that
// folder, and the Go module around it. The host's own path would change the run.
func WorkIn(m *simulation.Machine, dir, module string) error {
	const at = "/app"
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	below, err := filepath.Rel(module, dir)
	if err != nil || !filepath.IsLocal(below) {
		module, below = dir, "."
	}
	m.Dir = path.Join(at, filepath.ToSlash(below))
	return m.Share(at, os.DirFS(module))
}

// CheckLoad returns an error if an application computes so much that a run would hardly end.
func CheckLoad(w *simulation.World, job Job) error {
	const burst, oneIn = 250 * time.Millisecond, 50
	for _, m := range w.Machines[len(w.Machines)-len(job.Apps):] {
		if m.CPUTime > burst+w.Now()/oneIn {
			return fmt.Errorf("%s is in a busy loop, or does too much for the simulation: it has computed for %v. "+
				"Let it wait after an error, lower its rate, or use chaos run --backend process",
				m.Name, m.CPUTime.Round(time.Millisecond))
		}
	}
	return nil
}
