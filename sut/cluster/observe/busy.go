package observe

// A stream is busy if it takes busyMessages between two polls. Some are always in flight then, so no
// poll finds its replicas equal. They are compared when the clients have stopped.
const (
	busyMessages = 50
	busyPolls    = 3 // in a row, in which all replicas must keep up
)

// busyStreams has what the last poll saw of each stream.
type busyStreams map[string]streak

type streak struct {
	last  uint64 // the highest sequence of any replica
	polls int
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
		if polled && least > before.last && now.last >= before.last+busyMessages &&
			len(ss) == min(ss[0].Replicas, len(vs)) && leaderless(ss) == "" {
			now.polls = before.polls + 1
		}
		b[target], agreed[target] = now, agreed[target] || now.polls >= busyPolls
	}
}
