package check

import (
	"cmp"
	"fmt"
	"math/rand/v2"
	"net/http"
	"slices"
	"strings"

	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/reports/text"
)

// HealthCheck judges what nodes answer on one health endpoint.
type HealthCheck struct {
	Probe  string   `json:"probe"` // "ready", "live" or "traffic"
	Nodes  []string `json:"nodes"` // each is judged
	Window Window   `json:"window"`
	// samples in the first seconds of the window are not judged
	GraceSeconds float64 `json:"grace_seconds,omitempty"`
	// WantNever200, WantAlways200, WantEnds200 or WantEndsNot200
	Want string `json:"want"`
	// with WantAlways200: share of a node's samples that may have no answer
	SilentShare float64 `json:"silent_share,omitempty"`
	// the last 503, or 90 % of them, must contain one of these
	ReasonContains []string `json:"reason_contains,omitempty"`
	// less than 80 % of this sampling rate is Inconclusive; 0 means 1
	MinHz float64 `json:"min_hz,omitempty" sparse:"true"`
}

// Values of HealthCheck.Want.
const (
	WantNever200   = "never-200"
	WantAlways200  = "always-200"
	WantEnds200    = "ends-200"
	WantEndsNot200 = "ends-not-200"
)

const (
	// enoughHz is the share of the sampling rate that a loaded machine must reach.
	enoughHz = 0.8
	// enoughReasons is the share of 503 answers with a proper reason that suffices if the last one
	// lacks it.
	enoughReasons = 0.9
)

// Name implements Checker.
func (HealthCheck) Name() string { return "health" }

func (c HealthCheck) judge(h *history.History) (judgement, error) {
	switch {
	case len(c.Nodes) == 0:
		return judgement{}, inconclusive(CodeBadParams, "No node is named.")
	case !slices.Contains([]string{"ready", "live", "traffic"}, c.Probe):
		return judgement{}, inconclusive(CodeBadParams, "There is no endpoint %q.", c.Probe)
	case !slices.Contains([]string{WantNever200, WantAlways200, WantEnds200, WantEndsNot200}, c.Want):
		return judgement{}, inconclusive(CodeBadParams, "There is no expectation %q.", c.Want)
	}
	w, err := c.Window.Span(h)
	if err != nil {
		return judgement{}, err
	}
	graced := Span{w.From + nanos(c.GraceSeconds), w.To}
	if graced.length() <= 0 {
		return judgement{}, inconclusive(CodeNoMark, "The window is shorter than the grace of %g s.", c.GraceSeconds)
	}
	wrongAnswer := "200"
	if c.wants200() {
		wrongAnswer = "not 200"
	}
	wrong := newViolation(c.code(), promiseLive, "{answer|answers} on the %s endpoint {was|were} %s", c.Probe, wrongAnswer)
	if wrong.code == CodeReadyNoQuorum {
		wrong.promise = promiseHealth
	}
	reason := newViolation(CodeNoReason, promiseHealth,
		"{node|nodes} did not give any of the reasons %q on the %s endpoint", c.ReasonContains, c.Probe)
	j := judgement{violations: []*violation{wrong, reason}}
	for _, node := range c.Nodes {
		samples := c.samples(h, node, w)
		j.figures = append(j.figures, changeOfAnswer(node, samples, w)...)
		samples = slices.DeleteFunc(samples, func(x history.Health) bool { return x.At < graced.From })
		hz := float64(len(samples)) / seconds(graced.length())
		codes := map[int]int{}
		for _, x := range samples {
			codes[x.Code]++
		}
		j.figures = append(j.figures, count(node+" samples", len(samples)),
			Figure{Name: node + " rate", Value: round(hz), Unit: "Hz"}, count(node+" 200", codes[http.StatusOK]),
			count(node+" 503", codes[http.StatusServiceUnavailable]), count(node+" no answer", codes[0]))
		wrong.total += len(samples)
		if need := cmp.Or(c.MinHz, 1) * enoughHz; hz < need || len(samples) == 0 {
			j.whyInconclusive = cmp.Or(j.whyInconclusive,
				inconclusiveDelayed([]delay{shortfallDelay(graced, 1-hz/need)}, CodeTooFewSamples,
					"%s was polled %d {time|times} in %.1f s (%.2f Hz), at least %.2f Hz are needed.", node, len(samples),
					seconds(graced.length()), hz, need))
		}
		if len(samples) > 0 {
			c.judgeAnswers(samples, wrong)
			c.judgeReasons(samples, reason)
		}
	}
	j.figures = append([]Figure{count("samples", wrong.total), count("nodes", len(c.Nodes)),
		secs("window_s", graced.length())}, j.figures...)
	j.passReason = text.Sprintf("{The|All} %d {answer|answers} of %s on the %s endpoint in %.1f s {was|were} right (%s).",
		wrong.total, strings.Join(c.Nodes, ", "), c.Probe, seconds(graced.length()), c.Want)
	return j, nil
}

func (c HealthCheck) wants200() bool { return c.Want == WantAlways200 || c.Want == WantEnds200 }

// code is that of an answer which the claim does not want.
func (c HealthCheck) code() string {
	switch {
	case c.Want == WantAlways200:
		return CodeRefused
	case c.Want == WantEnds200:
		return CodeNeverReady
	case c.Probe == "live": // this endpoint does not depend on a quorum
		return CodeKeepsRunning
	}
	return CodeReadyNoQuorum
}

