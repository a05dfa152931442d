package explore

import (
	"cmp"
	"fmt"
	"maps"
	"slices"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/explore/bugs"
	"github.com/unibus/unibus/scenarios/internal/explore/variant"
	"github.com/unibus/unibus/sut/cluster"
)

// Known returns the name of the known bug that a failure of the run shows, or "". Once a known bug has
// damaged a stream, it also explains its stalls and wrong counts in the run, but no loss. A failure that the
// baseline lacks is never known, nor is a [Finding.Loss].
func (r Result) Known(f Failure) string {
	if r.compared[f].verdict == baselinePasses || r.symptoms[f].loss {
		return ""
	}
	s := r.symptoms[f]
	for _, other := range r.Failed {
		if o := r.symptoms[other]; s.stream != "" && o.stream == s.stream && bugs.Entails(o.known, f.Name()) {
			s.known = cmp.Or(s.known, o.known)
		}
	}
	return s.known
}

// DescribeBug says what a known bug does, and where it is written down.
func DescribeBug(name string) string {
	for _, b := range bugs.Known() {
		if b.ID == name {
			return fmt.Sprintf("%s: %s (%s)", b.ID, b.Facts().What, b.Facts().Link)
		}
	}
	return name // only another release of chaos knows it
}

// recognise looks a symptom up among the known bugs and in the reviewed list.
func (r Result) recognise(f Failure, s symptom) symptom {
	found := Finding{Target: Target{Nodes: len(r.logs.text)}, Failure: f, Errors: s.errors, Run: r.Run}
	marks := found.Marks()
	marks.Stream, marks.Logs = s.stream, slices.Collect(maps.Values(r.logs.text))
	known := bugs.Recognise(r.build, marks)
	if r.build == string(engine.DefaultKind) {
		s.accepted = bugs.Accepted(marks, r.options[s.stream])
		harm := cmp.Or(s.harm, check.Spec{}.Harm(check.Result{Code: f.Code}))
		s.loss = harm.ToData() && !s.accepted && !bugs.SharedLoss(known)
	}
	if !s.loss {
		s.known = known
	}
	return s
}

// withHarm gives symptoms the harm of the result that has them.
func withHarm(harm check.Harm, all []symptom) []symptom {
	for i := range all {
		all[i].harm = harm
	}
	return all
}

// forgetKnown makes all failures of the run new.
func (r *Result) forgetKnown() {
	for f, s := range r.symptoms {
		s.known = ""
		r.symptoms[f] = s
	}
}

// buildOf names a source folder by the version that it states.
func buildOf(b reports.Build) string {
	return cluster.Build{Kind: cluster.Kind(b.Kind), Version: b.Version}.String()
}

// Marks is what the signatures of bugs are compared with.
func (f Finding) Marks() bugs.Failure {
	return bugs.Failure{Name: f.Name(), Text: f.Detail, Steps: f.Lines(), Features: f.Circumstances(),
		Errors: append(slices.Clip(f.Errors), f.Detail)} // the detail of an older finding has its errors
}

// Circumstances names all of a run but its steps: the cluster, its settings, the stage and the
// clients.
func (f Finding) Circumstances() []string {
	all := []string{fmt.Sprintf("%d nodes", len(variant.LayoutOf(f.Variant, f.Nodes).Members()))}
	if f.Topology != "" {
		all = append(all, "topology "+f.Topology)
	}
	if f.FileSystem != "" {
		all = append(all, "file system "+string(f.FileSystem))
	}
	if f.OneDown {
		all = append(all, oneDown)
	}
	if f.Corrupts {
		all = append(all, "corrupts")
	}
	if f.LockPauses != "" {
		all = append(all, "lock pauses "+string(f.LockPauses))
	}
	return slices.Concat(all, f.Settings, []string{cmp.Or(f.Stage, Running)}, f.Workloads, f.Features)
}
