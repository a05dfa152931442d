package check

import (
	"math/rand/v2"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
)

// A mistake turns a copy of a record into the traffic of one more instance, which has a bug.
type mistake struct {
	code, does string
	from       history.TrafficKind
	make       func(x history.Traffic) []history.Traffic
}

func (c Application) corruptions() []Corruption {
	switch c.Aspect {
	case AppWorks:
		return []Corruption{{"add-finishes-nothing", Fail, "finishes-nothing", "a fault with time after it", c.nakAll}}
	case AppExits:
		return []Corruption{{"add-exits", Fail, CodeOutOfBounds, "a bound that a record can exceed", c.exitForGood}}
	case AppEffects:
		if c.Expect == "" {
			return []Corruption{{"fail-command", Fail, "verify-failed", "a command that ended", c.failCommand}}
		}
		return []Corruption{{"remove-effect", Fail, "effect-missing", "two effects", c.removeEffect}}
	}
	m := map[Aspect]mistake{
		AppDuplicates: {"retry-without-id", "repeats a publish without an id", history.AppPublish, retryWithoutID},
		AppPublishes:  {"publish-lost", "ignores a failed publish", history.AppPublish, ignoreFailure},
		AppFollows:    {"acked-without-work", "acknowledges, and does nothing", history.AppDeliver, c.onlyAck},
		AppAckWait:    {"ack-wait-exceeded", "works longer than AckWait", history.AppDeliver, workSlowly},
		AppReconnects: {"never-reconnected", "does not reconnect", history.AppConnect, giveUp},
		AppReads:      {"stays-silent", "stops reading at a fault", history.AppDeliver, stopReading},
		AppKeepsUp:    {"slow-consumer", "is a slow consumer", history.AppDeliver, readSlowly},
	}[c.Aspect]
	return []Corruption{{"add-" + m.code, Fail, m.code, "such traffic, and a fault with time after it",
		func(h *history.History, rng *rand.Rand) string {
			i := pick(rng, h.Traffic, func(x **history.Traffic) bool {
				return (*x).Kind == m.from && (c.Rule == nil || history.Matches(c.Rule.Each, (*x).Subject))
			})
			at := c.lastFault(h)
			if i < 0 || at == 0 {
				return ""
			}
			x := history.Traffic{At: at, Kind: m.from, Instance: neverSent, Node: h.Traffic[i].Node,
				Subject: h.Traffic[i].Subject, Digest: h.Traffic[i].Digest, Stream: neverSent, Seq: 1, Reply: true}
			h.Traffic = slices.Clip(h.Traffic)
			for _, added := range m.make(x) {
				h.Traffic = append(h.Traffic, &added)
			}
			return "added an instance that " + m.does
		}}}
}

// lastFault returns the time at which it ended, or 0 if the patience does not pass after it.
func (c Application) lastFault(h *history.History) (at int64) {
	for _, f := range history.Faults(h) {
		at = max(at, f.Until())
	}
	i := slices.IndexFunc(h.Traffic, func(x *history.Traffic) bool {
		return x.Kind == history.AppEnd || x.Kind == history.AppFull
	})
	if i < 0 || h.Traffic[i].At < at+nanos(c.PatienceSeconds+2) {
		return 0
	}
	return at
}

// then is a record about the same message, some ns later.
func then(x history.Traffic, ns int64, kind history.TrafficKind, text string) history.Traffic {
	x.At, x.Kind, x.Text = x.At+ns, kind, text
	return x
}

func consumerWith(x history.Traffic, ackWait int64) history.Traffic {
	x.Kind, x.State = history.AppConsumer, &history.State{Durable: true, Subjects: []string{">"}, AckWait: ackWait}
	return x
}

func retryWithoutID(x history.Traffic) []history.Traffic {
	x.Subject, x.Outcome, x.Done = neverSent, history.OK, x.At+1
	again := then(x, 1, x.Kind, "")
	x.Fault, again.Seq = "drop-publish-ack", x.Seq+1
	return []history.Traffic{x, again}
}

