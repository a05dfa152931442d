package gate

import (
	"cmp"
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"time"

	"github.com/unibus/unibus/reports"
)

// A Choice is what the gate judges of folders that may hold several runs.
type Choice struct {
	Dirs []string // the bundles

	others []otherBundle
	notes  []string
	resume []string
}

// An otherBundle is of a run that is not judged.
type otherBundle struct {
	dir        string
	since      time.Time // when the judged run began
	ofLaterRun bool
}

// Choose is [Expand] for the gate. Of a folder with several runs it takes the newest that planned what the policy
// requires, whatever became of that run. If none did, it takes the newest.
func (g Gate) Choose(args []string) (c Choice, _ error) {
	for _, folder := range args {
		runs, unreadable := reports.Runs(folder)
		if len(runs) == 0 {
			dirs, err := Expand([]string{folder})
			if err := cmp.Or(err, unreadable); err != nil {
				return c, err
			}
			c.Dirs = append(c.Dirs, dirs...)
			continue
		}
		if err := checkListed(folder); err != nil {
			return c, err
		}
		c.add(folder, runs, g.renamedPolicy())
	}
	return c, nil
}

func (c *Choice) add(folder string, runs []reports.Run, policy Policy) {
	chosen := max(slices.IndexFunc(runs, policy.plannedBy), 0)
	run := runs[chosen]
	c.Dirs = append(c.Dirs, run.Bundles()...)
	if chosen > 0 {
		c.notes = append(c.notes, fmt.Sprintf("The run %s is judged, see %s. No later run planned what the policy requires.",
			run.Info.ID, filepath.Join(run.Dir(), reports.IndexHTML)))
	}
	if run.Resumable() {
		c.resume = append(c.resume, run.Resume)
	}
	all, _ := reports.Bundles(folder) // with those that were copied in; checkListed has read the folder
	var later []string
	for i, other := range runs {
		if all = append(all, other.Bundles()...); i < chosen {
			later = append(later, other.Bundles()...)
		}
	}
	slices.Sort(all)
	for _, dir := range slices.Compact(all) {
		if !slices.Contains(c.Dirs, dir) {
			c.others = append(c.others, otherBundle{dir, run.Info.Started, slices.Contains(later, dir)})
		}
	}
}

// plannedBy reports whether a run has set out to show all that the policy requires. One without a plan may have.
func (p Policy) plannedBy(r reports.Run) bool {
	required := slices.Clone(p.Require)
	if p.RequireDefaults {
		required = append(required, r.Plan.Defaults...)
	}
	if p.RequireRegressions {
		required = append(required, r.Plan.Regressions...)
	}
	for _, b := range p.Bounds {
		required = append(required, b.Scenario)
	}
	planned := slices.Concat(r.Plan.Scenarios, r.Families, slices.Collect(maps.Keys(r.Plan.LeftOut)))
	lacks := func(name string) bool { return !slices.Contains(planned, name) }
	return len(r.Plan.Scenarios) == 0 || !slices.ContainsFunc(required, lacks)
}

// weighOthers names the failures that the binary has had in other runs. One that contradicts the judged run, and came
// after its start, stops the gate.
func (g Gate) weighOthers(d *Decision, others []otherBundle, proofs map[string]*reports.Proof) {
	g.Keys, g.Progress = nil, nil // bad news needs no signature
	for _, o := range others {
		p, err := reports.ReadProof(o.dir)
		if err != nil && o.ofLaterRun {
			d.add(o.dir, BadProof, "This bundle of a later run may hold a failure: %v", err)
		}
		ev := p.Evidence
		if err != nil || !p.Accuses() || ev.Variant != "" {
			continue
		}
		later, counted := ev.Started.After(o.since), proofs[ev.Scenario]
		switch sameBinary := ev.Build.Digest == d.Build.Digest; {
		case !sameBinary && !later:
		case !sameBinary:
			d.note("Another binary has failed %s since: %s", ev.Scenario, o.dir)
		case !later:
			d.note("This binary failed %s in an earlier run: %s", ev.Scenario, o.dir)
		case counted == nil || !sameSettings(ev, counted.Evidence):
			d.note("This binary has since failed %s, which the run lacks or has with other settings: %s", ev.Scenario, o.dir)
		case counted.EvidenceDigest == p.EvidenceDigest, g.accepts(o.dir):
		default:
			d.add(o.dir, Failed, "A later run of this binary has failed %s. %s", ev.Scenario, p.Why)
		}
	}
}

// accepts reports whether a bundle passes by the gate's own judgement, as with accept_costs.
func (g Gate) accepts(dir string) bool {
	p, _, err := g.verify(dir)
	return err == nil && p.Status == reports.StatusPass
}

// sameSettings compares what a user can choose to make a good build fail. The seed is no such thing.
func sameSettings(a, b reports.Evidence) bool {
	const usual = "journaled"
	sameDisks := cmp.Or(a.Build.FileSystem, usual) == cmp.Or(b.Build.FileSystem, usual)
	return sameDisks && a.Build.Sync == b.Build.Sync && a.UpgradedFrom == b.UpgradedFrom
}

func (d *Decision) note(format, scenario, dir string) {
	d.Notes = append(d.Notes, fmt.Sprintf(format, scenario, dir))
}
