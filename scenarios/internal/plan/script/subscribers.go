package script

import (
	"fmt"
	"slices"
)

// A written step comes from a user's experiment file, and a recorded step from an earlier run. A [Client] identifies a
// connection by its node and account.

// Subscribers returns the clients whose subscriptions a Received or Unsubscribe step refers to, given the steps
// before it.
//
// That is the step's own client if it has subscribed to the subject. Otherwise the step refers to every subscriber
// that fits the node and the account which it names, so a step that names neither can count the messages of a whole
// queue group. A recorded step refers to every subscriber, because its client may have moved to another node.
func (s Step) Subscribers(earlier []Step) (clients []Client) {
	for _, o := range earlier {
		if o.Do != Subscribe || o.Subject != s.Subject {
			continue
		}
		fits := (s.Node == "" || s.Node == o.Node) && (s.Account == "" || s.Account == o.Account)
		switch {
		case s.IsHandwritten() && o.Client == s.Client:
			return []Client{s.Client}
		case (fits || !s.IsHandwritten()) && !slices.Contains(clients, o.Client):
			clients = append(clients, o.Client)
		}
	}
	return clients
}

// checkSubscribed returns an error if step, at index i, is a written Received or Unsubscribe step that matches no
// earlier subscription.
func (s Script) checkSubscribed(i int, step Step) error {
	refers := step.Do == Received || step.Do == Unsubscribe
	if !refers || !step.IsHandwritten() || i >= len(s.Steps) || len(step.Subscribers(s.Steps[:i])) > 0 {
		return nil
	}
	return fmt.Errorf("this client has not subscribed to %s: give the step the 'from' and 'account' of its 'subscribe'",
		step.Subject)
}
