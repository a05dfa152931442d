package semantics

import (
	"cmp"
	"iter"
	"slices"
)

// This file models when a stream's limits may have evicted messages, so that the checkers can tell an eviction from a
// loss.

// Limit describes a stream limit that removes the oldest messages when it is exceeded.
type Limit struct {
	Name    string
	Value   func(*StreamConfig) int64 // returns the limit's value
	Refuses func(*StreamConfig) bool  // reports whether a full stream rejects new messages instead
	Bytes   bool                      // the limit counts bytes, not messages
}

// The limits of a stream.
var (
	MaxMsgs = Limit{
		Name:    "max_msgs",
		Value:   func(c *StreamConfig) int64 { return c.MaxMsgs },
		Refuses: (*StreamConfig).DiscardsNew,
	}
	MaxBytes = Limit{
		Name:    "max_bytes",
		Value:   func(c *StreamConfig) int64 { return c.MaxBytes },
		Refuses: (*StreamConfig).DiscardsNew,
		Bytes:   true,
	}
	MaxPerSubject = Limit{
		Name:    "max_msgs_per_subject",
		Value:   func(c *StreamConfig) int64 { return c.MaxPerSubject },
		Refuses: func(c *StreamConfig) bool { return c.NewPerSubject },
	}
)

// IsSet reports whether a configuration sets the limit.
func (l Limit) IsSet(c *StreamConfig) bool { return l.Value(c) > 0 }

// Held is a message that counts towards a limit.
type Held struct {
	Span         // not stored before From, and removed by something else by To
	Weight int64 // an upper bound on what the message counts towards the limit
}

// Overflows replays a log of messages against a limit. For each message, it yields the message's
// index and the number of oldest messages that the limit may have removed once that message is
// stored. The From times in log must not decrease.
//
// Each message counts from its earliest store time until it is certainly gone, so the result is an
// upper bound. For example, three messages of weight 1 that stay forever, with a limit of 2, yield
// (0, 0), (1, 0) and (2, 1).
func Overflows(log []Held, limit int64) iter.Seq2[int, int] {
	return func(yield func(int, int) bool) {
		var leaving []int // indexes of the messages that something else removes, by removal time
		for i, m := range log {
			if m.To < Forever {
				leaving = append(leaving, i)
			}
		}
		slices.SortFunc(leaving, func(a, b int) int { return cmp.Compare(log[a].To, log[b].To) })
		counted := make([]int64, len(log)) // each message's share of sum; 0 once dropped
		var sum int64
		oldest := 0
		drop := func(i int) { sum, counted[i] = sum-counted[i], 0 }
		for i, m := range log {
			for ; len(leaving) > 0 && log[leaving[0]].To < m.From; leaving = leaving[1:] {
				drop(leaving[0])
			}
			sum += m.Weight
			counted[i] = m.Weight
			for ; sum > limit; oldest++ {
				drop(oldest)
			}
			if !yield(i, oldest) {
				return
			}
		}
	}
}
