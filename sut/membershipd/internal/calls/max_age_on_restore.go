package calls

import (
	"encoding/json"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/seam"
	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file keeps a restore from expiring messages that have "Nats-TTL: never" (workaround LiftLimitsOnOpen).
//
// A snapshot from before nats-server 2.15 consists of the stream's files, which the server opens as it does at startup.
// It then applies max_age without looking at the messages' TTLs (fileStore.expireMsgsOnRecover). The snapshot's format
// is not known before its upload, so every stream that allows TTLs is restored without max_age, and gets it back before
// the restore is committed. A running store respects the TTLs. Package opening does the same at startup.

// liftMaxAge runs when a restore begins.
func (g *Guard) liftMaxAge(name streamName) {
	g.liftedMaxAges.Delete(name) // left by a restore that failed
	js := g.assignments()
	if js == nil || !g.workarounds.On(workaround.LiftLimitsOnOpen) {
		return
	}
	js.WithAssignment(name.Account, name.Stream, func(a seam.Assignment) {
		if a.Config.AllowMsgTTL && a.Config.MaxAge > 0 {
			g.workarounds.Count(workaround.LiftLimitsOnOpen)
			g.liftedMaxAges.Store(name, a.LiftMaxAge())
		}
	})
}

// restoreMaxAge undoes liftMaxAge once the stream has all its messages.
func (g *Guard) restoreMaxAge(name streamName, s *stream) error {
	if age, lifted := g.liftedMaxAges.Load(name); lifted {
		return s.replica.SetMaxAge(age.(time.Duration))
	}
	return nil
}

// withLiftedMaxAge corrects the response to a restore, which the server builds before restoreMaxAge runs.
func (g *Guard) withLiftedMaxAge(name streamName, body string) string {
	age, lifted := g.liftedMaxAges.LoadAndDelete(name)
	var response server.JSApiStreamCreateResponse
	if !lifted || json.Unmarshal([]byte(body), &response) != nil || response.StreamInfo == nil {
		return body
	}
	response.Config.MaxAge = age.(time.Duration)
	return string(mustMarshal(response))
}
