package health

import (
	"slices"
	"strings"
)

// withheld replaces a text that may name a stream or a consumer.
const withheld = "the details need a role with control: read"

// WithoutNames returns the status for a caller who may not learn which streams, consumers, users and roles exist. It
// keeps the counts and verdicts, so that the caller still sees that something is wrong.
func (s Status) WithoutNames() Status {
	s.Data.OnlyHere = nil
	for _, l := range []*List{&s.Data.Unreplicated, &s.Data.NoQuorum, &s.Data.Leaderless, &s.Data.Behind} {
		l.First = nil
	}
	for _, texts := range []*[]string{&s.Replicas.Differ.First, &s.Replicas.Healed.First, &s.Replicas.Kept.First,
		&s.Store.Damaged, &s.Store.Repaired, &s.Store.Rebuilt, &s.Store.Lost} {
		if len(*texts) > 0 {
			*texts = []string{withheld}
		}
	}
	for _, text := range []*string{&s.Posture.Why, &s.Store.Kept, &s.Store.Scrub.Waits} {
		if *text != "" {
			*text = withheld
		}
	}
	s.Access.Quarantined = []Quarantined{}

	s.Reasons = slices.Clone(s.Reasons)
	for i, reason := range s.Reasons {
		s.Reasons[i] = reasonWithoutName(reason)
	}
	s.Reasons, s.Reason = slices.Compact(s.Reasons), reasonWithoutName(s.Reason)
	return s
}

// reasonWithoutName replaces a reason that comes from one of the lists in [Data].
func reasonWithoutName(reason string) string {
	if strings.HasPrefix(reason, "stream ") || strings.HasPrefix(reason, "consumer ") {
		return "a stream or consumer is not current on this node"
	}
	return reason
}
