package check

// A report opens with a few figures for the whole run, such as the number of acked and lost writes. Each checker names
// the figures in its Result differently, so this file converts them to one form that the report can add up.

// Headline is a result's contribution to the summary figures at the top of a report.
type Headline struct {
	Target      string // stream or bucket written to; several claims may count the same writes
	Acked, Lost int    // the test clients' acked writes, and how many of them were lost
	Keys        bool   // the writes are KV updates rather than stream messages
	// Gap is the longest time without an acked write, and AppGap the longest time without a successful
	// operation of the application. Both are in seconds.
	Gap, AppGap float64
	DeliveryGap float64 // see [DeliveryGap]
	// Publishes counts the publish attempts, and Failed the attempts without an ack. Errors breaks the
	// failures down, as in "12 timeout, 3 no-responders".
	Publishes, Failed int
	Errors            string
	// AppRequests counts the application's accepted requests that were checked, and AppMessages its published messages.
	AppRequests, AppMessages int
}

// A headliner is a checker that contributes to the headline.
type headliner interface {
	headline(r Result) Headline
}

// Headline extracts the headline figures from a result of this checker. For most checkers it
// returns the zero value.
func (s Spec) Headline(r Result) Headline {
	c, _ := s.checker() // nil for an unknown one, which Run reports
	if h, ok := c.(headliner); ok {
		return h.headline(r)
	}
	return Headline{}
}

// ackedWrites builds a headline from r's "acked" figure and the named figures that count lost
// writes.
func ackedWrites(target string, r Result, lost ...string) Headline {
	acked := r.sum("acked")
	return Headline{Target: target, Acked: acked, Lost: min(acked, r.sum(lost...))}
}

// sum adds up the named figures. A missing figure counts as 0.
func (r Result) sum(figures ...string) (n int) {
	for _, name := range figures {
		v, _ := r.Figure(name)
		n += int(v)
	}
	return n
}
