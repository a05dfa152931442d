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

// This file matches a failure against the catalog of nats-server bugs in package knownbugs. A symptom links failure
// codes to the bugs that can cause them. Both the bug and the symptom list preconditions as keywords, such as
// "killed", which facts.go evaluates against the history of the run.

// maxBugs is the largest number of equally likely bugs worth listing. If more match, the advice names none.
const maxBugs = 3

// Points that a precondition adds to a bug's score.
const (
	commonWeight = 2
	rareWeight   = 4
)

// likelyBugs returns a sentence that names the known bugs of f.Release that best match the failure, or "". A bug
// is a candidate if it can cause the failure's code, and candidates are ranked by [stream.score].
func (f Failure) likelyBugs(streams []*stream) string {
	version := knownbugs.Version(f.Release)
	byScore := map[int][]string{}
	best := 1 // a score of 0 is no match
	for _, symptom := range knownbugs.Symptoms() {
		if !slices.Contains(symptom.Codes, f.Result.Code) {
			continue
		}
		for id, symptomNeeds := range symptom.Bugs {
			bug := knownbugs.Find(id)
			if !bug.Affects(version) {
				continue
			}
			fixed := cmp.Or(bug.Remedy, "no fix is known")
			if in := bug.FixedIn(version); in != "" {
				fixed = "fixed in " + in
			}
			for _, s := range streams {
				score := s.score(bug, symptomNeeds)
				best = max(best, score)
				byScore[score] = append(byScore[score],
					fmt.Sprintf("%s (bug %s, %s: %s)", bug.What, id, fixed, bug.Link))
			}
		}
	}
	bugs := sortedUnique(byScore[best])
	if len(bugs) == 0 || len(bugs) > maxBugs {
		return ""
	}
	return fmt.Sprintf("Likely cause in nats-server %s: %s.", f.Release, strings.Join(bugs, "; or "))
}

// withoutLaterEvents returns f without the faults and changes that followed an outage and so cannot have caused
// it. Stream metadata is kept. Other kinds of failure are returned unchanged, because their f.At may be the time
// of a write, which precedes the fault that lost it.
func (f Failure) withoutLaterEvents() Failure {
	end := f.At // later events are dropped
	switch gap := f.Spec.Headline(f.Result).Gap; {
	case f.At == 0: // the time of the failure is unknown
		return f
	case f.Result.Code == check.CodeGapTooLong && gap > 0:
		end += int64(gap * 1e9) // the outage lasted for gap seconds, and an event during it may have prolonged it
	case f.Result.Code != check.CodeNotConverged:
		return f
	}
	h := *f.History
	h.Events = slices.DeleteFunc(slices.Clone(h.Events), func(e history.Event) bool {
		_, isMetadata := e.Metadata()
		return e.At > end && !isMetadata
	})
	f.History = &h
	return f
}

// score rates how well bug b matches the stream. It is 0 unless every precondition in b.Needs and symptomNeeds
// holds. Rare preconditions weigh more than common ones, and one extra point breaks ties in favor of a bug that a
// scenario reproduces.
func (s *stream) score(b knownbugs.Bug, symptomNeeds []string) int {
	score := min(len(b.Shown), 1) // b.Shown is empty unless a scenario reproduces the bug
	for _, word := range slices.Concat(b.Needs, symptomNeeds) {
		if !s.meetsPrecondition(word) {
			return 0
		}
		switch word {
		case "jetstream", "cluster", "replicas", "file", "consumers", "sync-always": // too common to count
		case "election", "restarted", "killed", "one-replica":
			score += commonWeight
		default:
			score += rareWeight
		}
	}
	return score
}

// countClusters returns the number of hub clusters and leaf clusters in the run's topology.
func countClusters(h *history.History) (hubs, leafs int) {
	var topology struct {
		Clusters []struct {
			LeafOf string `json:"leaf_of"`
		}
	}
	for _, e := range h.Events {
		if text, ok := e.Data["topology"].(string); ok {
			_ = json.Unmarshal([]byte(text), &topology) // an unreadable topology has no clusters
		}
	}
	for _, c := range topology.Clusters {
		if c.LeafOf != "" {
			leafs++
		}
	}
	return len(topology.Clusters) - leafs, leafs
}
