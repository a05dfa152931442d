package seam

import "github.com/nats-io/nats-server/v2/server"

// This file tells the handler of an intercepted consumer request who sent it, and which consumer it would change.

// User returns the name under which the request's sender logged in. It is "" for a request that a server has sent.
func (c *Call) User() string {
	if c.sender == nil {
		return ""
	}
	return c.sender.User
}

// Decides reports whether this server acts on requests that create, pause or delete consumers: it is the meta leader,
// or runs outside a cluster.
func (c *Call) Decides() bool { return !c.srv.JetStreamIsClustered() || c.srv.JetStreamIsLeader() }

// Consumer returns the configuration of a consumer in the request's account, or nil if there is no such consumer. The
// meta leader also sees changes that it has proposed but not yet applied. The caller must not modify the result.
func (c *Call) Consumer(stream, name string) (config *server.ConsumerConfig) {
	j := JetStreamOf(c.srv)
	switch {
	case j == nil:
		if replica, ok := FindStream(c.srv, c.Account.Name, stream); ok {
			replica.Consumers().WithConsumer(name, func(l Ledger) { config = new(*l.Config()) })
		}
		return config
	case !c.srv.JetStreamIsLeader():
		applied, _ := j.Consumer(c.Account.Name, stream, name)
		return applied.Consumer
	}
	jsLock.of(j.js).RLock()
	defer jsLock.of(j.js).RUnlock()
	if ca := proposedConsumer(j.js, c.Account.Name, stream, name); ca != nil {
		return *caConfig.of(ca)
	}
	return nil
}

// ConsumerLimits returns the settings that the consumers of a stream in the request's account inherit.
func (c *Call) ConsumerLimits(stream string) (limits server.StreamConsumerLimits) {
	if assigner := AssignerOf(c.srv); assigner != nil {
		assigner.WithAssignment(c.Account.Name, stream, func(a Assignment) { limits = a.Config.ConsumerLimits })
	} else if replica, ok := FindStream(c.srv, c.Account.Name, stream); ok {
		limits = replica.Config().ConsumerLimits
	}
	return limits
}
