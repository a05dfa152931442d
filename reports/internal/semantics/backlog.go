package semantics

// Backlog is the selected messages that a stream has when a consumer is created.
type Backlog struct {
	policy string
	last   map[string]uint64 // by subject; "" has a sequence that may supersede any
}

// NewBacklog returns an empty one.
func NewBacklog(c *ConsumerConfig) Backlog { return Backlog{c.DeliverPolicy, map[string]uint64{}} }

// Add adds a message. "" is an unknown subject.
func (b Backlog) Add(seq uint64, subject string) {
	if b.policy != DeliverLastPerSubject {
		subject = ""
	}
	b.last[subject] = max(b.last[subject], seq)
}

// Supersedes reports whether the policy last or last_per_subject skips a message for a later one.
func (b Backlog) Supersedes(seq uint64, subject string) bool {
	return seq < max(b.last[subject], b.last[""])
}
