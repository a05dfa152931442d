package firewall

import "github.com/nats-io/nats-server/v2/server"

// OwnerKey is the key of a consumer's metadata under which the firewall names the user who made it
// deliver outside of that user's inbox. Such a consumer must go when the user loses its rights.
const OwnerKey = "unibus.owner"

// publishes reports whether a consumer delivers to an ordinary subject that the client may publish
// to.
func (r *Rules) publishes(c server.ConsumerConfig) bool {
	subject := []byte(c.DeliverSubject)
	return len(subject) > 0 && !reserved(subject) && literal(subject) && r.mayPublish(c.DeliverSubject)
}

// markOwner names the client in a consumer that publishes for it, and reports whether it did.
func (r *Rules) markOwner(c *server.ConsumerConfig) bool {
	if r.Owner == "" || !r.publishes(*c) {
		return false
	}
	if c.Metadata == nil {
		c.Metadata = map[string]string{}
	}
	c.Metadata[OwnerKey] = r.Owner
	return true
}

// refusedDelivery allows a push consumer into the client's inbox, or to a subject that the client may
// publish to and that no stream stores. A stream would obey the headers that other users have stored,
// such as a roll-up.
func (r *Rules) refusedDelivery(c server.ConsumerConfig) string {
	if c.DeliverSubject == "" || r.owns([]byte(c.DeliverSubject)) {
		return ""
	}
	if r.Streams == nil || !r.publishes(c) || r.Owner != "" && c.Metadata[OwnerKey] != r.Owner {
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
