package checkup

import (
	"cmp"
	"slices"
	"time"
)

const (
	maxStall      = 5 * time.Second // a busy server may take this long to deliver
	maxUnattended = time.Minute     // between two pulls of a client that polls
)

var consumerChecks = []check{
	{
		id: "consumer-ahead", about: "consumers against their streams", needs: accountAccess, passes: true,
		judge:    ofConsumers(consumerAhead),
		severity: Critical, problem: "Consumers are ahead of their stream: they skip the next messages",
	},
	{
		id: "consumer-stalled", about: "stalled consumers", needs: accountAccess, passes: true,
		judge:    ofConsumers(notDelivering, notRedelivering),
		severity: Critical, problem: "Consumers have messages and waiting clients, and deliver nothing",
	},
	{
		id: "ack-window-full", about: "ack windows", needs: accountAccess, passes: true, judge: ofConsumers(ackWindowFull),
		severity: Critical, problem: "Consumers are stuck at max_ack_pending: they deliver no new messages",
	},
	{
		id: "consumer-skipped", about: "skipped messages", needs: accountAccess, passes: true,
		judge:    ofConsumers(overtaken, tooFewDeliveries),
		severity: Warning, problem: "Consumers have missed messages",
	},
	{
		id: "consumer-miscounts", about: "the counters of consumers", needs: accountAccess, passes: true,
		judge:    ofConsumers(consumerMiscounts),
		severity: Warning, problem: "The counters of consumers contradict their stream",
	},
	{
		id: "consumer-idle", about: "paused and unused consumers", needs: accountAccess, passes: true,
		judge:    ofConsumers(consumerIdle),
		severity: Note, problem: "Messages wait for consumers that are paused or have no client",
	},
}

// filters is empty for a consumer that selects everything.
func (c *consumerConfig) filters() []string {
	if c.Filter != "" && c.Filter != ">" {
		return []string{c.Filter}
	}
	return c.Filters
}

// paced reports whether the consumer holds messages back on purpose.
func (c consumerView) paced() bool {
	return c.Paused || c.was.Paused || c.Config.ReplayPolicy == "original" || c.Config.RateLimit > 0 ||
		cmp.Or(c.Config.PriorityPolicy, "none") != "none"
}

func (c *consumerInfo) attended() bool { return c.Waiting > 0 || c.PushBound }

func (c *consumerInfo) windowFull() bool {
	return c.Config.MaxAckPending > 0 && c.AckPending >= c.Config.MaxAckPending
}

// ackWait is the longest time until a redelivery, unless a nak asks for more.
func (c *consumerConfig) ackWait() time.Duration {
	return slices.Max(append([]time.Duration{c.AckWait}, c.BackOff...))
}

// undelivered is the least number of messages that the consumer has before it, of those that the
// stream had at the earlier look. It is 0 if a filter or the deliver policy hides that.
func (c consumerView) undelivered() uint64 {
	started := c.Config.DeliverPolicy == "all" || c.Delivered.Consumer > 0
	if !started || c.Config.DeliverPolicy == "last_per_subject" || !c.of.Config.selectedBy(c.Config.filters()) {
		return 0
	}
	return excess(c.of.was.State.Last, max(c.Delivered.Stream, c.of.State.oldest()-1)+c.of.State.holes())
}

// fixConsumer has the consumer read its state again.
func (c consumerView) fixConsumer() string {
	if c.Group != nil && len(c.Group.Peers) > 0 {
		return "let another replica lead: `nats consumer cluster step-down STREAM CONSUMER`"
	}
	return "restart the server that `nats consumer info STREAM CONSUMER` names, unless it keeps streams in memory"
}

func consumerAhead(c consumerView) []violation {
	last := c.of.State.Last
	reached := min(max(c.Delivered.Stream, c.AckFloor.Stream), max(c.was.Delivered.Stream, c.was.AckFloor.Stream))
	if c.Group != nil && c.of.copyOn(c.Group.Leader) != nil {
		last = max(last, c.of.copyOn(c.Group.Leader).State.Last)
	}
	if reached <= last || reached < c.Config.StartSeq && c.Delivered.Consumer == 0 {
		return nil
	}
	return violated("the stream has lost its end or began again; save its messages (`nats stream backup STREAM DIR`), "+
		"then create CONSUMER again", "it is at sequence %d, and the stream ends at %d", reached, last)
}

// starved reports whether clients have waited in vain at both looks.
func (c consumerView) starved() bool {
	return c.attended() && c.was.attended() && c.at(c.was) && !c.paced()
}

func notDelivering(c consumerView) []violation {
	pending := max(min(c.Pending, c.was.Pending), c.undelivered())
	if pending == 0 || !c.starved() || c.windowFull() || c.age(c.Delivered.Active) < maxStall {
		return nil
	}
	if c.Config.FlowControl {
		return doubtful(true, violated("see that the client of CONSUMER reads, and may publish to $JS.FC.>",
			"%d messages wait for an answer to flow control", pending))
	}
	// With a filter, the server's count may be all that is wrong.
	return doubtful(c.of.State.Msgs == 0 || c.undelivered() == 0 && c.of.State.removed() > 0,
		violated(c.fixConsumer(), "%d messages wait behind sequence %d", pending, c.Delivered.Stream))
}

