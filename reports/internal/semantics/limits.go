package semantics

import (
	"cmp"
	"iter"
	"slices"
)

// Limit is one that makes a stream drop its oldest messages.
type Limit struct {
	Name    string
	Of      func(*StreamConfig) int64
	Refuses func(*StreamConfig) bool // new messages instead
	Bytes   bool                     // it counts bytes, and not messages
}

// The limits of a stream.
var (
	MaxMsgs  = Limit{"max_msgs", func(c *StreamConfig) int64 { return c.MaxMsgs }, (*StreamConfig).DiscardsNew, false}
	MaxBytes = Limit{"max_bytes", func(c *StreamConfig) int64 { return c.MaxBytes }, (*StreamConfig).DiscardsNew, true}

	MaxPerSubject = Limit{"max_msgs_per_subject", func(c *StreamConfig) int64 { return c.MaxPerSubject },
		func(c *StreamConfig) bool { return c.NewPerSubject }, false}
)

// On reports whether a configuration has the limit.
func (l Limit) On(c *StreamConfig) bool { return l.Of(c) > 0 }

// Held is a message that counts towards a limit.
type Held struct {
	Span         // it was not stored before From, and something else has removed it by To
	Weight int64 // at most
}

// Overflows yields for each message of a log how many of the oldest a limit may have removed once it is
// stored: those that do not fit beside the newer ones that may be there then. From must not decrease.
func Overflows(log []Held, limit int64) iter.Seq2[int, int] {
	return func(yield func(int, int) bool) {
		var leaving []int
		for i, m := range log {
			if m.To < Forever {
				leaving = append(leaving, i)
			}
		}
		slices.SortFunc(leaving, func(a, b int) int { return cmp.Compare(log[a].To, log[b].To) })
		counted, sum, oldest := make([]int64, len(log)), int64(0), 0
		drop := func(i int) { sum, counted[i] = sum-counted[i], 0 }
		for i, m := range log {
			for ; len(leaving) > 0 && log[leaving[0]].To < m.From; leaving = leaving[1:] {
				drop(leaving[0])
			}
			sum, counted[i] = sum+m.Weight, m.Weight
			for ; sum > limit; oldest++ {
				drop(oldest)
			}
			if !yield(i, oldest) {
				return
			}
		}
	}
}