func ignoreFailure(x history.Traffic) []history.Traffic {
	x.Subject, x.Outcome, x.Seq = neverSent, history.Failed, 0
	return []history.Traffic{x}
}

func (c Application) onlyAck(x history.Traffic) []history.Traffic {
	x.Consumer, x.Keys = neverSent, []history.Key{{By: c.Rule.By, Value: neverSent}}
	return []history.Traffic{x, then(x, 1, history.AppAck, history.SaidAck)}
}

func workSlowly(x history.Traffic) []history.Traffic {
	x.Consumer = neverSent
	again := then(x, 2, x.Kind, "")
	again.Count++
	return []history.Traffic{consumerWith(x, 1), x, again, then(x, 3, history.AppAck, history.SaidAck),
		then(again, 3, history.AppAck, history.SaidAck)}
}

func giveUp(x history.Traffic) []history.Traffic {
	x.By = history.ByServer
	return []history.Traffic{x, then(x, 1, history.AppDisconnect, "")}
}

func stopReading(x history.Traffic) []history.Traffic {
	x.Subject = neverSent
	unread := then(x, 1, history.AppPublish, "")
	x.Consumer, unread.Seq = neverSent, x.Seq+1
	return []history.Traffic{consumerWith(x, 0), x, unread}
}

func readSlowly(x history.Traffic) []history.Traffic {
	return []history.Traffic{then(x, 1, history.AppError, "Slow Consumer")}
}

func (c Application) nakAll(h *history.History, _ *rand.Rand) string {
	instance, _, _ := strings.Cut(c.Of, " ")
	x := history.Traffic{At: c.lastFault(h), Kind: history.AppDeliver, Instance: instance, Stream: neverSent,
		Consumer: neverSent}
	if x.At == 0 {
		return ""
	}
	h.Traffic = append(slices.Clip(h.Traffic), new(consumerWith(x, 1)))
	for ; x.Seq < 10; x.Seq++ {
		h.Traffic = append(h.Traffic, new(x), new(then(x, 1, history.AppAck, history.SaidNak)))
	}
	return "added a consumer that naks every message"
}

func (c Application) exitForGood(h *history.History, _ *rand.Rand) string {
	if c.Failures < 0 || c.Failures > len(h.Traffic) {
		return ""
	}
	exit := &history.Traffic{At: h.End(), Kind: history.AppExit, Instance: neverSent, By: history.ByApplication,
		Outcome: history.Failed}
	h.Traffic = slices.Concat(h.Traffic, slices.Repeat([]*history.Traffic{exit}, c.Failures+1))
	return "added an instance that ends too often, and does no work"
}

func (c Application) failCommand(h *history.History, _ *rand.Rand) string {
	h.Traffic = append(slices.Clip(h.Traffic),
		&history.Traffic{At: h.End(), Kind: history.AppVerified, Subject: c.Of, Outcome: history.Failed})
	return "let " + c.Of + " fail"
}

func (c Application) removeEffect(h *history.History, rng *rand.Rand) string {
	i := pick(rng, h.Ops, func(op *history.Op) bool {
		toApplication := op.Target == history.TargetDriven || op.Target == history.TargetReported
		ofDriver := c.Driver == "" || c.Driver == op.Client
		return toApplication && ofDriver && op.Outcome == history.OK && op.Value != ""
	})
	if i < 0 {
		return ""
	}
	printed := func(x *history.Traffic) bool { return x.Kind == history.AppEffect && x.Subject == c.Of }
	rest := slices.DeleteFunc(slices.Clone(h.Traffic), func(x *history.Traffic) bool {
		return printed(x) && slices.Contains(x.Values, h.Ops[i].Value)
	})
	if !slices.ContainsFunc(rest, printed) {
		return ""
	}
	h.Traffic = rest
	return "removed the effect of " + h.Ops[i].Value
}
