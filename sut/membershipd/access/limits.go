package access

import "cmp"

// Limits bound what one user can take from a node. 0 stands for the default.
type Limits struct {
	Connections   int   `json:"connections,omitempty"`   // of the user to one node
	Subscriptions int   `json:"subscriptions,omitempty"` // of one connection
	Pending       int64 `json:"pending,omitempty"`       // bytes that wait for a connection which does not read
	Payload       int   `json:"payload,omitempty"`       // bytes of a message that the user publishes
}

// defaultLimits have nats-server's sizes. The counts only stop a client that leaks. A node bounds the
// memory of all connections together.
var defaultLimits = Limits{Connections: 10_000, Subscriptions: 1_000_000, Pending: 64 << 20, Payload: 1 << 20}

// maxLimits are the largest values that a role can have.
var maxLimits = Limits{Connections: 100_000, Subscriptions: 10_000_000, Pending: 1 << 30, Payload: 64 << 20}

// OrDefaults replaces zeros.
func (l Limits) OrDefaults() Limits {
	d := defaultLimits
	return Limits{
		cmp.Or(l.Connections, d.Connections), cmp.Or(l.Subscriptions, d.Subscriptions), cmp.Or(l.Pending, d.Pending),
		cmp.Or(l.Payload, d.Payload),
	}
}

// Within returns what holds on a node with limits of its own. Those replace the defaults, and no role
// exceeds them. Every node limits the payload.
func (l Limits) Within(node Limits) Limits {
	payload := cmp.Or(node.Payload, defaultLimits.Payload)
	l.Payload = lower(l.Payload, payload)
	l.Connections = lower(l.Connections, node.Connections)
	l.Subscriptions = lower(l.Subscriptions, node.Subscriptions)
	l.Pending = cmp.Or(lower(l.Pending, node.Pending), max(defaultLimits.Pending, pendingMessages*int64(payload)))
	return l.OrDefaults()
}

// pendingMessages is how many of the largest messages can wait for a connection by default.
const pendingMessages = 4

// lower returns the lower one of two limits, of which 0 is none.
func lower[T int | int64](a, b T) T { return min(cmp.Or(a, b), cmp.Or(b, a)) }

func (l Limits) check() error {
	for _, v := range []struct {
		what       string
		value, max int64
	}{
		{"connections", int64(l.Connections), int64(maxLimits.Connections)},
		{"subscriptions", int64(l.Subscriptions), int64(maxLimits.Subscriptions)},
		{"pending", l.Pending, maxLimits.Pending},
		{"payload", int64(l.Payload), int64(maxLimits.Payload)},
	} {
		if v.value < 0 || v.value > v.max {
			return invalid("the limit of %s is %d: want 1 to %d, or 0 for the default", v.what, v.value, v.max)
		}
	}
	return nil
}
