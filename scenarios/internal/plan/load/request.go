package load

import (
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/unibus/unibus/reports/check"
	"github.com/unibus/unibus/scenarios/engine"
	"github.com/unibus/unibus/scenarios/internal/base/subject"
	"github.com/unibus/unibus/scenarios/workload"
)

// This file defines the workload that sends core NATS requests. A [Definition] pairs test clients with claims:
// statements that a checker decides from the run's history.

// RequestOptions configures the "request" workload.
type RequestOptions struct {
	Clients    int     `json:"clients,omitempty" max:"200" doc:"the number of requesters"`
	Rate       float64 `json:"rate,omitempty" max:"10000" doc:"requests per second for each client"`
	AnswersAt  string  `json:"answers_at,omitempty" doc:"the cluster or node at which other connections get the answers"`
	NewInbox   bool    `json:"new_inbox,omitempty" doc:"each request subscribes to its answer, as 'nats request' does"`
	Responder  string  `json:"responder,omitempty" account:"true" doc:"the account of the responders, if it is another"`
	RespondsAt string  `json:"responds_at,omitempty" doc:"the cluster or node of the responders; default: all hubs"`
	ListensOn  string  `json:"listens_on,omitempty" doc:"the responders' subject, if an import or a mapping changes it"`
	Queue      string  `json:"queue,omitempty" doc:"makes the responders a queue group of this name"`
}

// finalRequestTime is how long the clients keep sending requests after the faults, beyond the time
// allowed for reconnecting.
const finalRequestTime = 2 * time.Second

func request() Definition {
	return define(Definition{
		Name: "request", To: ToSubject, Default: "service", Traits: Optional,
		Doc: "sends requests to a responder on each node; while no fault is active, each gets exactly one reply",
		// Features says which clients exercise each NATS feature, and which checkers cover it.
		Features: []Feature{
			feature("requests across nodes and accounts", func(w *workload.Service) string { return w.Subject },
				check.Replies{}),
			feature("request and reply", func(*workload.Requesters) string { return workload.RequestSubject },
				check.ClientGaps{}, check.Latency{}),
		},
	}, RequestOptions{Clients: 3, Rate: 10}, func(o RequestOptions, b *specBuilder) (Load, error) {
		requestSubject := b.To
		w := &workload.Service{Subject: requestSubject, Clients: o.Clients, Rate: o.Rate, AnswersAt: o.AnswersAt,
			Responders: workload.Scope{Account: o.Responder, At: o.RespondsAt}, ListenOn: o.ListensOn, Queue: o.Queue,
			NewInbox: o.NewInbox}
		l := Load{Clients: clients(w), WriteTarget: requestSubject,
			AfterFaults: []engine.Step{engine.Converge("before the last requests"),
				engine.Hold("requests are answered again", check.Reconnection+finalRequestTime)},
			claims: fixedClaims(engine.Claim("requests-answered", fmt.Sprintf("While no fault is active, every request to %s "+
				"gets exactly one reply, which matches the request.", requestSubject),
				check.Replies{Target: requestSubject, MinOps: b.minOps(10)}))}
		if !b.isDefaultAccount(o.Responder) {
			l.Accounts = []string{o.Responder}
		}
		return l, b.checkRequest(o)
	})
}

// checkRequest returns an error if the options are invalid, or if a stream would also answer the
// requests.
func (b *specBuilder) checkRequest(o RequestOptions) error {
	switch {
	case o.ListensOn != "" && !subject.Valid(o.ListensOn):
		return fmt.Errorf("listens_on is %q, which is not a valid subject", o.ListensOn)
	case o.NewInbox && o.AnswersAt != "":
		return errors.New("give new_inbox or answers_at, not both: a new inbox is on the requester's connection")
	case strings.ContainsAny(o.Queue, " \t\r\n"):
		return fmt.Errorf("queue is %q, but a queue group name must not contain spaces", o.Queue)
	}
	for _, object := range b.Context.Objects {
		for _, stored := range object.Subjects {
			if _, overlaps := subject.Intersect(stored, b.To); overlaps && b.accountName(object.Account) == b.account() {
				return fmt.Errorf("the stream %s stores that subject, and would answer too: use 'publish'",
					object.Stream)
			}
		}
	}
	if err := b.checkPlace("answers_at", o.AnswersAt); err != nil {
		return err
	}
	return b.checkPlace("responds_at", o.RespondsAt)
}
