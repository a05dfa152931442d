package firewall

import "github.com/nats-io/nats-server/v2/server"

// A push consumer makes the server publish to its deliver subject, but nats-server does not check that subject against
// the permissions of the client that creates the consumer. This file does.
//
// The firewall sits between each client and the embedded server, and Rules holds what one client may do. The client's
// inbox is the set of reply subjects that only this client receives.

// OwnerKey is the consumer metadata key under which the firewall records the user who created a push consumer that
// delivers outside the user's inbox. Such a consumer must be stopped when its owner loses the permissions for it.
const OwnerKey = "unibus.owner"

// mayPublishDeliveries reports whether the consumer's deliver subject is a literal, unreserved subject that the client
// may publish to.
// Reserved subjects, such as those that start with "$" or "_", mean something to the servers.
func (r *Rules) mayPublishDeliveries(c server.ConsumerConfig) bool {
	subject := []byte(c.DeliverSubject)
	return len(subject) > 0 && !reserved(subject) && literal(subject) && r.mayPublish(c.DeliverSubject)
}

// markOwner records the client's user under OwnerKey if the consumer delivers to a subject that the client may publish
// to. It reports whether it did.
func (r *Rules) markOwner(c *server.ConsumerConfig) bool {
	// Owner is the client's user name, or "" if its permissions never shrink, in which case no mark is needed.
	if r.Owner == "" || !r.mayPublishDeliveries(*c) {
		return false
	}
	if c.Metadata == nil {
		c.Metadata = map[string]string{}
	}
	c.Metadata[OwnerKey] = r.Owner
	return true
}

// deliveryRefusal returns the reason to refuse a consumer's deliver subject, or "" if it is allowed. A push consumer
// may deliver to the client's inbox, or to a subject that the client may publish to and that no stream captures. A
// capturing stream would act on the headers of the delivered messages, such as a rollup that another user stored.
//
// The reason is a prefix, badDelivery or unavailable, followed by the subject.
func (r *Rules) deliveryRefusal(c server.ConsumerConfig) string {
	if c.DeliverSubject == "" || r.owns([]byte(c.DeliverSubject)) { // a pull consumer, or the client's inbox
		return ""
	}
	wrongOwner := r.Owner != "" && c.Metadata[OwnerKey] != r.Owner // see markOwner
	// Without r.Streams, it is impossible to check that no stream captures the subject.
	if r.Streams == nil || !r.mayPublishDeliveries(c) || wrongOwner {
		return badDelivery + c.DeliverSubject
	}
	switch stream, err := r.Streams.Storing(c.DeliverSubject); {
	case err != nil:
		return unavailable + c.DeliverSubject
	case stream != "":
		return badDelivery + c.DeliverSubject
	}
	return ""
}
