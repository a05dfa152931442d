package script

import (
	"time"

	"github.com/nats-io/nats.go"
)

// Answers holds the messages that a client received in response to one step.
type Answers []*nats.Msg

// To parses the answers as the reply to step s.
func (a Answers) To(s Step) Reply {
	if s.Do == Received {
		return Messages(a)
	}
	return ReplyTo(s.Subject, a)
}

// WithElapsed returns the reply with [Reply.After] set.
func (r Reply) WithElapsed(after time.Duration) Reply {
	r.After = after
	return r
}

// Gist returns the [Gist] of the answers. It treats "no responders" as [NoAnswer], to match the history, which records
// that status as an error and not as an answer.
func (a Answers) Gist() string {
	if Messages(a).Code == noResponders {
		return NoAnswer
	}
	return Gist(a...)
}
