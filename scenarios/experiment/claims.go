package experiment

import (
	"cmp"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/traffic"
)

// Default bounds. A split vote repeats an election of up to 9 s.
const (
	defaultWriteGap = 25 * time.Second
	defaultRecovery = time.Minute
	anyLoss         = "any"

	// density is the share of the usual operations that claims demand: users may choose low rates.
	density = 0.1
)

// window is the time with faults, and the time after them in which clients recover.
func window() check.Window { return engine.Window("faults", "faults-end") }

func (f *File) claims(r *engine.Run) []reports.Claim {
	var cs []reports.Claim
	if f.App != nil {
		cs = f.appClaims(r)
	}
	for _, l := range f.Load {
		if l.Do == doPublish {
			cs = append(cs, f.writesGoOn(l))
		}
	}
	cs = append(append(cs, f.recovers(r)), f.dataClaims(r)...)
	return distinct(append(cs, engine.FaultsInForce(r), engine.EnoughTraffic(check.Preconditions{MinOps: 300,
		MinBefore: 100, MinDuring: 10, MinAfter: 20, Drained: f.ReadBack()})))
}

// DataClaims are about what the cluster stores, whatever the faults were.
func (f *File) DataClaims(r *engine.Run) []reports.Claim { return distinct(f.dataClaims(r)) }

func (f *File) dataClaims(r *engine.Run) (cs []reports.Claim) {
	for _, l := range f.Load {
		cs = append(cs, f.claimsOf(r, l)...)
	}
	cs = append(cs, f.replicasAgree()...)
	for _, s := range f.streams() {
		cs = append(cs, traffic.Kept(s, false))
	}
	for _, o := range f.copies() {
		cs = append(cs, copied(o))
	}
	f.nameUnexamined(r)
	return cs
}

// ReadBack lists the streams and buckets whose content test clients compare with what they wrote.
func (f *File) ReadBack() (targets []string) {
	for _, l := range f.Load {
		if l.Do == doPublish || l.Do == doKV {
			targets = append(targets, l.To)
		}
	}
	return targets
}

func (f *File) writesGoOn(l Load) reports.Claim {
	gap := cmp.Or(f.Checks.LongestWriteGap, defaultWriteGap)
	return engine.Claim("write-gap", fmt.Sprintf("Writes to %s go on: the longest time without an "+
		"acknowledged publish is below %v.", l.To, gap),
		check.Availability{Window: window(), Kinds: []string{string(history.Publish)}, Targets: []string{l.To},
			MaxGapSeconds: gap.Seconds(), MinOK: 10})
}

// claimsOf are about the data of the test clients of one line of the file.
func (f *File) claimsOf(r *engine.Run, l Load) (cs []reports.Claim) {
	switch l.Do {
	case doKV:
		return []reports.Claim{traffic.Linearizable(r, l.To, 200), f.durable(l.To)}
	case doOrdered:
		return []reports.Claim{traffic.Followed(l.To, l.followers())}
	case doWatch:
		return []reports.Claim{traffic.Watched(l.To, l.followers())}
	case doQueue:
		return []reports.Claim{traffic.Queued(l.To)}
	case doAppend:
		return []reports.Claim{traffic.Appended(l.To)}
	}
	if f.Checks.LostMessages != anyLoss {
		cs = append(cs, traffic.Intact(l.To, 100))
	}
	if l.Repeat > 0 {
		cs = append(cs, traffic.Deduplicated(l.To))
	}
	return cs
}

// durable expects of a bucket as many revisions as the file lets it keep.
func (f *File) durable(bucket string) reports.Claim {
	c := traffic.Durable(bucket)
	if o := f.object("KV_" + bucket); o != nil && o.StreamConfig.MaxMsgsPerSubject > 0 {
		c.Spec = check.Of(check.KVDurable{Target: bucket, MinKeys: traffic.KVKeys,
			History: int(o.StreamConfig.MaxMsgsPerSubject)})
	}
	return c
}

func (f *File) recovers(r *engine.Run) reports.Claim {
	limit := cmp.Or(f.Checks.Recovery, defaultRecovery)
	return engine.Claim("recovery", fmt.Sprintf("After each fault all nodes are healthy and all replicas agree within %v.",
		limit),
		check.Converged{Min: r.Count(engine.KindConverge), Buckets: -1, Nodes: f.Cluster.Size, MaxSeconds: limit.Seconds()})
}

