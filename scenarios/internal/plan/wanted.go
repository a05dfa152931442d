package plan

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/unibus/unibus/faults"
	"github.com/unibus/unibus/reports"
	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/plan/script"
	"github.com/unibus/unibus/sut/await"
	"github.com/unibus/unibus/sut/cluster/observe"
	"github.com/unibus/unibus/sut/membershipd/health"
)

// A source or a new leader may need some seconds until a read gets its wanted answer.
const wantedWithin, askEvery = 20 * time.Second, 500 * time.Millisecond

// Figures of the measurement of an answer.
const answered, wanted = "the answer", "the wanted one"

// Other measurements, and their figures.
const (
	wantIn = "the step in "
	judged = "ok"
)

// The claims about [script.Step.Want] and [script.Step.Expect].
const claimAnswers, claimFields = "wanted-answers", "as-wanted"

// IsWant reports whether a claim is about the answers that a script wants.
func IsWant(claim string) bool { return claim == claimAnswers || claim == claimFields }

func answerTo(s script.Step) string { return "[" + cmp.Or(s.Subject, "stream "+s.Stream) + "]" }

// ask takes the n-th step, which is one of a client. It repeats only a read.
func (p *performance) ask(ctx context.Context, n int, s script.Step) {
	began := p.r.Rec.Now()
	if !s.Reads() || s.Async {
		p.clients.Play(ctx, n, s, func(answers script.Answers) {
			p.judge(ctx, n, began, answers, p.replyTo(ctx, n, answers))
		})
		return
	}
	if s.Expect != nil {
		p.readUntilSettled(ctx, n, began, s)
		return
	}
	var last script.Answers
	await.Until(ctx, askEvery, func() bool {
		asked := time.Duration(p.r.Rec.Now() - began)
		p.clients.Play(ctx, n, s, func(answers script.Answers) { last = answers })
		return s.Want == "" || last.Gist() == s.Want || asked >= wantedWithin
	})
	p.judge(ctx, n, began, last, last.To(s))
}

// readUntilSettled retries the n-th step, a read, until its expectation holds or its time is up.
func (p *performance) readUntilSettled(ctx context.Context, n int, began int64, s script.Step) {
	elapsed := func() time.Duration { return time.Duration(p.r.Rec.Now() - began) }
	usual := cmp.Or(time.Duration(s.Timeout), script.AnswerWithin)
	for {
		var answers script.Answers
		asked := elapsed()
		s.Timeout = faults.Duration(s.Expect.Timeout(usual, asked))
		p.clients.Play(ctx, n, s, func(got script.Answers) { answers = got })
		after := elapsed()
		reply := p.replyTo(ctx, n, answers).Arrived(after)
		if ctx.Err() != nil || s.Expect.Settled(reply, asked) {
			if s.Do == script.Received {
				p.miss(n, p.clients.CheckSubscribers(n, s))
			}
			p.judge(ctx, n, began, answers, reply)
			return
		}
		await.Sleep(ctx, s.Expect.Pause(elapsed()))
	}
}

// replyTo reads the answers to the n-th step. If it matters for the step's want, replyTo also finds out whether their
// error outlasts an election.
func (p *performance) replyTo(ctx context.Context, n int, answers script.Answers) script.Reply {
	s := p.Steps[n-1]
	reply := answers.To(s)
	switch {
	case s.Expect == nil || !s.Expect.MayBeElection(reply) || p.wasMissed(n):
	case s.Reads() || s.Async: // a read is retried, and later steps would change what an async step waits for
		reply.Lasting = p.clients.RecipientOf(s).Absent(reply)
	default:
		reply.Lasting = p.clients.RecipientOf(s).ErrorLasts(ctx, reply)
	}
	return reply
}

// judge lets no answer fail after a request that was refused: the wanted one may depend on it.
func (p *performance) judge(ctx context.Context, n int, began int64, answers script.Answers, reply script.Reply) {
	s := p.Steps[n-1]
	switch {
	case ctx.Err() != nil, p.wasMissed(n):
	case s.Expect != nil:
		p.judgeFields(n, began, reply)
	case s.Want != "" && (answers.Gist() == s.Want || !p.anyMissed()):
		p.r.Measure(answerTo(s), "", map[string]any{answered: answers.Gist(), wanted: s.Want})
	}
}

func (p *performance) judgeFields(n int, began int64, r script.Reply) {
	s := p.Steps[n-1]
	difference, err := s.Expect.Compare(r)
	if err != nil {
		p.miss(n, err)
		return
	}
	unfounded := difference != "" && p.anyMissed()
	if unfounded {
		difference += ", but that may follow from a step that did not happen as written"
	}
	figures := map[string]any{check.FigureFailed: difference != "" && !unfounded, judged: !unfounded}
	if difference != "" {
		figures[figureSymptom] = s.Expect.Symptom(r)
	}
	if r.Error == script.NoAnswer || s.Expect.Within > 0 {
		figures[check.FigureWaits] = [][2]int64{{began, p.r.Rec.Now()}}
	}
	p.r.Measure(wantIn+s.Place(n), difference, figures)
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

// wantedFields returns the claim about [script.Step.Expect], if the script has such steps.
func wantedFields(sc script.Script) []reports.Claim {
	c := check.Measured{Names: []string{wantIn}, Needs: []check.Bound{check.Exactly(judged, 1)},
		Bounds: []check.Bound{check.Exactly(check.FigureFailed, 0)}}
	for _, s := range sc.Steps {
		if s.Expect != nil {
			c.Min++
		}
	}
	if c.Min == 0 {
		return nil
	}
	return []reports.Claim{engine.Claim(claimFields, "Each step of the script gets the answer that it wants.", c)}
}
