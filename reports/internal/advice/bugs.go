package advice

import (
	"cmp"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/sut/knownbugs"
)

// maxBugs is how many bugs may fit equally well. A longer list helps nobody.
const maxBugs = 3

// likelyBugs names the bugs of the release that fit best.
func (f Failure) likelyBugs(streams []*stream) string {
	v := knownbugs.Version(f.Release)
	byFit, best := map[int][]string{}, 1
	for _, symptom := range knownbugs.Symptoms() {
		if !slices.Contains(symptom.Codes, f.Result.Code) {
			continue
		}
		for id, more := range symptom.Bugs {
			b := knownbugs.Find(id)
			if !b.Affects(v) {
				continue
			}
			fixed := cmp.Or(b.Remedy, "no fix is known")
			if in := b.FixedIn(v); in != "" {
				fixed = "fixed in " + in
			}
			for _, s := range streams {
				fit := s.fit(b, more)
				best = max(best, fit)
				byFit[fit] = append(byFit[fit], fmt.Sprintf("%s (bug %s, %s: %s)", b.What, id, fixed, b.Link))
			}
		}
	}
	bugs := once(byFit[best])
	if len(bugs) == 0 || len(bugs) > maxBugs {
		return ""
	}
	return fmt.Sprintf("Likely cause in nats-server %s: %s.", f.Release, strings.Join(bugs, "; or "))
}

// withoutLaterSteps leaves out the faults and changes after an outage, which cannot have caused it. The evidence of
// other failures may have the time of a write, before their fault.
func (f Failure) withoutLaterSteps() Failure {
	end := f.At
	switch gap := f.Spec.Headline(f.Result).Gap; {
	case f.At == 0:
		return f
	case f.Result.Code == check.CodeGapTooLong && gap > 0:
		end += int64(gap * 1e9)
	case f.Result.Code != check.CodeNotConverged:
		return f
	}
	h := *f.History
	h.Events = slices.DeleteFunc(slices.Clone(h.Events), func(e history.Event) bool {
		_, describes := e.Metadata()
		return e.At > end && !describes
	})
	f.History = &h
	return f
}

// fit is 0 unless the stream has all that the bug needs. Rare things count most, and a bug that the
// track record reproduces comes before its equals.
func (s *stream) fit(b knownbugs.Bug, more []string) int {
	fit := min(len(b.Shown), 1)
	for _, word := range slices.Concat(b.Needs, more) {
		if !s.has(word) {
			return 0
		}
		switch word {
		case "jetstream", "cluster", "replicas", "file", "consumers", "sync-always":
		case "election", "restarted", "killed", "one-replica":
			fit += 2
		default:
			fit += 4
		}
	}
	return fit
}

// sites counts the clusters of a run.
func sites(h *history.History) (hubs, leafs int) {
	var topology struct {
		Clusters []struct {
			LeafOf string `json:"leaf_of"`
		}
	}
	for _, e := range h.Events {
		if text, ok := e.Data["topology"].(string); ok {
			_ = json.Unmarshal([]byte(text), &topology) // else there are none
		}
	}
	for _, c := range topology.Clusters {
		if c.LeafOf != "" {
			leafs++
		}
	}
	return len(topology.Clusters) - leafs, leafs
}