// replicasAgree has one claim for all streams with the same number of copies on disk.
func (f *File) replicasAgree() []reports.Claim {
	targets := map[int][]string{}
	for _, s := range f.streams() {
		replicas := min(defaultSize, f.Cluster.Size)
		if o := f.object(s); o != nil && o.InMemory() {
			continue
		} else if o != nil {
			replicas = o.Replicas
		}
		targets[replicas] = append(targets[replicas], f.Account+"/"+s)
	}
	var cs []reports.Claim
	for _, replicas := range slices.Sorted(maps.Keys(targets)) {
		cs = append(cs, engine.Claim("replicas-agree", "The files of all replicas hold the same messages, every checksum "+
			"verified.", check.ReplicaAgreement{Targets: targets[replicas], Source: "blocks", Nodes: replicas,
			AllowDeleted: true}))
	}
	return cs
}

// appClaims are about the application: its connections, its exits, its health URL, and what it
// reports.
func (f *File) appClaims(r *engine.Run) (cs []reports.Claim) {
	if limit, ok := appWait(f.Checks.AppStart); ok {
		cs = append(cs, holds("app-connects", fmt.Sprintf("The application connects within %v, before the first fault.",
			limit), appConnects))
	} else {
		r.NotExamined("Whether the application connects before the first fault: the file says 'app_start: any'.")
	}
	if _, ok := appWait(f.Checks.AppRecovery); ok {
		cs = append(cs, holds("app-recovers", "The application works again after the last fault.", appRecovers))
	} else {
		r.NotExamined("Whether the application works after the last fault: the file says 'app_recovery: any'.")
	}
	cs = append(cs, engine.Claim("app-exits", fmt.Sprintf("The application ends with an error at most %d times.",
		f.Checks.AppFailures), check.Measured{Names: []string{appTarget},
		Bounds: []check.Bound{check.AtMost("failures", float64(f.Checks.AppFailures))}}))
	if matches(`[^|]\|[^|]`, f.App.Run) {
		r.NotExamined("What the application prints at its end: SIGTERM also ends the programs behind the '|' in 'run'.")
	}
	said := reported(r)
	for _, sentence := range said.unexamined {
		r.NotExamined(sentence)
	}
	if said.calls || f.Checks.LongestAppGap > 0 {
		cs = append(cs, serves("app-serves", "The application's operations succeed", appTarget, f.Checks.LongestAppGap))
	}
	if f.App.Health != "" {
		cs = append(cs, serves("app-healthy", "The application's health URL answers 2xx", healthTarget,
			f.Checks.LongestUnhealthy))
	}
	if said.unreadable {
		cs = append(cs, holds("app-readable", "Every claim of the application can be understood.", appReadable))
	}
	for _, text := range said.claims {
		cs = append(cs, holds("app-claim", "The application claims: "+strings.TrimSuffix(text, ".")+".",
			claimPrefix+strconv.Quote(text)))
	}
	return cs
}

// holds claims that [recordOutcome] has recorded a name, and never with a failure.
func holds(id, text, name string) reports.Claim {
	return engine.Claim(id, text, check.Measured{Names: []string{name},
		Bounds: []check.Bound{check.AtMost(check.FigureFailed, 0)}})
}

func serves(id, what, target string, limit time.Duration) reports.Claim {
	text := what + "; the longest time without a success is reported."
	if limit > 0 {
		text = fmt.Sprintf("%s; the longest time without a success is below %v.", what, limit)
	}
	return engine.Claim(id, text, check.Availability{Window: window(), Kinds: []string{string(history.Call)},
		Targets: []string{target}, MaxGapSeconds: limit.Seconds()})
}

// appRecord is what a history has about the application.
type appRecord struct {
	calls, unreadable  bool
	claims, unexamined []string
}

func reported(r *engine.Run) (said appRecord) {
	r.Rec.Last(func(h *history.History) {
		for i := range h.Ops {
			said.calls = said.calls || h.Ops[i].Target == appTarget
		}
		for i := range h.Events {
			e := &h.Events[i]
			quoted, isClaim := strings.CutPrefix(e.Name, claimPrefix)
			text, _ := strconv.Unquote(quoted) // output.claim has quoted it
			switch {
			case e.Name == unexaminedNote:
				said.unexamined = append(said.unexamined, e.Detail)
			case e.Name == appReadable:
				said.unreadable = true
			case isClaim && !slices.Contains(said.claims, text):
				said.claims = append(said.claims, text)
			}
		}
	})
	return said
}

// distinct numbers claims with the same id, as for two streams. All demand as much traffic as users
// may choose.
func distinct(cs []reports.Claim) []reports.Claim {
	seen := map[string]int{}
	for i := range cs {
		cs[i].Spec = cs[i].Spec.Sparser(density)
		id := cs[i].ID
		if seen[id]++; seen[id] > 1 {
			cs[i].ID = fmt.Sprintf("%s-%d", id, seen[id])
		}
	}
	return cs
}