// samples returns the polls of a node in the order of time.
func (c HealthCheck) samples(h *history.History, node string, w Span) []history.Health {
	var samples []history.Health
	for _, x := range h.Health {
		if x.Node == node && x.Probe == c.Probe && w.Has(x.At) {
			samples = append(samples, x)
		}
	}
	slices.SortStableFunc(samples, func(a, b history.Health) int { return cmp.Compare(a.At, b.At) })
	return samples
}

// changeOfAnswer tells when a node first and last answered 200, also during the grace.
func changeOfAnswer(node string, samples []history.Health, w Span) []Figure {
	ready := without(samples, func(x history.Health) bool { return !is200(x) })
	if len(ready) == 0 {
		return nil
	}
	return []Figure{secs(node+" first_200_s", ready[0].At-w.From),
		secs(node+" last_200_s", ready[len(ready)-1].At-w.From)}
}

// quoteAnswer returns the body of an answer on one line. A daemon gives each of its reasons on a line of its own.
func quoteAnswer(x history.Health) string { return orDash(strings.ReplaceAll(x.Reason, "\n", "; ")) }

func is200(x history.Health) bool { return x.Code == http.StatusOK }

func (c HealthCheck) judgeAnswers(samples []history.Health, wrong *violation) {
	silent := 0
	for _, x := range samples {
		if x.Code == 0 {
			silent++
		}
	}
	maySkip := float64(silent) <= c.SilentShare*float64(len(samples)) // so few that a busy machine explains it
	first := samples[0].At
	if c.Want == WantEnds200 || c.Want == WantEndsNot200 {
		samples = samples[len(samples)-1:]
	}
	for _, x := range samples {
		if is200(x) != c.wants200() && (c.Want != WantAlways200 || x.Code != 0 || !maySkip) {
			at := atTime(x.At)
			switch {
			case x.Code == 0:
				at = at.withDelays(abandonedWaitDelay(Span{x.At, x.At + x.Took}))
			case c.Want == WantEnds200:
				at = at.withDelays(abandonedWaitDelay(Span{first, x.At}))
			}
			wrong.add(at.about(About{Quote: x.Reason}), "%s answered %d on its %s endpoint: %s",
				x.Node, x.Code, c.Probe, quoteAnswer(x))
		}
	}
}

func (c HealthCheck) judgeReasons(samples []history.Health, missing *violation) {
	refused, named, lastNamed := 0, 0, false
	for _, x := range samples {
		if x.Code != http.StatusServiceUnavailable {
			continue
		}
		refused++
		lastNamed = slices.ContainsFunc(c.ReasonContains, func(word string) bool { return strings.Contains(x.Reason, word) })
		if lastNamed {
			named++
		}
	}
	if len(c.ReasonContains) > 0 && !lastNamed && (refused == 0 || float64(named) < enoughReasons*float64(refused)) {
		last := samples[len(samples)-1]
		gave := "never answered 503"
		if refused > 0 {
			gave = text.Sprintf("gave an expected reason in %d of %d {refusal|refusals}", named, refused)
		}
		missing.add(atTime(last.At), "%s %s; its last answer was %d: %s", last.Node, gave, last.Code, quoteAnswer(last))
	}
}

func (c HealthCheck) corruptions() []Corruption {
	name := map[string]string{CodeReadyNoQuorum: "health-200-in-outage", CodeRefused: "health-refused",
		CodeNeverReady: "health-never-ready", CodeKeepsRunning: "health-200-in-outage"}[c.code()]
	all := []Corruption{{name, Fail, c.code(), "a checked sample", c.flipAnswer}}
	if len(c.ReasonContains) > 0 {
		all = append(all, Corruption{"health-silent-reason", Fail, CodeNoReason, "", c.dropReasons})
	}
	return all
}

// flipAnswer changes one right answer into a wrong one.
func (c HealthCheck) flipAnswer(h *history.History, rng *rand.Rand) string {
	w, _ := c.Window.Span(h)
	w.From += nanos(c.GraceSeconds)
	last := map[string]int64{} // by node; often only this sample counts
	judged := func(x *history.Health) bool {
		return x.Probe == c.Probe && slices.Contains(c.Nodes, x.Node) && w.Has(x.At) && x.At >= last[x.Node]
	}
	if c.Want == WantEnds200 || c.Want == WantEndsNot200 {
		for _, x := range h.Health {
			if judged(&x) {
				last[x.Node] = x.At
			}
		}
	}
	return change(rng, &h.Health, judged, func(x *history.Health) string {
		if x.Code = http.StatusOK; c.wants200() {
			x.Code = http.StatusServiceUnavailable
		}
		return fmt.Sprintf("made %s answer %d at %d ns", x.Node, x.Code, x.At)
	})
}

// dropReasons removes the reasons of one node.
func (c HealthCheck) dropReasons(h *history.History, rng *rand.Rand) string {
	node := c.Nodes[rng.IntN(len(c.Nodes))]
	changeAll(&h.Health, func(x *history.Health) bool { return x.Node == node && x.Probe == c.Probe },
		func(x *history.Health) { x.Reason = "" })
	return fmt.Sprintf("removed the reasons of %s", node)
}
