// This file is added to the copy of nats.go. Its methods wrap those that suite.go renames.

package nats

import (
	"context"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"sync/atomic"
	"time"
)

// spread is how long a change gets to reach all nodes. Most tests were written for one server, where
// a new consumer answers at once, and no read goes to a replica that lags.
const spread = 30 * time.Millisecond

var lastCreation, lastWrite atomic.Pointer[time.Time]

func note(last *atomic.Pointer[time.Time]) { last.Store(new(time.Now())) }

func awaitSpread(last *atomic.Pointer[time.Time]) {
	if at := last.Load(); at != nil {
		<-time.After(spread - time.Since(*at))
	}
}

// clusterDialer keeps a test from reaching anything but its cluster.
type clusterDialer struct{}

func (clusterDialer) Dial(network, address string) (net.Conn, error) {
	if !slices.Contains(strings.Split(os.Getenv("CONFORMANCE_URLS"), ","), "nats://"+address) {
		return nil, fmt.Errorf("%s is no node of the cluster under test", address)
	}
	return net.DialTimeout(network, address, DefaultTimeout)
}

// Connect logs in as an administrator.
func (o Options) Connect() (*Conn, error) {
	login, err := NkeyOptionFromSeed(os.Getenv("CONFORMANCE_NKEY_FILE"))
	if err == nil {
		err = login(&o)
	}
	if err != nil {
		return nil, err
	}
	o.CustomDialer, o.SkipHostLookup = clusterDialer{}, true
	return o.ConnectUpstream()
}

func (nc *Conn) publish(subject, reply string, validate bool, header, data []byte) error {
	if !isCreation(subject) && !isCall(subject, "INFO") { // that call begins the creation of a bucket
		awaitSpread(&lastCreation)
	}
	if !isCall(subject, "") || isCall(subject, "CONSUMER.DELETE.") { // Drain awaits no answer to that
		defer note(&lastWrite)
	}
	if isCall(subject, "STREAM.CREATE.", "STREAM.UPDATE.") {
		data = withReplicas(data)
	}
	if isCall(subject, "CONSUMER.CREATE.") && os.Getenv("CONFORMANCE_PAGING") == "true" {
		data = lasting(data)
	}
	return nc.publishUpstream(subject, reply, validate, header, data)
}

// Drain waits first. It closes the connection within milliseconds, and a delayed deletion would never be sent.
func (nc *Conn) Drain() error {
	awaitSpread(&lastCreation)
	awaitSpread(&lastWrite)
	return nc.DrainUpstream()
}

func (nc *Conn) request(subject string, header, data []byte, timeout time.Duration) (*Msg, error) {
	defer pace(subject)()
	return nc.requestUpstream(subject, header, data, timeout)
}

func (nc *Conn) requestWithContext(ctx context.Context, subject string, header, data []byte) (*Msg, error) {
	defer pace(subject)()
	return nc.requestWithContextUpstream(ctx, subject, header, data)
}

// pace delays a call of the JetStream API until earlier writes have spread.
func pace(subject string) (answered func()) {
	if isCall(subject, "") {
		awaitSpread(&lastWrite)
	}
	return func() {
		switch {
		case isCreation(subject):
			note(&lastCreation)
		case !isCall(subject, ""), isCall(subject, "STREAM.PURGE.", "STREAM.MSG.DELETE."):
			note(&lastWrite)
		}
	}
}

func isCreation(subject string) bool {
	return isCall(subject, "STREAM.CREATE.", "STREAM.UPDATE.", "CONSUMER.CREATE.", "CONSUMER.DURABLE.CREATE.")
}

func isCall(subject string, prefixes ...string) bool {
	call, ok := strings.CutPrefix(subject, "$JS.API.")
	return ok && slices.ContainsFunc(prefixes, func(p string) bool { return strings.HasPrefix(call, p) })
}

// withReplicas gives a stream that nats-server would not replicate three replicas, or in a run without replication
// exactly one. The tests assume nats-server's default of one, while membershipd's default is three.
func withReplicas(config []byte) []byte {
	var fields map[string]json.RawMessage
	if json.Unmarshal(config, &fields) != nil || !slices.Contains([]string{"0", "1"}, string(fields["num_replicas"])) {
		return config
	}
	fields["num_replicas"] = json.RawMessage("1")
	if os.Getenv("CONFORMANCE_REPLICATE") == "true" {
		fields["num_replicas"] = json.RawMessage("3")
	}
	config, _ = json.Marshal(fields) // it was JSON before
	return config
}

// lasting keeps an ephemeral consumer for an hour. By default it ends after five seconds, and a cluster on a small
// machine cannot create hundreds of them in that time.
func lasting(request []byte) []byte {
	var fields, config map[string]json.RawMessage
	if json.Unmarshal(request, &fields) != nil || json.Unmarshal(fields["config"], &config) != nil || config == nil ||
		config["durable_name"] != nil || config["inactive_threshold"] != nil {
		return request
	}
	config["inactive_threshold"], _ = json.Marshal(time.Hour) // none of these can fail
	fields["config"], _ = json.Marshal(config)
	request, _ = json.Marshal(fields)
	return request
}