func notRedelivering(c consumerView) []violation {
	idle := c.age(c.lastUsed())
	if c.AckPending == 0 || c.windowFull() || !c.starved() || idle < c.Config.ackWait()+maxSilent {
		return nil
	}
	return doubtful(true, violated("unless clients have asked for this delay with a nak, "+c.fixConsumer(),
		"%d unacknowledged messages were not delivered again for %s; the ack wait is %s",
		c.AckPending, short(idle), short(c.Config.ackWait())))
}

// ackWindowFull spares the window of a slow client, which is full too, but moves.
func ackWindowFull(c consumerView) []violation {
	if !c.windowFull() || !c.was.windowFull() || c.Pending == 0 || c.Paused || c.AckFloor != c.was.AckFloor ||
		c.Delivered.Stream != c.was.Delivered.Stream {
		return nil
	}
	idle, wait := c.age(c.AckFloor.Active), c.Config.ackWait()
	working := c.Redelivered == 0 && c.age(c.Delivered.Active) < wait
	oneAtATime := c.Config.MaxAckPending == 1
	ackedLately := c.AckFloor.Active > 0 && (idle < maxStall || oneAtATime && idle < maxSilent)
	if working && ackedLately {
		return nil
	}
	inUse := c.attended() || c.Delivered.Consumer > c.was.Delivered.Consumer
	return doubtful(working || !inUse || idle < wait+maxStall,
		violated("find out why the clients do not acknowledge: `nats consumer info STREAM CONSUMER`; "+
			"max_deliver ends the redelivery of messages that always fail",
			"%d of %d unacknowledged, no ack for %s, ack floor at %d, %d more wait",
			c.AckPending, c.Config.MaxAckPending, short(idle), c.AckFloor.Stream, c.Pending))
}

// overtaken finds consumers whose next messages a limit has removed.
func overtaken(c consumerView) []violation {
	cfg := &c.of.Config
	missed := excess(c.of.was.State.oldest(), c.Delivered.Stream+1)
	limited := cfg.MaxAge > 0 || cfg.Discard != "new" && (cfg.MaxMsgs > 0 || cfg.MaxBytes > 0)
	if missed == 0 || !limited || c.Delivered.Consumer == 0 || cfg.MaxMsgsPer > 0 || cfg.AllowRollup ||
		!cfg.selectedBy(c.Config.filters()) {
		return nil
	}
	return violated("add clients to CONSUMER, or raise the limits: `nats stream edit STREAM`",
		"the stream removed %d messages after sequence %d before they were delivered", missed, c.Delivered.Stream)
}

// tooFewDeliveries finds consumers that have passed more stored messages than they have delivered.
func tooFewDeliveries(c consumerView) []violation {
	st := c.of.State
	passed := excess(min(c.was.Delivered.Stream, c.Delivered.Stream)+1, st.oldest()+st.holes())
	if c.Config.DeliverPolicy != "all" || passed <= c.Delivered.Consumer || c.Delivered.Stream > st.Last ||
		!c.of.Config.selectedBy(c.Config.filters()) {
		return nil
	}
	return violated("unless CONSUMER was reset or had another filter, read the messages with a new consumer: "+
		"`nats consumer add STREAM`", "it has passed %d messages with %d deliveries", passed, c.Delivered.Consumer)
}

func consumerMiscounts(c consumerView) []violation {
	st := c.of.State
	if !c.at(c.was) || c.Delivered.Stream > st.Last {
		return nil
	}
	most := min(st.Msgs, st.Last-c.Delivered.Stream)
	switch {
	case c.AckFloor.Stream > c.Delivered.Stream || c.AckFloor.Consumer > c.Delivered.Consumer:
		return violated(c.fixConsumer(), "its ack floor is at delivery %d and sequence %d, after %s",
			c.AckFloor.Consumer, c.AckFloor.Stream, c.progress())
	case !c.of.unchanged() || c.Pending != c.was.Pending:
		return nil
	case c.Pending > most:
		return violated(c.fixConsumer(), "it counts %d undelivered messages of at most %d", c.Pending, most)
	case c.Pending < c.undelivered() && !c.paced():
		return violated(c.fixConsumer(), "it counts %d undelivered messages of at least %d", c.Pending, c.undelivered())
	case c.AckPending > 0 && uint64(c.AckPending) > st.Msgs && c.age(c.Delivered.Active) > c.Config.ackWait():
		return violated(c.fixConsumer(), "it waits for %d acks, and the stream has %d messages", c.AckPending, st.Msgs)
	}
	return nil
}

func consumerIdle(c consumerView) []violation {
	switch idle := c.age(c.lastUsed()); {
	case c.Pending == 0:
	case c.Paused:
		return violated("`nats consumer resume STREAM CONSUMER`", "paused until %v, %d messages wait",
			c.Config.PauseUntil, c.Pending)
	case !c.attended() && !c.was.attended() && c.was.Pending > 0 && c.at(c.was) && idle > maxUnattended:
		return violated("start or restart the clients of CONSUMER", "no client asks, %d messages wait", c.Pending)
	}
	return nil
}
