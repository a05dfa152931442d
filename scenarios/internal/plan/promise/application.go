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

// appStream returns what the application did with a stream of the plan.
func (c *claims) appStream(s *stream) app.Stream {
	if i := slices.IndexFunc(c.ofApp, func(a app.Stream) bool { return a.Name == s.Target }); i >= 0 {
		return c.ofApp[i]
	}
	return app.Stream{}
}

// ofApplication claims of the application's messages what is claimed of those of test clients.
func (c *claims) ofApplication() {
	published := slices.ContainsFunc(c.ofApp, func(s app.Stream) bool { return s.Acked > 0 })
	for _, s := range c.ofApp {
		if c.AllowLoss || s.Status == "" {
			continue
		}
		if s.Acked > 0 {
			c.made = append(c.made, engine.Claim(id("stored", s.Name), s.Name+" keeps every message that it acknowledged to "+
				"the application, until its configuration or a client removes it.",
				check.StreamAccounting{Target: s.Target, AsConfigured: true}))
		}
		if expires(s.Config) && s.Status == history.StreamFound && inventory.Taken(c.h, s.Target) {
			c.ofRetention(s.Target, s.Name)
		}
		if s.Copies && (published || c.all.first(func(own *stream) bool { return own.Target == s.Name }) == nil) {
			c.ofCopy(s.Target, "")
		}
		for _, name := range s.Readers {
			c.made = append(c.made, engine.Claim(id("ack-floor", s.Name, name), fmt.Sprintf("The consumer %s/%s goes past no "+
				"message without its ack.", s.Name, name), check.ConsumerDelivery{Target: s.Target, Consumer: name}))
		}
	}
}
