package script

import (
	"time"

	"github.com/nats-io/nats.go"
)

// Answers are what a player has got for one step.
type Answers []*nats.Msg

// To reads them as those of a step.
func (a Answers) To(s Step) Reply {
	if s.Do == Received {
		return Messages(a)
	}
	return ReplyTo(s.Subject, a)
}

// Arrived returns the reply with [Reply.After] set.
func (r Reply) Arrived(after time.Duration) Reply {
	r.After = after
	return r
}

// Gist is that of the record, in which "no responders" is no answer.
func (a Answers) Gist() string {
	if Messages(a).Code == noResponders {
		return NoAnswer
	}
	return Gist(a...)
}
