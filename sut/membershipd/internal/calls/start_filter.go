package calls

import (
	"slices"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file makes a consumer with the deliver policy last_per_subject respect its filters (workaround ConsumerStart).
//
// The server lists the last message of each matching subject when the consumer starts, and delivers that list without
// looking at the filters again. If the filters cover the stream's configured subjects, it lists all subjects
// (filterIsAll). But a stream can hold other subjects too: from a source, from a subject transform, or from before an
// update of its subjects.

// keepFiltersApplied corrects the list of a consumer that has been elected, now and after each reset, which makes the
// server build the list again.
func (s *stream) keepFiltersApplied(c seam.Ledger) {
	if c.Config().DeliverPolicy != server.DeliverLastPerSubject {
		return
	}
	prune := func(c seam.Ledger) {
		if c.HasSkipList() {
			s.applyIgnoredFilters(c)
		}
	}
	prune(c)
	c.AfterReset(prune)
}

// applyIgnoredFilters removes the messages that do not match from a new consumer's list. It returns false if the server
// cannot have listed such messages.
func (s *stream) applyIgnoredFilters(c seam.Ledger) bool {
	config := c.Config()
	if config.DeliverPolicy != server.DeliverLastPerSubject || !s.workarounds.On(workaround.ConsumerStart) ||
		!s.mayIgnoreFilters(seam.FiltersOf(config)) {
		return false
	}
	pruned := c.PruneSkipList(func(seq uint64) bool { return !s.mayDeliver(config, seq) })
	s.workarounds.CountIf(pruned, workaround.ConsumerStart)
	return true
}

// mayIgnoreFilters reports whether the filters may cover the stream's configured subjects, but not all its messages. It
// reads no message, so that an ordinary key-value watcher starts as fast as on plain nats-server.
func (s *stream) mayIgnoreFilters(filters []string) bool {
	subjects := s.replica.Config().Subjects
	// A subject that is matched as if it were a literal may match a narrower filter too, which costs only time.
	uncovered := func(subject string) bool {
		return !slices.ContainsFunc(filters, func(filter string) bool { return server.SubjectMatchesFilter(subject, filter) })
	}
	if len(filters) != len(subjects) || slices.ContainsFunc(subjects, uncovered) || slices.Contains(filters, ">") {
		return false
	}
	// A write between the counts could hide a message that does not match, so the counts are valid only without one.
	before := s.state()
	var matching uint64
	for _, filter := range filters { // a consumer's filters do not overlap
		state, err := s.store.FilteredState(0, filter)
		if err != nil {
			return true
		}
		matching += state.Msgs
	}
	after := s.state()
	return matching != before.Msgs || after.LastSeq != before.LastSeq
}
