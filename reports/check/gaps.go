package check

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"slices"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/internal/semantics"
	"github.com/unibus/unibus/reports/text"
)

// ClientGaps measures the longest time that each client went without success: an operation with
// outcome OK, or a delivery. The time before the first success counts from the client's first
// activity or the start of the window, whichever is later. The time after the last one counts until
// the end of the window. A time in which the plan paused the clients does not count.
type ClientGaps struct {
	Window        Window   `json:"window"`
	Clients       []string `json:"clients,omitempty"`         // prefixes of names; empty means all
	MaxGapSeconds float64  `json:"max_gap_seconds,omitempty"` // 0 means that gaps are only reported
	// a client without success in the last seconds is stranded; 0 means 5
	EndSeconds float64 `json:"end_seconds,omitempty"`
	MinClients int     `json:"min_clients,omitempty"` // fewer are Inconclusive; 0 means 1
	// by class, name prefixes for the figures; empty means one class "all"
	Classes map[string][]string `json:"classes,omitempty"`
}

func (c ClientGaps) endSeconds() float64 { return cmp.Or(c.EndSeconds, seconds(semantics.LastSuccess)) }

// ClientActivity is what one client did in a window.
type ClientActivity struct {
	Client string
	Gap    Span // the longest time without success

	waited    int64 // the length of Gap without pauses
	from      int64 // first activity, at least the start of the window
	successes []int64
	lastConn  history.Conn
}

// Name implements Checker.
func (ClientGaps) Name() string { return "client-gaps" }

func (c ClientGaps) judge(h *history.History) (judgement, error) {
	w, err := c.Window.Span(h)
	if err != nil {
		return judgement{}, err
	}
	end := nanos(c.endSeconds())
	stranded := newViolation(CodeStranded, promiseMoved,
		"{client|clients} {was|were} stranded: {it|they} had no success in the last %g s, or {its|their} connection closed",
		seconds(end))
	long := newViolation(CodeGapTooLong, promiseMoved, "{client|clients} had no successful operation for longer than %g s",
		c.MaxGapSeconds)
	clients, pauses := c.Activity(h, w), semantics.Pauses(h)
	stranded.total, long.total = len(clients), len(clients)
	var longest, strandedFor int64
	for _, a := range clients {
		longest = max(longest, a.waited)
		switch n := len(a.successes); {
		case a.lastConn.State == "closed":
			stranded.add(atTime(a.lastConn.At), "the connection of %s ended closed: %s", a.Client, orDash(a.lastConn.Err))
		case n == 0:
			strandedFor = max(strandedFor, a.waited)
			stranded.add(atTime(a.from).withDelays(abandonedWaitDelay(a.Gap)), "%s had no success at all", a.Client)
		case a.successes[n-1] < w.To-end:
			since := Span{a.successes[n-1], w.To}
			strandedFor = max(strandedFor, since.length())
			stranded.add(atTime(since.From).withDelays(longWaitDelay(since, seconds(end), true)),
				"%s had its last success %.3f s before the end of the window", a.Client, seconds(since.length()))
		}
		if c.MaxGapSeconds > 0 && a.waited > nanos(c.MaxGapSeconds) {
			long.add(atTime(a.Gap.From).withDelays(longGaps(a.successes, Span{a.from, w.To}, pauses, c.MaxGapSeconds)...),
				"%s had no success for %.3f s", a.Client, seconds(a.waited))
		}
	}
	figures := []Figure{secs("longest_gap_s", longest), count("clients", len(clients)), secs("window_s", w.length())}
	if strandedFor > 0 {
		figures = append(figures, secs("stranded_for_s", strandedFor))
	}
	return judgement{
		figures:         append(figures, c.classFigures(clients)...),
		violations:      []*violation{stranded, long},
		whyInconclusive: tooFew(CodeTooFewClients, len(clients), max(c.MinClients, 1), "clients were active in the window"),
		passReason: fmt.Sprintf("%s served until the end; the longest time without success was %.3f s.",
			text.Count(len(clients), "{client was|clients were}"), seconds(longest)),
	}, nil
}

// Activity returns the clients that were active before the end of the window, by name.
func (c ClientGaps) Activity(h *history.History, w Span) []*ClientActivity {
	byName := map[string]*ClientActivity{}
	enter := func(name string, at int64) *ClientActivity {
		if at > w.To || !hasPrefix(name, c.Clients) {
			return &ClientActivity{}
		}
		a := byName[name]
		if a == nil {
			a = &ClientActivity{Client: name, from: at}
			byName[name] = a
		}
		a.from = max(min(a.from, at), w.From)
		return a
	}
	for op := range operations(h, "") {
		if a := enter(op.Client, op.Invoke); op.Outcome == history.OK && w.Has(op.Complete) {
			a.successes = append(a.successes, op.Complete)
		}
	}
	for i := range h.Deliveries {
		d := &h.Deliveries[i]
		if a := enter(d.Client, d.At); w.Has(d.At) {
			a.successes = append(a.successes, d.At)
		}
	}
	for _, x := range byTime(h.Conns) {
		enter(x.Client, x.At).lastConn = x
	}
	pauses := semantics.Pauses(h)
	var clients []*ClientActivity
	for _, name := range sortedKeys(byName) {
		a := byName[name]
		slices.Sort(a.successes)
		a.Gap, a.waited = longestGap(a.successes, Span{a.from, w.To}, pauses)
		clients = append(clients, a)
	}
	return clients
}

// classFigures summarizes the longest gaps of the clients of each class.
func (c ClientGaps) classFigures(clients []*ClientActivity) []Figure {
	classes := c.Classes
	if len(classes) == 0 {
		classes = map[string][]string{"all": nil}
	}
	var figures []Figure
	for _, class := range sortedKeys(classes) {
		var gaps []float64
		for _, a := range clients {
			if hasPrefix(a.Client, classes[class]) {
				gaps = append(gaps, seconds(a.waited))
			}
		}
		slices.Sort(gaps)
		figures = append(figures, count(class+" clients", len(gaps)), inSecs(class+" gap_median_s", median(gaps)),
			inSecs(class+" gap_p90_s", quantile(gaps, 0.9)), inSecs(class+" gap_max_s", quantile(gaps, 1)))
	}
	return figures
}

func (c ClientGaps) corruptions() []Corruption {
	return []Corruption{{"strand-client", Fail, CodeStranded, "a client", c.strandClient}}
}

// strandClient removes the successes of a client at the end of the window.
func (c ClientGaps) strandClient(h *history.History, rng *rand.Rand) string {
	w, _ := c.Window.Span(h)
	clients := c.Activity(h, w)
	if len(clients) == 0 {
		return ""
	}
	name, from := clients[rng.IntN(len(clients))].Client, w.To-nanos(c.endSeconds())-1
	late := func(op *history.Op) bool { return op.Client == name && acked(op, "") && op.Complete > from }
	changeAll(&h.Ops, late, timeOut)
	h.Deliveries = without(h.Deliveries, func(d history.Delivery) bool { return d.Client == name && d.At > from })
	return fmt.Sprintf("removed the successes of %s at the end of the window", name)
}
