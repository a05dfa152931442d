package plan

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/script"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/membershipd/health"
)

// A source or a new leader may need some seconds until a read gets its wanted answer.
const wantedWithin, askEvery = 20 * time.Second, 500 * time.Millisecond

// Figures of the measurement of an answer.
const answered, wanted = "the answer", "the wanted one"

func answerTo(s script.Step) string { return "[" + cmp.Or(s.Subject, "stream "+s.Stream) + "]" }

// awaitAnswer records nothing after a request that was refused: the wanted answer may depend on it.
func (p *performance) awaitAnswer(ctx context.Context, n int, s script.Step) {
	got := p.clients.Ask(ctx, n, s)
	for end := time.Now().Add(wantedWithin); got != s.Want && time.Now().Before(end) && await.Sleep(ctx, askEvery); {
		got = p.clients.Ask(ctx, n, s)
	}
	var refused []string
	p.r.Rec.Last(func(h *history.History) { refused = script.Script{Steps: p.Steps[:n-1]}.Refused(h) })
	if len(refused) == 0 || got == s.Want {
		p.r.Measure(answerTo(s), "", map[string]any{answered: got, wanted: s.Want})
	}
}

// lookForHealings takes a [script.Intact] step. It records nothing if a node cannot tell.
func (p *performance) lookForHealings(ctx context.Context, s script.Step) {
	const none = "no healing"
	prefix := fmt.Sprintf("stream %s/%s: ", cmp.Or(s.Account, p.r.Env.Account()), s.Stream)
	ctx, cancel := context.WithTimeout(ctx, wantedWithin)
	defer cancel()
	var healed []string
	complete := true
	for _, n := range p.r.Env.Nodes() {
		var status health.Status
		if url := n.Endpoints().Status; url != "" && observe.GetJSON(ctx, url, &status) != nil {
			complete = false
		}
		list := status.Replicas.Healed
		complete = complete && list.Count == len(list.First)
		for _, line := range list.First {
			if how, ok := strings.CutPrefix(line, prefix); ok {
				healed = append(healed, fmt.Sprintf("a healing on %s, which %s", n.ID(), how))
			}
		}
	}
	if complete || len(healed) > 0 {
		p.r.Measure(answerTo(s), "", map[string]any{answered: cmp.Or(strings.Join(healed, "; "), none), wanted: none})
	}
}

// WantedAnswers returns the claim about [script.Step.Want] and [script.Intact], if the script has such steps.
func WantedAnswers(id string, sc script.Script) []reports.Claim {
	c := check.Measured{Same: [][2]string{{answered, wanted}}}
	for _, s := range sc.Steps {
		if s.Want != "" || s.Do == script.Intact {
			c.Names, c.Min = append(c.Names, answerTo(s)), c.Min+1
		}
	}
	if c.Min == 0 {
		return nil
	}
	return []reports.Claim{engine.Claim(id, "Each read of the script gets the answer that it wants.", c)}
}
