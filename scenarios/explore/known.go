package explore

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/dustin/go-humanize/english"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/explore/bugs"
	"github.com/unibus/unibus/scenarios/internal/explore/variant"
	"github.com/unibus/unibus/sut/cluster"
	"github.com/unibus/unibus/sut/cluster/program"
)

// This file recognises known nats-server bugs (package bugs) in the failures of a run, so that a search for bugs
// reports only what is new. Three kinds of failure are never written off as known: a regression against the baseline,
// which is an earlier build; data loss on membershipd, unless it is listed as accepted; and data loss in a user's
// experiment, because a search with -f asks whether that configuration is safe, and not whether a bug is new.
//
// A Failure names a failed check, and its symptom holds the details from one run. A signature is the pattern by which
// package bugs recognises a bug from a failure's name, facts, steps and logs.

// Known returns the name of the known bug that explains failure f, or "". A known bug that has damaged a stream
// also explains that stream's stalls and wrong counts in the same run, but not a loss. Known returns "" for a
// failure that the baseline was shown to lack, for a [Finding.Loss], and for a loss in a user's experiment.
func (r Result) Known(f Failure) string {
	s := r.symptoms[f]
	if r.compared[f].showsRegression() || s.loss || s.lossInExperiment {
		return ""
	}
	if s.known != "" || s.stream == "" { // without a stream, no other failure can explain this one
		return s.known
	}
	for _, other := range r.Failed {
		if o := r.symptoms[other]; o.stream == s.stream && bugs.ExplainsFailure(o.known, f.Name()) {
			return o.known
		}
	}
	return ""
}

// DescribeBug returns a one-line description of a known bug, with a link to its documentation.
func DescribeBug(name string) string {
	for _, b := range bugs.Known() {
		if b.ID == name {
			return fmt.Sprintf("%s: %s (%s)", b.ID, b.Facts().What, b.Facts().Link)
		}
	}
	return name // the name comes from another release of chaos
}

// matchKnownBug returns s, the symptom of failure f, with these fields set:
//
//   - known: the known bug whose signature f matches, unless f is a loss;
//   - accepted: f is on the list of membershipd's investigated and accepted failures;
//   - loss: membershipd lost or altered data or undid a removal, and f is not on that list;
//   - lossInExperiment: the cluster of a user's experiment did so, or failed with a known bug that loses data.
func (r Result) matchKnownBug(f Failure, s symptom) symptom {
	logsByNode := r.logs.text
	marks := Finding{Target: Target{Nodes: len(logsByNode)}, Failure: f, Identity: &s.identity, Errors: s.errors,
		Run: r.Run}.Marks()
	marks.Stream, marks.Count = s.stream, s.count
	marks.Logs = slices.Collect(maps.Values(logsByNode))
	// If the symptom does not state its harm, the failure's code implies it.
	harm := cmp.Or(s.harm, check.Spec{}.Harm(check.Result{Code: f.Code}))
	if r.build == string(engine.DefaultKind) { // membershipd
		s.accepted = bugs.Accepted(marks, r.streamOptions[s.stream])
		s.loss = harm.ToData() && !s.accepted
	}
	if !s.loss {
		s.known = bugs.Recognise(r.build, marks)
	}
	// A loss need not fail a claim about data. For example, a stream that cannot be recovered shows only as a stall.
	s.lossInExperiment = r.ofExperiment && !s.accepted && (harm.ToData() || program.KnownBug(s.known).Loses)
	return s
}

// withHarm sets the harm of every symptom, in place.
func withHarm(harm check.Harm, all []symptom) []symptom {
	for i := range all {
		all[i].harm = harm
	}
	return all
}

// clearKnownBugs clears the known bug of every failure, so that all are reported as new (Options.AllNew).
func (r *Result) clearKnownBugs() {
	for f, s := range r.symptoms {
		s.known = ""
		r.symptoms[f] = s
	}
}

// buildOf returns the build's kind and version, such as "nats-server@v2.15.3", even if it came from a source
// directory.
func buildOf(b reports.Build) string {
	return cluster.Build{Kind: cluster.Kind(b.Kind), Version: b.Version}.String()
}

// Marks returns the properties of the finding that the signatures of known bugs are matched against.
func (f Finding) Marks() bugs.Failure {
	size := fmt.Sprintf("%d nodes", f.nodeCount()) // signatures match "1 nodes"
	return bugs.Failure{Name: f.Name(), Facts: strings.Fields(cmp.Or(f.Identity, &Identity{}).Facts), Text: f.Detail,
		Steps: f.Lines(), Features: f.circumstances(size),
		Errors: append(slices.Clip(f.Errors), f.Detail)} // older findings have their errors in the detail
}

// Circumstances describes everything about the run except its steps: the cluster, its settings, its state when the
// faults began (the stage), the workloads and their features.
func (f Finding) Circumstances() []string {
	return f.circumstances(english.Plural(f.nodeCount(), "node", ""))
}

func (f Finding) nodeCount() int { return len(variant.LayoutOf(f.Variant, f.Nodes).Members()) }

// circumstances implements [Finding.Circumstances], given the text for the cluster's size.
func (f Finding) circumstances(size string) []string {
	all := []string{size}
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
