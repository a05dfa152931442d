package check

// Headline is what a result adds to the figures that a reader asks for first.
type Headline struct {
	Target      string // of the writes; two claims may judge the same ones
	Acked, Lost int    // acknowledged writes of the test clients
	Keys        bool   // they are writes to a bucket, not messages
	// Gap is the longest time without an acknowledged write, in seconds. AppGap is that without a
	// success of the user's application.
	Gap, AppGap float64
	DeliveryGap float64 // see [DeliveryGap]
	// Of Publishes attempts, Failed got no acknowledgement. Errors counts them by kind, in words.
	Publishes, Failed int
	Errors            string
}

// headliner is a checker whose results count in the headline.
type headliner interface {
	headline(r Result) Headline
}

// Headline reads a result of this checker. Most checkers add nothing.
func (s Spec) Headline(r Result) Headline {
	c, _ := s.checker() // nil for an unknown one, which Run reports
	if h, ok := c.(headliner); ok {
		return h.headline(r)
	}
	return Headline{}
}

// ackedWrites is the headline of a result with the figure "acked", and those of lost writes.
func ackedWrites(target string, r Result, lost ...string) Headline {
	acked := r.sum("acked")
	return Headline{Target: target, Acked: acked, Lost: min(acked, r.sum(lost...))}
}

func (r Result) sum(figures ...string) (n int) {
	for _, name := range figures {
		v, _ := r.Figure(name)
		n += int(v)
	}
	return n
}
