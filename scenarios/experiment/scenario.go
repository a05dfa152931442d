package experiment

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan"
	"github.com/unibus/unibus/scenarios/internal/plan/load"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/scenarios/workload"
	"github.com/unibus/unibus/sut/cluster"
)

// Plan returns the experiment as the value that this module's runner, simulation and exploration
// take.
func (f *File) Plan() plan.Plan {
	made, _ := f.plan(&Problems{}) // Read has reported them
	return made
}

// plan also returns the line of each step.
func (f *File) plan(p *Problems) (plan.Plan, []int) {
	made := plan.Plan{
		Format: plan.Format, Name: f.Name, Command: plan.RunCommand(f.Source),
		Server: f.Server(), Kind: serverKind(f.Server()), FileSystem: cluster.FileSystem(f.Cluster.FileSystem),
		Topology: f.topology(p), Config: f.Settings, Objects: f.Objects, LeftOut: f.LeftOut, NeedsFault: f.needsFault,
		Checks: plan.Checks{
			AllowLoss: f.Checks.LostMessages == anyLoss, LongestWriteGap: faults.Duration(f.Checks.LongestWriteGap),
			Recovery: faults.Duration(f.Checks.Recovery), FailedPublishes: f.Checks.FailedPublishes,
			CopiesComplete: f.Checks.CopiesComplete, MayBeUnchecked: f.Checks.Unjudged,
			LongestDeliveryGap: faults.Duration(f.Checks.LongestDeliveryGap),
		},
	}
	if err := made.Topology.Check(); err != nil {
		if len(p.List) == 0 {
			p.addAtLine(f.Cluster.Line, "%v", err)
		}
		return made, nil
	}
	if f.Seed != nil {
		made.Seed = new(uint64(*f.Seed))
	}
	for _, l := range f.Load {
		made.Workloads = append(made.Workloads, f.workload(l))
	}
	var lines []int
	var specs []engine.StepSpec
	if f.Script == nil {
		specs, lines = f.steps(p, made.Topology)
		made.Steps = specs
	} else {
		made.Script, made.Objects = f.compileScript(p, made.Topology), nil
		specs, lines = made.Script.Faults(), linesOfFaults(made.Script)
	}
	for i, s := range specs {
		if d, ok := faults.Lookup(s.Verb); ok {
			for _, name := range d.Requires(s.Target, s.Args).Builds {
				f.checkServer(p, lines[i], name)
			}
		}
	}
	if f.Random != nil {
		made.Random = &plan.Random{For: faults.Duration(f.Random.For), Verbs: f.Random.Faults}
	}
	made.App = f.applications(p, made.Topology)
	if f.Cluster.Config != "" {
		made.Doc = fmt.Sprintf("%s with %s: %s", made.TopologySummary(), f.Cluster.Config, made.StepsSummary())
	}
	return made, lines
}

// commonOptions are the keys of [Load] that are options of most workloads, if they have a value.
func (l Load) commonOptions() object {
	given := object{}
	overlay(given, nil, object{"rate": l.Rate, "clients": l.Clients, "size": l.Size, "repeat": l.Repeat})
	return given
}

func (f *File) workload(l Load) load.Spec {
	d, _ := load.Lookup(l.Do)
	args := l.commonOptions()
	maps.DeleteFunc(args, func(key string, _ any) bool { return !slices.Contains(fieldNames(fieldsOf(d.Params)), key) })
	maps.Copy(args, l.args)
	s := load.Spec{Do: l.Do, To: l.To, Account: f.resolveAccount(l.Account), From: l.From,
		Args: f.encodeArgs(args, d.Params)}
	s.Account = cmp.Or(s.Account, f.streamNamed(s.Stream(), "", "").Account)
	return s
}

// noteLoad names what the workloads leave out.
func (f *File) noteLoad(*Problems) {
	for _, sentence := range plan.LeftOutByLoad(f.Plan()) {
		f.addNote("%s", sentence)
	}
}

// noteUnusedOptions names the common options that a workload lacks.
func (f *File) noteUnusedOptions(p *Problems) {
	for _, l := range f.Load {
		d, _ := load.Lookup(l.Do)
		for _, key := range slices.Sorted(maps.Keys(l.commonOptions())) {
			switch has := fieldNames(fieldsOf(d.Params)); {
			case slices.Contains(has, key):
			case slices.Contains(lenientWorkloads, l.Do):
				f.LeftOut = append(f.LeftOut, fmt.Sprintf("'%s' of %s to %s is left out: it has no such option", key, l.Do, l.To))
			default:
				p.addAtLine(l.Line, "%s has no key %q; it takes %s", l.Do, key, cmp.Or(strings.Join(has, ", "), "none"))
			}
		}
	}
}

// Locate turns an error about the parts of the file's plan into [*Problems]. It returns any other
// error as it is.
func (f *File) Locate(err error) error {
	if !errors.As(err, new(plan.Mistakes)) {
		return err
	}
	p := &Problems{File: f.Source}
	f.locate(p, err)
	return p.err()
}

func (f *File) locate(p *Problems, err error) {
	var mistakes plan.Mistakes
	if ofStep, ok := errors.AsType[*script.StepError](err); ok {
		p.addAtLine(ofStep.Line, "%v", ofStep.Err)
	} else if !errors.As(err, &mistakes) && err != nil {
		p.addAtLine(1, "%v", err)
	}
	_, steps := f.plan(&Problems{})
	for _, m := range mistakes {
		line := 1
		switch m.Part {
		case plan.InTopology:
			line = f.Cluster.Line
		case plan.InObjects:
			line = f.objectLines[m.Index]
		case plan.InWorkloads:
			line = f.Load[min(m.Index, len(f.Load)-1)].Line
		case plan.InSteps:
			line = steps[m.Index]
		case plan.InRandom:
			line = f.Random.Line
		case plan.InChecks:
			line = f.Checks.Line
		}
		p.addAtLine(line, "%v", m.Err)
	}
}

// Scenario returns the experiment for package engine.
func (f *File) Scenario() engine.Scenario { return f.Plan().Scenario() }

// Clients are the application, the user's streams and the test clients.
func (f *File) Clients() []workload.Workload {
	p := f.Plan()
	clients := p.Clients(p.ServerKind())
	if p.App != nil { // it runs once all are set up
		clients = slices.Insert(clients, 0, workload.Workload(p.App.NewRunner()))
	}
	return clients
}

// DataClaims are about what the cluster stores, whatever the faults were.
func (f *File) DataClaims(r *engine.Run) []reports.Claim { return f.Plan().DataClaims(r) }

// ReadBack lists the streams and buckets whose content test clients compare with what they wrote.
func (f *File) ReadBack() []string { return f.Plan().ReadBackTargets() }

// Simulated returns the plan of the experiment as JSON, for a harness that does not see this host's
// files, and those that it needs.
func (f *File) Simulated() (experiment []byte, files map[string][]byte, err error) {
	return f.Plan().JSONAndFiles()
}
