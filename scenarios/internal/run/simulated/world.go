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

// This file builds the simulated machines for a job. A world's machines are always in this order: the cluster's
// nodes, the harness, an optional workstation, and the user's applications.
//
// A world is one deterministic simulation, and a Job says which scenario it runs with which builds. The harness is the
// program that runs the scenario's steps inside the world. It controls the other machines through their file systems,
// which are mounted under inside.Machines.

const tmpDir = "/tmp"

// World creates the simulated machines for a job. It also returns the harness's machine, which starts the programs
// on the others. The job's builds must already have been added to the runner.
func (r *Runner) World(job Job) (*simulation.World, *simulation.Machine, error) {
	return r.world(job, 0) // no extra machine
}

// worldWithWorkstation is like World, but adds a machine on which an administrator's commands run. That machine
// shares /tmp with the harness.
func (r *Runner) worldWithWorkstation(job Job) (*simulation.World, *simulation.Machine, error) {
	w, harness, err := r.world(job, 1) // one extra machine, right after the harness
	if err != nil {
		return nil, nil, err
	}
	i := len(job.Nodes()) + 1
	m := w.Machines[i]
	m.Name, m.LogFile = "workstation", inside.LogFile
	return w, harness, errors.Join(mount(harness, i, m), harness.Root.Mount(tmpDir, m.Disk), m.Root.Mount(tmpDir, m.Disk))
}

// world implements World. It leaves extra unconfigured machines between the harness and the applications.
func (r *Runner) world(job Job, extra int) (*simulation.World, *simulation.Machine, error) {
	nodes := job.Nodes()
	if len(nodes) > cluster.MaxNodes {
		return nil, nil, fmt.Errorf("the topology has %d nodes, and the limit is %d", len(nodes), cluster.MaxNodes)
	}
	firstApp := len(nodes) + 1 + extra
	w := simulation.New(nil, job.Seed, firstApp+len(job.Apps), simulation.LAN)
	w.Programs = r.addedPrograms()
	harness := w.Machines[len(nodes)]
	harness.Name = inside.Harness
	harness.Program = r.harness
	harness.Args = []string{"harness"}
	harness.Env = []string{inside.FewCollections} // a higher GOGC, which saves CPU time
	errs := []error{writeJob(harness, job), harness.Root.MakeDir(tmpDir), harness.Root.MakeDir(OutDir)}
	for i, m := range w.Machines[:len(nodes)] {
		m.Name, m.LogFile = string(nodes[i].ID), inside.LogFile
		errs = append(errs, mount(harness, i, m))
	}
	for i, a := range job.Apps {
		m := w.Machines[firstApp+i]
		m.Name = a.Name
		m.FatalSignals = true // a signal without a handler ends the program, instead of being dropped
		errs = append(errs, mount(harness, firstApp+i, m), m.Root.MakeDir(tmpDir), WorkIn(m, a.Dir, a.Module))
	}
	return w, harness, errors.Join(errs...)
}

// mount makes the file system of m, the i-th machine, visible to the harness.
func mount(harness *simulation.Machine, i int, m *simulation.Machine) error {
	return harness.Root.Mount(path.Join(inside.Machines, strconv.Itoa(i)), m.Root)
}

// HarnessOf returns the harness's machine in a world created by [Runner.World], or continued from a snapshot of one.
func HarnessOf(w *simulation.World) *simulation.Machine { return w.Machines[harnessIndex(w)] }

// NodesOf returns the machines of the cluster's nodes, in the order of [Job.Nodes]. Each is named after its node.
func NodesOf(w *simulation.World) []*simulation.Machine { return w.Machines[:harnessIndex(w)] }

// harnessIndex returns the index of the machine with the harness's name, or of the last machine if none has that
// name.
func harnessIndex(w *simulation.World) int {
	if i := w.Find(inside.Harness); i >= 0 {
		return i
	}
	return len(w.Machines) - 1
}

// addedPrograms returns the programs that have been added so far.
func (r *Runner) addedPrograms() map[string]*simulation.Program {
	r.mu.Lock()
	defer r.mu.Unlock()
	return maps.Clone(r.programs)
}

// writeJob writes the job to JobFile on the harness's machine. It masks the values that are specific to this host or
// invocation, such as paths, so that the run does not depend on them.
func writeJob(harness *simulation.Machine, job Job) error {
	job, _ = job.masked()
	b, err := json.Marshal(job)
	if err != nil {
		return fmt.Errorf("encode the job: %w", err)
	}
	return harness.Root.Write(JobFile, b)
}

// WorkIn makes the host folder dir the working directory of a machine. The machine's programs can read that folder
// and, if it is inside module, the whole Go module. The files appear under /app, because the host's own path would
// make the run depend on the host.
func WorkIn(m *simulation.Machine, dir, module string) error {
	const at = "/app"
	dir, err := filepath.Abs(dir)
	if err != nil {
		return err
	}
	relative, err := filepath.Rel(module, dir)
	if err != nil || !filepath.IsLocal(relative) {
		module, relative = dir, "."
	}
	m.Dir = path.Join(at, filepath.ToSlash(relative))
	return m.Share(at, os.DirFS(module))
}

// CheckLoad returns an error if an application has used so much CPU time that the simulation would take too long.
// An application may use 250 ms plus 2% of the virtual time that has passed.
func CheckLoad(w *simulation.World, job Job) error {
	const burst, cpuShareDivisor = 250 * time.Millisecond, 50
	for _, m := range w.Machines[len(w.Machines)-len(job.Apps):] {
		if m.CPUTime > burst+w.Now()/cpuShareDivisor {
			return fmt.Errorf("%s is in a busy loop, or does too much for the simulation: it has computed for %v. "+
				"Let it wait after an error, lower its rate, or use chaos run --backend process",
				m.Name, m.CPUTime.Round(time.Millisecond))
		}
	}
	return nil
}
