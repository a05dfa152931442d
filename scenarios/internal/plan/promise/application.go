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
		if c.AllowLoss || s.Status == "" {
			continue
		}
		if s.Acked > 0 {
			c.made = append(c.made, engine.Claim(claimID("stored", s.Name),
				s.Name+" keeps every message that it acknowledged to "+
					"the application, until its configuration or a client removes it.",
				check.StreamAccounting{Target: s.Target, AsConfigured: true}))
		}
		if canExpire(s.Config) && s.Status == history.StreamFound && inventory.IsRecorded(c.h, s.Target) {
			c.addRetentionClaim(s.Target, s.Name)
		}
		// A copy that is in the plan has a claim from addMessageClaims. It needs a second one only if
		// the application published something.
		if s.Copies && (published || c.all.first(func(planned *stream) bool { return planned.Target == s.Name }) == nil) {
			c.addCopyClaim(s.Target, "")
		}
		for _, name := range s.Readers {
			c.made = append(c.made, engine.Claim(claimID("ack-floor", s.Name, name),
				fmt.Sprintf("The consumer %s/%s goes past no "+
					"message without its ack.", s.Name, name), check.ConsumerDelivery{Target: s.Target, Consumer: name}))
		}
	}
}
