package faults

import (
	"context"
	"errors"

	"github.com/unibus/unibus/sut/cluster"
)

// The faults in this file hit a user's application instead of the cluster. The scenario engine
// carries them out, through signals or through a proxy between the application and the nodes. They
// are defined here only so that they are listed and validated with all other faults.

// applicationFaults returns the definitions of the faults that hit a user's application. The
// [Instant] faults wait for matching traffic and hit one message per stream or consumer. The others, which have no
// traits (0), last until they are healed.
func applicationFaults() []Definition {
	const (
		byProxy = "the proxy between the application and the nodes"
		byGroup = "a signal to its process group; the proxy must see it fall silent"
	)
	define := func(name, doc, mechanism string, traits Trait) Definition {
		d := Definition{Name: name, Group: "application", On: OnApp, Doc: doc, Mechanism: mechanism, Traits: traits}
		// These faults have no parameters, and their stub has no victim nodes.
		return withParams(d, struct{}{}, func(struct{}, Call) (Fault, error) { return appStub{newTarget(name, nil)}, nil })
	}
	return []Definition{
		define("drop-publish-ack", "lets a stream store a published message, but drops the publish ack", byProxy, Instant),
		define("drop-publish", "drops a publish before it reaches the stream", byProxy, Instant),
		define("cut-before-ack", "cuts the connection between a delivery and its ack", byProxy, Instant),
		define("deliver-twice", "drops an ack, and makes the server redeliver the message immediately", byProxy, Instant),
		define("kill-after-ack",
			"kills the application instance right after it sends an ack, and restarts it", byProxy, Instant),
		define("kill-at-publish",
			"drops a publish to a stream, then kills and restarts the application instance", byProxy, Instant),
		define("kill-before-ack", "drops an ack, then kills and restarts the application instance", byProxy, Instant),
		define("kill-before-publish-ack",
			"lets a stream store a message, but drops the publish ack, then kills and restarts the application instance",
			byProxy, Instant),
		define("kill-after-publish-ack",
			"kills the application instance right after it receives a publish ack, and restarts it", byProxy, Instant),
		define("kill-before-delivery",
			"drops a consumer's delivery, then kills and restarts the application instance", byProxy, Instant),
		define("kill-after-delivery",
			"kills the application instance right after it receives a consumer's delivery, and restarts it", byProxy, Instant),
		define("cut-app", "closes the application's NATS connections, and refuses new ones; for a Compose service "+
			"without any, all its TCP connections", byProxy, 0),
		define("kill-app", "kills the application with SIGKILL; healing restarts it", byGroup, 0),
		define("stop-app", "stops the application with SIGTERM; healing restarts it", byGroup, 0),
		define("pause-app",
			"freezes the application with SIGSTOP, leaving its sockets open; healing sends SIGCONT", byGroup, 0),
	}
}

var errOnApp = errors.New("an application fault cannot be applied to a cluster: only the scenario engine can inject it")

// appStub stands in for an application fault, so that its step can be validated like any
// other. It cannot be injected: the client that runs the application carries out the real fault.
type appStub struct{ target }

func (appStub) Needs() []cluster.Capability                   { return nil }
func (appStub) Inject(context.Context, cluster.Cluster) error { return errOnApp }
func (appStub) Heal(context.Context, cluster.Cluster) error   { return nil }

func (appStub) InForce(context.Context, cluster.Cluster) (Observation, error) {
	return Observation{}, errOnApp
}

func (appStub) ProbeOthers(context.Context, cluster.Cluster, ...cluster.NodeID) (Observation, bool, error) {
	return Observation{}, false, nil
}
