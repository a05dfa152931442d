package observe

import "slices"

// A stream is busy if it takes busyMessages between two polls. Some are always in flight then, so no
// poll finds its replicas equal. They are compared when the clients have stopped.
const (
	busyMessages = 50
	busyPolls    = 3 // in a row, in which all replicas must keep up

	// On a slow machine a few messages are always in flight too. A lap ends when each replica has more than
	// any had at its start.
	slowLaps = 10
	lapPolls = 10 // at most
)

// busyStreams has what the last poll saw of each stream.
type busyStreams map[string]streak

type streak struct {
	last   uint64 // the highest sequence of any replica
	polls  int
	laps   laps // of the last sequence
	expiry laps // of the first: each replica expires messages by a timer of its own
}

type laps struct {
	done, polls int    // the polls are those of the current one
	mark        uint64 // the highest sequence at its start
}

// after counts laps while the replicas differ only in how far a sequence has come, from least to most.
func (l laps) after(diverged bool, least, most uint64) laps {
	switch {
	case diverged, least == most, l.polls >= lapPolls:
		return laps{mark: most}
	case least > l.mark:
		return laps{done: l.done + 1, mark: most}
	}
	l.polls++
	return l
}

func anyPair(ss []replica, holds func(a, b replica) bool) bool {
	return slices.ContainsFunc(ss, func(a replica) bool {
		return slices.ContainsFunc(ss, func(b replica) bool { return holds(a, b) })
	})
}

// beyondFlight reports a difference that no message in flight explains.
func beyondFlight(a, b replica) bool { return a.Last == b.Last && a.lacks(b) != "" }

// beyondExpiry reports a difference that remains when b has expired as much as a.
func beyondExpiry(a, b replica) bool {
	lacksOnlyOldest := a.Msgs < b.Msgs && a.First > b.First && b.Msgs-a.Msgs <= a.First-b.First
	return beyondFlight(a, b) && !lacksOnlyOldest
}

// note adds a busy stream to agreed once its replicas keep up: each has all that any had a poll earlier.
func (b busyStreams) note(vs []View, agreed map[string]bool) {
	copies := map[string][]replica{}
	for _, v := range vs {
		for i, s := range v.Streams {
			copies[s.Target] = append(copies[s.Target], replica{v.Node, &v.Streams[i]})
		}
	}
	for target, ss := range copies {
		var firsts, lasts []uint64
		for _, s := range ss {
			firsts, lasts = append(firsts, s.First), append(lasts, s.Last)
		}
		least, now := slices.Min(lasts), streak{last: slices.Max(lasts)}
		before, polled := b[target]
		if polled && len(ss) == min(ss[0].Replicas, len(vs)) && leaderless(ss) == "" {
			apart := least < before.last || anyPair(ss, beyondExpiry)
			now.laps = before.laps.after(anyPair(ss, beyondFlight), least, now.last)
			now.expiry = before.expiry.after(apart, slices.Min(firsts), slices.Max(firsts))
			if least > before.last && now.last >= before.last+busyMessages {
				now.polls = before.polls + 1
			}
		}
		keepUp := now.polls >= busyPolls || max(now.laps.done, now.expiry.done) >= slowLaps
		b[target], agreed[target] = now, agreed[target] || keepUp
	}
}
