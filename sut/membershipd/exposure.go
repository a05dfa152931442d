package membershipd

import (
	"fmt"
	"net"
	"strconv"

	"github.com/nats-io/nats-server/v2/server"

	"github.com/unibus/unibus/sut/membershipd/internal/workaround"
)

// This file decides whether a node may listen on addresses that other hosts can reach. A node that listens only on
// loopback cannot be part of a cluster of several hosts, so it is a trial or a test, and may run with any build.

// A listenAddress is an address on which the node accepts connections.
type listenAddress struct {
	setting string // the flag or the setting that has the address
	address string // host:port; "" if the node does not open this port
}

// exposedAddresses returns the node's listen addresses that other hosts may be able to reach.
func (c Config) exposedAddresses() (exposed []listenAddress) {
	var websocket string
	if w := &c.settings().Options.Websocket; w.Port != 0 {
		websocket = net.JoinHostPort(anyHost(w.Host), strconv.Itoa(w.Port))
	}
	for _, l := range []listenAddress{
		{setting: "--client-listen", address: c.ClientListen},
		{setting: "--cluster-listen", address: c.ClusterListen},
		{setting: "--leafnode-listen", address: c.LeafnodeListen},
		{setting: "websocket.listen", address: websocket},
		{setting: "--http-listen", address: c.HTTPListen},
		{setting: "--monitor-listen", address: c.MonitorListen},
	} {
		if host, _, err := splitAddress(l.address); err == nil && !isLoopback(host) {
			exposed = append(exposed, l)
		}
	}
	return exposed
}

// checkExposure refuses to listen beyond loopback if that is unsafe.
func (c Config) checkExposure() error {
	if c.TestCluster {
		return nil
	}
	return checkServerFixes(c.exposedAddresses(), len(workaround.UnguardedBugs()))
}

// checkServerFixes refuses any exposed address if the embedded server has known bugs that no workaround prevents. No
// flag overrides this, because a safe binary is only one build away.
func checkServerFixes(exposed []listenAddress, missingFixes int) error {
	if missingFixes == 0 || len(exposed) == 0 {
		return nil
	}
	return fmt.Errorf("%s %s: this binary may listen only on loopback, because its nats-server %s lacks fixes for "+
		`data loss and security (see "membershipd workarounds"); install a release package, or run "make build" in a `+
		"clone, which embeds %s or later", exposed[0].setting, exposed[0].address, server.VERSION,
		workaround.AllFixesVersion)
}
