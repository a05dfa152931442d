package history

// A Pull is one pull request of a workload's consumer client. It is not an [Op], because claims and steps count
// operations to measure the load. Scripts and the JetStream workload record their pulls as operations of the kind
// [Sent].
type Pull struct {
	Client   string `json:"client"`
	Target   string `json:"target"`             // the stream or bucket
	Consumer string `json:"consumer,omitempty"` // as in [Delivery]
	NoWait   bool   `json:"no_wait,omitempty"`
	Expires  int64  `json:"expires,omitempty"` // of a pull without heartbeats: how long the consumer may be silent
	Asked    int64  `json:"asked"`             // when the request was sent
	At       int64  `json:"at"`                // when it ended
	Messages int    `json:"messages,omitempty"`
	// TimedOut means that the client stopped waiting for a message, a status or a heartbeat that was due.
	TimedOut bool `json:"timed_out,omitempty"`
}

// Pull records a pull request that has ended.
func (r *Recorder) Pull(x Pull) {
	r.stamp(&x.At)
	r.write(tPull, &x, func(m *History) { m.Pulls = append(m.Pulls, x) })
}
