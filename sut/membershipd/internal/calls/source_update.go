package calls

import (
	"cmp"
	"fmt"
	"slices"

	"github.com/nats-io/nats-server/v2/server"
)

// This file rejects a configuration update that would make a stream copy messages from a source a second time
// (workaround SourceDuplicates).
//
// nats-server identifies a source by its origin, its filter and its transforms. If an update changes the filter from
// "orders.eu" to "orders.*", the server removes one source and adds another, which starts at the beginning of the
// origin and copies all of "orders.eu" again. Continuing at the old position would be wrong too, because it would skip
// the earlier messages of "orders.us". Only the user knows which messages the stream needs, so the update must say
// where to start.

// checkSourceUpdate returns an error if next replaces one of the current sources with a source that selects some of
// the same messages, and that has no start sequence of its own.
func checkSourceUpdate(current, next []*server.StreamSource) error {
	removed := sourcesNotIn(current, next)
	for _, added := range sourcesNotIn(next, current) {
		for _, old := range removed {
			// A start sequence that the update has merely kept is where the old source began, not where it is now.
			hasNewStart := added.OptStartSeq > 0 && added.OptStartSeq != old.OptStartSeq
			// A source with a durable consumer resumes where that consumer is, and cannot have a start sequence.
			if hasNewStart || added.Consumer != nil || !sourcesOverlap(old, added) {
				continue
			}
			return fmt.Errorf("changing the filter or transforms of the source %s would copy its messages again; "+
				"set its opt_start_seq to the first sequence of %[1]s that you still need, or keep the source "+
				"and add another for the new subjects", added.Name)
		}
	}
	return nil
}

// sourcesNotIn returns the sources that the server would not recognize among others.
func sourcesNotIn(sources, others []*server.StreamSource) []*server.StreamSource {
	return slices.DeleteFunc(slices.Clone(sources), func(s *server.StreamSource) bool {
		return s == nil || slices.ContainsFunc(others, func(other *server.StreamSource) bool {
			return other != nil && sameOrigin(s, other) && slices.Equal(transformsOf(s), transformsOf(other))
		})
	})
}

// sourcesOverlap reports whether a message can match both sources. An invalid filter matches nothing.
func sourcesOverlap(a, b *server.StreamSource) bool {
	if !sameOrigin(a, b) {
		return false
	}
	for _, x := range transformsOf(a) {
		for _, y := range transformsOf(b) {
			if server.IsValidSubject(x.Source) && server.SubjectsCollide(x.Source, y.Source) {
				return true
			}
		}
	}
	return false
}

func sameOrigin(a, b *server.StreamSource) bool {
	if a.External == nil || b.External == nil {
		return a.Name == b.Name && a.External == b.External
	}
	return a.Name == b.Name && a.External.ApiPrefix == b.External.ApiPrefix
}

// transformsOf returns a source's filter or transforms in the form that the server compares, in
// StreamSource.composeIName.
func transformsOf(s *server.StreamSource) []server.SubjectTransformConfig {
	transforms := slices.Clone(s.SubjectTransforms)
	if len(transforms) == 0 {
		transforms = []server.SubjectTransformConfig{{Source: s.FilterSubject}}
	}
	for i, t := range transforms {
		transforms[i] = server.SubjectTransformConfig{Source: cmp.Or(t.Source, ">"), Destination: cmp.Or(t.Destination, ">")}
	}
	return transforms
}
