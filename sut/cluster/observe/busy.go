package observe

import "slices"

// This file decides whether the replicas of a stream that is still being written have converged. Such a stream
// always has messages in flight, so no poll may ever find its replicas equal. It counts as converged if its
// replicas keep up with each other, in one of two ways:
//
// Under heavy traffic, the stream grows by at least busyMessages per poll, and every replica is past the highest
// sequence of the previous poll, for busyPolls polls in a row.
//
// Under light traffic on a slow machine, the replicas complete requiredLaps laps in a row. A lap ends when every
// replica is past the highest sequence that any replica had when the lap began. Laps are counted for the last
// sequence and also for the first, because each replica expires messages on its own timer.
//
// The exact comparison of the replicas happens after the clients have stopped.

const (
	busyMessages = 50 // new messages per poll that make a stream busy
	busyPolls    = 3  // consecutive polls in which a busy stream's replicas must keep up

	// A lap that takes more than maxPollsPerLap polls resets the count of laps.
	requiredLaps   = 10
	maxPollsPerLap = 10
)

// busyStreamTracker holds each stream's progress as of the previous poll, by the stream's qualified name
// (Stream.Target).
type busyStreamTracker map[string]streamProgress

// streamProgress records for how long a stream's replicas have kept up with each other.
type streamProgress struct {
	lastSeq    uint64     // the highest sequence of any replica
	polls      int        // consecutive polls in which the stream was busy and its replicas kept up
	appendLaps lapCounter // laps of the last sequence
	expiryLaps lapCounter // laps of the first sequence
}

// lapCounter counts consecutive laps of a sequence number.
type lapCounter struct {
	done  int    // completed laps
	polls int    // polls in the current lap
	goal  uint64 // the highest sequence when the current lap began
}

// advance returns the counter after a poll in which the replicas' sequences range from lowest to highest. The
// count restarts if the replicas have diverged, if the sequences are equal, or if the lap has taken too long.
func (l lapCounter) advance(diverged bool, lowest, highest uint64) lapCounter {
	switch {
	case diverged, lowest == highest, l.polls >= maxPollsPerLap:
		return lapCounter{goal: highest}
	case lowest > l.goal:
		return lapCounter{done: l.done + 1, goal: highest}
	}
	l.polls++
	return l
}

// anyPair reports whether holds is true for any ordered pair of replicas.
func anyPair(replicas []replica, holds func(a, b replica) bool) bool {
	return slices.ContainsFunc(replicas, func(a replica) bool {
		return slices.ContainsFunc(replicas, func(b replica) bool { return holds(a, b) })
	})
}

// differsBeyondInFlight reports whether a lacks data that b has although both have the same last sequence, so that
// messages in flight cannot explain the difference. a.lacks(b) describes what a is missing, or is "".
func differsBeyondInFlight(a, b replica) bool { return a.Last == b.Last && a.lacks(b).Why != "" }

// differsBeyondExpiry is like differsBeyondInFlight, but also tolerates that a has expired more messages than b.
func differsBeyondExpiry(a, b replica) bool {
	lacksOnlyOldest := a.Msgs < b.Msgs && a.First > b.First && b.Msgs-a.Msgs <= a.First-b.First
	return differsBeyondInFlight(a, b) && !lacksOnlyOldest
}

// recordPoll updates each stream's progress from one poll's views, one per node, and marks the stream in agreed once
// its replicas have kept up for long enough.
func (b busyStreamTracker) recordPoll(views []View, agreed map[string]bool) {
	byStream := map[string][]replica{}
	for _, v := range views {
		for i, s := range v.Streams {
			byStream[s.Target] = append(byStream[s.Target], replica{v.Node, &v.Streams[i]})
		}
	}
	for target, replicas := range byStream {
		var firsts, lasts []uint64
		for _, s := range replicas {
			firsts, lasts = append(firsts, s.First), append(lasts, s.Last)
		}
		lowestLast := slices.Min(lasts)
		now := streamProgress{lastSeq: slices.Max(lasts)}
		before, polled := b[target]
		allReplicasAnswered := len(replicas) == min(replicas[0].Replicas, len(views))
		// leaderless describes a missing or disputed leader, and is "" if the replicas agree on one.
		if polled && allReplicasAnswered && leaderless(replicas).Why == "" { // otherwise all counts restart
			diverged := lowestLast < before.lastSeq || anyPair(replicas, differsBeyondExpiry)
			now.appendLaps = before.appendLaps.advance(anyPair(replicas, differsBeyondInFlight), lowestLast, now.lastSeq)
			now.expiryLaps = before.expiryLaps.advance(diverged, slices.Min(firsts), slices.Max(firsts))
			if lowestLast > before.lastSeq && now.lastSeq >= before.lastSeq+busyMessages {
				now.polls = before.polls + 1
			}
		}
		keepUp := now.polls >= busyPolls || max(now.appendLaps.done, now.expiryLaps.done) >= requiredLaps
		b[target] = now
		agreed[target] = agreed[target] || keepUp
	}
}
