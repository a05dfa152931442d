package semantics

// Backlog tracks the newest matching messages that a stream may have when a consumer is created.
// The deliver policies last and last_per_subject skip the older ones.
type Backlog struct {
	policy string
	last   map[string]uint64 // highest sequence by subject; the key "" supersedes messages of any subject
}

// NewBacklog returns an empty backlog for a consumer's deliver policy.
func NewBacklog(c *ConsumerConfig) Backlog { return Backlog{c.DeliverPolicy, map[string]uint64{}} }

// Add adds a message. An empty subject means that the subject is unknown.
func (b Backlog) Add(seq uint64, subject string) {
	if b.policy != DeliverLastPerSubject {
		subject = ""
	}
	b.last[subject] = max(b.last[subject], seq)
}

// Supersedes reports whether the deliver policy may skip a message because the backlog has a newer
// one.
func (b Backlog) Supersedes(seq uint64, subject string) bool {
	return seq < max(b.last[subject], b.last[""])
}
