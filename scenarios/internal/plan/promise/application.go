package promise

import (
	"fmt"
	"slices"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/reports/history"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/app"
	"github.com/unibus/unibus/scenarios/internal/base/inventory"
)

// This file adds claims about the user's application, if one runs beside the test clients. A claim is a statement that
// a checker decides from the run's history. The application's traffic is recorded too, so the same checkers can verify
// that the cluster kept and delivered its messages.

// appStream returns the application's activity on one of the plan's streams, or the zero value if
// there was none.
func (c *claimBuilder) appStream(s *stream) app.Stream {
	if i := slices.IndexFunc(c.appStreams, func(a app.Stream) bool { return a.Name == s.Target }); i >= 0 {
		return c.appStreams[i]
	}
	return app.Stream{}
}

// addApplicationClaims adds claims about the messages that the user's application published and
// consumed. They correspond to the claims about the test clients' messages.
func (c *claimBuilder) addApplicationClaims() {
	published := slices.ContainsFunc(c.appStreams, func(s app.Stream) bool { return s.Acked > 0 })
	for _, s := range c.appStreams {
		wasReadBack := s.Status != "" // at the end of the run; the checkers need its final state
		if c.AllowLoss || !wasReadBack {
			continue
		}
		if ackedPublishes := s.Acked; ackedPublishes > 0 {
			c.claims = append(c.claims, engine.Claim(claimID("stored", s.Name),
				s.Name+" keeps every message that it acknowledged to "+
					"the application, until its configuration or a client removes it.",
				check.StreamAccounting{Target: s.Target, AsConfigured: true}))
		}
		// Checking expiry needs an inventory, a recorded listing of the stream's messages.
		if canExpire(s.Config) && s.Status == history.StreamFound && inventory.IsRecorded(c.h, s.Target) {
			c.addRetentionClaim(s.Target, s.Name)
		}
		// A mirror or sourcing stream (Copies) that is in the plan has a claim from addMessageClaims. It needs a
		// second one only if the application published something. The plan's Target is the stream's plain name,
		// whereas s.Target is the name under which the history has the application's traffic.
		inPlan := c.all.first(func(planned *stream) bool { return planned.Target == s.Name }) != nil
		if s.Copies && (published || !inPlan) {
			c.addCopyClaim(s.Target, "") // without a name, the claim may fall back to a partial check
		}
		for _, consumer := range s.Readers {
			c.claims = append(c.claims, engine.Claim(claimID("ack-floor", s.Name, consumer),
				fmt.Sprintf("The consumer %s/%s never moves its ack floor past an unacknowledged message.", s.Name, consumer),
				check.ConsumerDelivery{Target: s.Target, Consumer: consumer}))
		}
	}
}
