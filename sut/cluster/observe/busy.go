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
	last  uint64 // the highest sequence of any replica
	polls int
	laps  laps
}

type laps struct {
	done, polls int    // the polls are those of the current one
	mark        uint64 // the highest sequence at its start
}

// after counts laps while nothing but messages in flight tells the replicas apart.
func (l laps) after(ss []replica, least, most uint64) laps {
	diverged := slices.ContainsFunc(ss, func(a replica) bool {
		return slices.ContainsFunc(ss, func(b replica) bool { return a.Last == b.Last && a.lacks(b) != "" })
	})
	switch {
	case diverged, least == most, l.polls >= lapPolls:
		return laps{mark: most}
	case least > l.mark:
		return laps{done: l.done + 1, mark: most}
	}
	l.polls++
	return l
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
		least, now := ss[0].Last, streak{}
		for _, s := range ss {
			least, now.last = min(least, s.Last), max(now.last, s.Last)
		}
		before, polled := b[target]
		if polled && len(ss) == min(ss[0].Replicas, len(vs)) && leaderless(ss) == "" {
			now.laps = before.laps.after(ss, least, now.last)
			if least > before.last && now.last >= before.last+busyMessages {
				now.polls = before.polls + 1
			}
		}
		b[target], agreed[target] = now, agreed[target] || now.polls >= busyPolls || now.laps.done >= slowLaps
	}
}
